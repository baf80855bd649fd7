//! Validated conversions between `raft.proto` and openraft's messages.

use std::time::Duration;

use common::ids::{ClusterId, NodeId};
use common::time::ClusterTime;
use openraft::entry::RaftEntry;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use proto::raft::v1 as pb;
use tonic::Status;

use crate::cluster_time::TimeEstimate;
use crate::engine::{self, Entry, Types, Vote};
use crate::liveness::fitness::Report;
use crate::machine::FeatureLevel;
use crate::schema::{encode_public_keys, public_keys};
use crate::space::Space;
use crate::status::{Member, MemberRecord};
use crate::timeline::Timeline;

/// The most unreachable members that are read from one report.
const UNREACHABLE_MAX: usize = 256;

/// The identity of a member in its messages.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) label: String,
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) timeline: Timeline,
    /// Identifies this process: random, chosen when it starts.
    pub(crate) incarnation: [u8; 16],
}

impl Identity {
    /// The envelope of a message to `node` (0: to any member).
    pub(crate) fn envelope(&self, node: u64) -> Option<pb::Envelope> {
        Some(pb::Envelope {
            protocol_version: proto::PROTOCOL_VERSION,
            group: self.label.clone(),
            cluster_id: self.cluster.bytes().to_vec().into(),
            to_node: node,
            from_node: self.node.get(),
            timeline: self.timeline.get(),
        })
    }

    /// Refuses a sender whose log belongs to another timeline of the group.
    pub(crate) fn check_timeline(&self, envelope: &pb::Envelope) -> Result<(), Status> {
        match envelope.timeline == self.timeline.get() {
            true => Ok(()),
            false => Err(Status::failed_precondition("the group was rebuilt, and the sender is on another timeline")),
        }
    }

    /// Whether `reply` comes from this member's group and timeline.
    pub(crate) fn is_peer(&self, reply: &pb::DescribeReply) -> bool {
        reply.cluster_id.as_ref() == self.cluster.bytes() && reply.timeline == self.timeline.get()
    }

    /// Checks that a message is meant for this member.
    pub(crate) fn check(&self, envelope: Option<&pb::Envelope>) -> Result<(), Status> {
        let envelope = check_kind(&self.label, envelope)?;
        if envelope.cluster_id.as_ref() != self.cluster.bytes() {
            return Err(Status::failed_precondition(format!(
                "this is a member of group {}, but the message is for another group",
                self.cluster
            )));
        }
        self.check_timeline(envelope)?;
        if envelope.to_node != 0 && envelope.to_node != self.node.get() {
            return Err(Status::failed_precondition(format!(
                "this is node {}, not node {}",
                self.node, envelope.to_node
            )));
        }
        Ok(())
    }
}

/// Checks that a message has a supported protocol version and names this kind of group.
pub(crate) fn check_kind<'a>(label: &str, envelope: Option<&'a pb::Envelope>) -> Result<&'a pb::Envelope, Status> {
    let envelope = envelope.ok_or_else(|| Status::invalid_argument("the message has no envelope"))?;
    if envelope.protocol_version < proto::PROTOCOL_VERSION_MIN {
        return Err(Status::failed_precondition(format!(
            "protocol version {} is too old: {} or later is required",
            envelope.protocol_version,
            proto::PROTOCOL_VERSION_MIN
        )));
    }
    if envelope.group != label {
        return Err(Status::failed_precondition(format!(
            "the group '{label}' is served here, not '{}'",
            envelope.group
        )));
    }
    Ok(envelope)
}

pub(crate) fn decode_vote(vote: Option<&pb::Vote>) -> Result<Vote, Status> {
    let vote = vote.ok_or_else(|| Status::invalid_argument("the message has no vote"))?;
    Ok(engine::vote(*vote))
}

pub(crate) fn encode_vote_request(
    identity: &Identity,
    target: u64,
    request: &VoteRequest<Types>,
    rehearsal: bool,
) -> pb::VoteRequest {
    pb::VoteRequest {
        envelope: identity.envelope(target),
        vote: Some(engine::vote_to_schema(&request.vote)),
        last_log: request.last_log_id.as_ref().map(engine::log_id_to_schema),
        rehearsal,
        lead_transferred: request.leadership_transfer_from.is_some(),
    }
}

pub(crate) fn decode_vote_request(request: &pb::VoteRequest) -> Result<VoteRequest<Types>, Status> {
    let last_log = request.last_log.map(engine::log_id);
    Ok(VoteRequest::new(decode_vote(request.vote.as_ref())?, last_log))
}

pub(crate) fn encode_vote_reply(reply: &VoteResponse<Types>) -> pb::VoteReply {
    pb::VoteReply {
        vote: Some(engine::vote_to_schema(&reply.vote)),
        granted: reply.vote_granted,
        last_log: reply.last_log_id.as_ref().map(engine::log_id_to_schema),
        applied: None,
    }
}

pub(crate) fn decode_vote_reply(reply: &pb::VoteReply) -> Result<VoteResponse<Types>, Status> {
    let last_log = reply.last_log.map(engine::log_id);
    Ok(VoteResponse::new(decode_vote(reply.vote.as_ref())?, last_log, reply.granted))
}

pub(crate) fn encode_transfer(
    identity: &Identity,
    target: u64,
    request: &TransferLeaderRequest<Types>,
) -> pb::TransferLeadRequest {
    pb::TransferLeadRequest {
        envelope: identity.envelope(target),
        from_leader: Some(engine::vote_to_schema(request.from_leader())),
        to_node: *request.to_node_id(),
        last_log: request.last_log_id().map(engine::log_id_to_schema),
    }
}

pub(crate) fn decode_transfer(request: &pb::TransferLeadRequest) -> Result<TransferLeaderRequest<Types>, Status> {
    Ok(TransferLeaderRequest::new(
        decode_vote(request.from_leader.as_ref())?,
        request.to_node,
        request.last_log.map(engine::log_id),
    ))
}

pub(crate) fn encode_append(
    identity: &Identity,
    target: u64,
    time: TimeEstimate,
    request: AppendEntriesRequest<Types>,
) -> pb::AppendRequest {
    let entries = request.entries.iter().map(|entry| pb::Entry {
        log_id: Some(engine::log_id_to_schema(&entry.log_id())),
        payload: engine::encode_payload(&entry.payload),
    });
    pb::AppendRequest {
        envelope: identity.envelope(target),
        vote: Some(engine::vote_to_schema(&request.vote)),
        previous: request.prev_log_id.as_ref().map(engine::log_id_to_schema),
        entries: entries.collect(),
        committed: request.leader_commit.as_ref().map(engine::log_id_to_schema),
        cluster_time: time.settled.as_millis(),
        unsettled_millis: millis(time.unsettled),
        without_quorum: false,
    }
}

pub(crate) const fn leader_time(request: &pb::AppendRequest) -> TimeEstimate {
    TimeEstimate {
        settled: ClusterTime::from_millis(request.cluster_time),
        unsettled: Duration::from_millis(request.unsettled_millis),
    }
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

pub(crate) fn decode_append(request: pb::AppendRequest) -> Result<AppendEntriesRequest<Types>, Status> {
    let previous = request.previous.map(engine::log_id);
    let mut last = previous;
    let mut entries = Vec::with_capacity(request.entries.len());
    for entry in request.entries {
        let id = entry.log_id.map(engine::log_id);
        let id = id.ok_or_else(|| Status::invalid_argument("an entry has no id"))?;
        let next = last.map_or(Some(0), |last| last.index().checked_add(1));
        if Some(id.index()) != next || Some(id) <= last {
            return Err(Status::invalid_argument("the entries have a gap or decreasing terms"));
        }
        last = Some(id);
        let payload = engine::decode_payload(entry.payload)
            .map_err(|error| Status::invalid_argument(format!("an entry cannot be read: {error}")))?;
        entries.push(Entry::new(id, payload));
    }
    Ok(AppendEntriesRequest {
        vote: decode_vote(request.vote.as_ref())?,
        prev_log_id: previous,
        entries,
        leader_commit: request.committed.map(engine::log_id),
    })
}

pub(crate) fn encode_append_reply(
    result: &AppendResult<Types>,
    space: Option<Space>,
    report: &Report,
) -> pb::AppendReply {
    use pb::append_reply::Outcome;
    let outcome = match result {
        Ok(stored) => Outcome::Stored(pb::Stored { up_to: stored.as_ref().map(engine::log_id_to_schema) }),
        Err(AppendError::Conflict { log_id: at, hint: _ }) => Outcome::Conflict(engine::log_id_to_schema(at)),
        Err(AppendError::HigherVote(higher)) => Outcome::HigherVote(engine::vote_to_schema(higher)),
    };
    pb::AppendReply {
        outcome: Some(outcome),
        report: Some(encode_report(report)),
        space: space.map(|space| pb::Space { free_bytes: space.free_bytes, reserve_bytes: space.reserve_bytes }),
    }
}

pub(crate) fn encode_report(report: &Report) -> pb::MemberReport {
    pb::MemberReport {
        unreachable: report.unreachable.iter().copied().collect(),
        write_wait_millis: millis(report.write_wait),
        sync_millis: millis(report.sync),
        supports_quiet: true,
    }
}

pub(crate) fn decode_report(report: Option<&pb::MemberReport>) -> Report {
    report.map_or_else(Report::default, |report| Report {
        unreachable: report.unreachable.iter().take(UNREACHABLE_MAX).copied().collect(),
        write_wait: Duration::from_millis(report.write_wait_millis),
        sync: Duration::from_millis(report.sync_millis),
    })
}

/// The free disk space that the replying member reports.
pub(crate) fn space(reply: &pb::AppendReply) -> Option<Space> {
    reply.space.as_ref().map(|space| Space { free_bytes: space.free_bytes, reserve_bytes: space.reserve_bytes })
}

pub(crate) fn decode_append_reply(reply: &pb::AppendReply) -> Result<AppendResult<Types>, Status> {
    use pb::append_reply::Outcome;
    match &reply.outcome {
        Some(Outcome::Stored(stored)) => Ok(Ok(stored.up_to.map(engine::log_id))),
        Some(Outcome::Conflict(at)) => Ok(Err(AppendError::Conflict { log_id: engine::log_id(*at), hint: None })),
        Some(Outcome::HigherVote(higher)) => Ok(Err(AppendError::HigherVote(decode_vote(Some(higher))?))),
        None => Err(Status::invalid_argument("the reply has no outcome")),
    }
}

pub(crate) fn encode_member(member: &Member) -> pb::Member {
    let (voter, active) = (member.voter, member.active);
    pb::Member { voter, active, level: 0, ..encode_record(member.node_id.get(), &member.record) }
}

pub(crate) fn encode_record(node: u64, record: &MemberRecord) -> pb::Member {
    pb::Member {
        node,
        control_address: record.control.clone(),
        data_address: record.data.clone(),
        name: record.name.clone(),
        zone: record.zone.clone(),
        host: record.host.clone(),
        site: record.site.clone(),
        voter: false,
        active: true,
        level: record.level.get(),
        public_keys: encode_public_keys(&record.public_keys),
    }
}

/// Longest text in a member's record, in bytes.
const RECORD_TEXT_BYTES_MAX: usize = 1024;
/// The maximum number of public keys per member: the key in use, the key for the next start, and a new key that is
/// being adopted.
const PUBLIC_KEYS_MAX: usize = 3;

pub(crate) fn decode_record(member: Option<pb::Member>) -> Result<MemberRecord, Status> {
    let member = member.ok_or_else(|| Status::invalid_argument("the message has no member"))?;
    let record = MemberRecord {
        control: member.control_address,
        data: member.data_address,
        name: member.name,
        zone: member.zone,
        host: member.host,
        site: member.site,
        level: FeatureLevel::new(member.level),
        public_keys: public_keys(&member.public_keys),
    };
    let texts = [&record.control, &record.data, &record.name, &record.zone, &record.host, &record.site];
    if record.control.is_empty()
        || texts.iter().any(|text| text.len() > RECORD_TEXT_BYTES_MAX)
        || record.public_keys.len() > PUBLIC_KEYS_MAX
    {
        return Err(Status::invalid_argument(
            "a member's record needs a control address, texts of at most 1024 bytes and at most three public keys",
        ));
    }
    Ok(record)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::tick;

    #[test]
    fn append_accepts_only_consecutive_entries() {
        let sent = |indices: &[u64]| pb::AppendRequest {
            vote: Some(pb::Vote::default()),
            previous: Some(pb::LogId { term: 1, index: 4 }),
            entries: indices
                .iter()
                .map(|index| pb::Entry {
                    log_id: Some(pb::LogId { term: 1, index: *index }),
                    payload: engine::encode_payload(&tick(1, *index).payload),
                })
                .collect(),
            ..pb::AppendRequest::default()
        };
        assert_eq!(decode_append(sent(&[5, 6])).unwrap().entries, [tick(1, 5), tick(1, 6)]);
        for holes in [&[6][..], &[5, 7], &[5, 5], &[4]] {
            assert!(decode_append(sent(holes)).is_err(), "{holes:?}");
        }
        let mut falling = sent(&[5, 6]);
        falling.entries[1].log_id = Some(pb::LogId { term: 0, index: 6 });
        assert!(decode_append(falling).is_err());
        let mut highest = sent(&[0]);
        highest.previous = Some(pb::LogId { term: 1, index: u64::MAX });
        assert!(decode_append(highest).is_err());
    }
}
