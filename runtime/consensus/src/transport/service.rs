//! The server side of `raft.proto`: passes each request through the [`MessageFilter`], then to Raft or to the
//! [`PeerRequestHandler`].

use std::sync::Arc;
use std::sync::atomic::Ordering;

use common::error::Kind;
use common::ids::{Digest, JoinNonce};
use common::task;
use common::tls::Role;
use futures::stream::{self, BoxStream, StreamExt};
use openraft::Snapshot;
use parking_lot::Mutex;
use prost::Message;
use proto::error::{ErrorCode, RpcError};
use proto::raft::v1 as pb;
use proto::raft::v1::raft_server::Raft as RaftRpc;
use proto::{no_key, release};
use server::control::Peer;
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status, Streaming};

use crate::engine::{self, AnnounceOutcome, LogId};
use crate::error::Error;
use crate::schema;
use crate::space::MemberSpace;
use crate::state::{self, SnapshotFile};
use crate::status::{Member, MemberRecord};
use crate::transport::duplicate_identity;
use crate::transport::message_filter::{Caller, MessageFilter, retired_error, wrong_key_error};
use crate::transport::pacing::Pacing;
use crate::transport::receiving;
use crate::transport::retirement;
use crate::transport::votes;
use crate::transport::wire;

type Reply<T> = Result<Response<T>, Status>;

/// Handles the requests that need the member's state in addition to Raft.
#[tonic::async_trait]
pub(crate) trait PeerRequestHandler: Send + Sync + 'static {
    /// Confirms a read index for a linearizable read; leader only.
    async fn read_index(&self) -> Result<u64, Error>;
    /// Commits a join of the process with `public_key` and returns the node id; leader only. `returning` is the id of
    /// a member that comes back with an empty log.
    async fn join(
        &self,
        returning: Option<u64>,
        nonce: JoinNonce,
        record: MemberRecord,
        public_key: Digest,
    ) -> Result<u64, Error>;
    /// Fails if this member is not the leader.
    fn leading(&self) -> Result<(), Error>;
    /// Commits a member's own record if it has changed; leader only.
    async fn announce(&self, node: u64, record: MemberRecord, public_key: Digest) -> Result<AnnounceOutcome, Error>;
    /// The last log entry that `node` is known to have stored; `None` if this member is not the leader.
    fn stored_by(&self, node: u64) -> Option<LogId>;
    /// The leader, if known, and all members.
    fn describe(&self) -> (Option<Member>, Arc<[Member]>);
    /// Whether the group has a quorum, as far as this member knows.
    fn sees_quorum(&self) -> bool;
}

/// Implements `raft.proto`.
pub(crate) struct RaftService {
    pub(crate) role: Role,
    pub(crate) gate: MessageFilter,
    pub(crate) pacing: Arc<Pacing>,
    pub(crate) state: Arc<state::Shared>,
    pub(crate) space: Arc<MemberSpace>,
    pub(crate) peer_requests: Arc<dyn PeerRequestHandler>,
    /// Limits this member to one incoming snapshot at a time.
    pub(crate) receiving: Arc<Semaphore>,
}

impl RaftService {
    /// If the caller claims to be a member of this group, returns the claimed id.
    fn claimed_node(&self, request: &pb::DescribeRequest) -> Option<u64> {
        let envelope = request.envelope.as_ref()?;
        let is_ours = envelope.cluster_id.as_ref() == self.gate.peers.identity.cluster.bytes();
        (is_ours && !request.incarnation.is_empty()).then_some(envelope.from_node)
    }

    /// Whether `nonce` is outdated, because member `node` has rejoined with a different one.
    fn is_superseded(&self, node: u64, nonce: &[u8]) -> bool {
        let members = self.state.members.borrow();
        members.iter().any(|row| row.node == node && !nonce.is_empty() && row.nonce != nonce)
    }

    /// Logs an error if another process claims this member's identity.
    fn log_duplicate(&self, request: &pb::DescribeRequest) {
        let own = &self.gate.peers.identity;
        if self.claimed_node(request) == Some(own.node.get()) && request.incarnation.as_ref() != own.incarnation {
            tracing::error!(node = %own.node, rival = request.control_address,
                "another process was started from a copy of this node's data directory and is refused; stop one of the two");
        }
    }

    /// Stops member `node` if its program is older than the previous release. Below the floor, an old voter stays, and
    /// this member stops instead (`member/old_voters.rs`).
    async fn check_release(&self, node: u64, record: &MemberRecord, caller: &Caller) -> Result<(), Status> {
        if record.level >= self.state.floor || (self.state.check_floor().is_err() && self.gate.is_voter(node)) {
            return Ok(());
        }
        let own_key = caller.public_key;
        let has_key = Arc::new(move |key: Digest| key == own_key);
        let program = self.gate.peers.seed().inspect_program(&record.control, has_key).await;
        let refusal = release::refusal("this server", program.as_ref().map(|it| it.version.as_str()), "its group");
        // Old members stop at this code, but only log `E_PROTOCOL_VERSION` and retry.
        Err(RpcError::new(Kind::Denied, ErrorCode::MemberKey, refusal.message).into())
    }

    /// Checks the role in the caller's certificate. A revoked key passes, because a former member must learn of its
    /// retirement. It is no member's key, and cannot join.
    fn admit<T>(&self, request: &Request<T>) -> Result<Caller, Status> {
        let peer = Peer::of(request).filter(|peer| peer.was_certified_as(&self.role));
        peer.and_then(Caller::from_peer).ok_or_else(|| {
            Status::permission_denied(format!("only members of the group ({}) may ask this", self.role.server_name()))
        })
    }
}

/// The record that a process sends about itself.
fn own_record(caller: &Caller, member: Option<pb::Member>) -> Result<MemberRecord, Status> {
    let record = wire::decode_record(member)?;
    match record.public_keys.contains(&caller.public_key) {
        true => Ok(record),
        false => Err(Status::permission_denied("a member's record must contain the sender's key")),
    }
}

fn fatal(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

fn malformed(error: impl std::fmt::Display) -> Status {
    Status::invalid_argument(error.to_string())
}

fn status(error: Error) -> Status {
    if let Error::NotLeader { leader } = error {
        return RpcError::not_leader(leader.map(|leader| leader.record.control)).into();
    }
    let status = Status::from(RpcError::new(error.kind(), ErrorCode::Group, error.to_string()));
    match error.retired_member() {
        Some(node) => retirement::mark(status, node),
        None => status,
    }
}

#[tonic::async_trait]
impl RaftRpc for RaftService {
    async fn vote(&self, request: Request<pb::VoteRequest>) -> Reply<pb::VoteReply> {
        let caller = self.admit(&request)?;
        let request = request.into_inner();
        let vote = self.gate.check_voter(&caller, request.envelope.as_ref(), request.vote.as_ref(), false)?;
        let asked = wire::decode_vote_request(&request)?;
        if request.lead_transferred {
            self.gate.transfer.wait_for(&vote).await;
        }
        let checked = self.gate.progress.check_position(&vote, asked.last_log_id);
        self.gate.refuse_if_implausible(&vote, &caller, checked)?;
        if !self.gate.probation.may_elect(vote.leader_id.voted_for, asked.last_log_id).await {
            return Err(Status::unavailable("another voter has a longer log"));
        }
        let applied = self.state.mark();
        let reply = votes::answer(&self.gate, asked, request.rehearsal).await;
        Ok(Response::new(pb::VoteReply { applied, ..wire::encode_vote_reply(&reply.map_err(fatal)?) }))
    }

    async fn transfer_lead(&self, request: Request<pb::TransferLeadRequest>) -> Reply<pb::TransferLeadReply> {
        let caller = self.admit(&request)?;
        let request = request.into_inner();
        let (envelope, vote) = (request.envelope.as_ref(), request.from_leader.as_ref());
        let vote = self.gate.check_leader(&caller, envelope, vote).await?;
        let asked = wire::decode_transfer(&request)?;
        let checked = self.gate.progress.check_position(&vote, asked.last_log_id().copied());
        self.gate.refuse_if_implausible(&vote, &caller, checked)?;
        if self.gate.progress.log.vote().is_some_and(|own| own.leader_id == vote.leader_id) {
            self.gate.transfer.record(&vote, request.to_node);
        }
        let outcome = self.gate.raft.handle_transfer_leader(asked).await.map_err(fatal)?;
        Ok(Response::new(pb::TransferLeadReply { accepted: outcome.is_ok() }))
    }

    type AppendStream = BoxStream<'static, Result<pb::AppendReply, Status>>;

    async fn append(&self, request: Request<Streaming<pb::AppendRequest>>) -> Reply<Self::AppendStream> {
        let caller = self.admit(&request)?;
        let gate = self.gate.clone();
        // The error that ended the request stream, if any. It is sent after the replies to the valid requests.
        let refusal = Arc::new(Mutex::new(None));
        let refused = Arc::clone(&refusal);
        let requests = request
            .into_inner()
            .then(move |request: Result<pb::AppendRequest, Status>| {
                let (gate, caller) = (gate.clone(), caller.clone());
                async move { gate.check_append(&caller, request?).await }
            })
            .scan((), move |(), request| {
                let next = request.map_err(|status| *refused.lock() = Some(status)).ok();
                async move { next }
            });
        let space = Arc::clone(&self.space);
        let liveness = Arc::clone(&self.gate.peers.liveness);
        let replies = self.gate.raft.stream_append(requests).map(move |result| {
            let result = result.map_err(fatal)?;
            Ok(wire::encode_append_reply(&result, space.local(), &liveness.own_report()))
        });
        let last = stream::once(async move { refusal.lock().take() });
        let last = last.filter_map(|status| async move { status.map(Err) });
        Ok(Response::new(replies.chain(last).boxed()))
    }

    async fn snapshot_held(&self, request: Request<pb::SnapshotHeldRequest>) -> Reply<pb::SnapshotHeldReply> {
        let caller = self.admit(&request)?;
        let request = request.into_inner();
        self.gate.check_sender(&caller, request.envelope.as_ref())?;
        let digest = Digest::try_from(request.digest.as_ref()).map_err(malformed)?;
        let bytes = receiving::received_bytes(&self.state.files, digest, request.length);
        Ok(Response::new(pb::SnapshotHeldReply { bytes }))
    }

    async fn install_snapshot(&self, request: Request<Streaming<pb::SnapshotPart>>) -> Reply<pb::SnapshotReply> {
        let caller = self.admit(&request)?;
        let mut parts = request.into_inner();
        let first = parts.message().await?.and_then(|part| part.part);
        let Some(pb::snapshot_part::Part::Header(header)) = first else {
            return Err(Status::invalid_argument("a snapshot must begin with its header"));
        };
        let vote = self.gate.check_leader(&caller, header.envelope.as_ref(), header.vote.as_ref()).await?;
        if self.gate.is_stale(&vote) {
            let own = self.gate.progress.log.vote();
            return Ok(Response::new(pb::SnapshotReply { vote: own.as_ref().map(engine::vote_to_schema) }));
        }
        let stored = schema::SnapshotMeta::decode(header.meta.clone()).map_err(malformed)?;
        let meta = state::meta(&stored).map_err(malformed)?;
        let checked = self.gate.progress.check_entries(&vote, meta.last_log_id.into_iter());
        self.gate.refuse_if_implausible(&vote, &caller, checked)?;
        let Ok(_receiving) = self.receiving.try_acquire() else {
            return Err(Status::unavailable("another snapshot is being received"));
        };
        let received =
            receiving::receive(&self.state.files, self.state.limits.disk_reserve_bytes, &header, parts).await;
        let received = received.map_err(|error| {
            tracing::warn!(%error, "could not receive a snapshot");
            Status::unavailable(error.to_string())
        })?;
        let snapshot = Snapshot { meta, snapshot: SnapshotFile::Received(received) };
        // Runs in its own task: a caller that disconnects must not cancel an installation that has begun.
        let raft = self.gate.raft.clone();
        let installed = task::spawn(async move { raft.install_full_snapshot(vote, snapshot).await })
            .await
            .map_err(fatal)?
            .map_err(fatal)?;
        Ok(Response::new(pb::SnapshotReply { vote: Some(engine::vote_to_schema(&installed.vote)) }))
    }

    async fn read_index(&self, request: Request<pb::ReadIndexRequest>) -> Reply<pb::ReadIndexReply> {
        let caller = self.admit(&request)?;
        let node = self.gate.check_sender(&caller, request.get_ref().envelope.as_ref())?;
        self.pacing.of(node).expedite();
        let index = self.peer_requests.read_index().await.map_err(status)?;
        let history = &self.gate.history;
        if history.is_excluded(node) || !history.contains(request.get_ref().applied).await.map_err(fatal)? {
            return Err(Status::failed_precondition("the metadata of this member differs from that of the leader"));
        }
        Ok(Response::new(pb::ReadIndexReply { index }))
    }

    async fn describe(&self, request: Request<pb::DescribeRequest>) -> Reply<pb::DescribeReply> {
        let caller = self.admit(&request)?;
        let request = request.into_inner();
        let envelope = wire::check_kind(&self.gate.peers.identity.label, request.envelope.as_ref())?;
        // Only a running member names the recipient.
        if envelope.to_node != 0 && self.gate.peers.keys.has_key(envelope.from_node, caller.public_key) {
            self.gate.peers.liveness.record_call(envelope.from_node);
        }
        self.log_duplicate(&request);
        let (leader, members) = self.peer_requests.describe();
        let claimed = self.claimed_node(&request);
        let stored = claimed.and_then(|node| self.peer_requests.stored_by(node));
        // A lagging member must learn every possible leader, so report both voter sets during a change of voters.
        let shown = |member: &Member| pb::Member {
            voter: self.gate.is_voter(member.node_id.get()),
            ..wire::encode_member(member)
        };
        Ok(Response::new(pb::DescribeReply {
            protocol_version: proto::PROTOCOL_VERSION,
            group: self.gate.peers.identity.label.clone(),
            cluster_id: self.gate.peers.identity.cluster.bytes().to_vec().into(),
            node: self.gate.peers.identity.node.get(),
            incarnation: self.gate.peers.identity.incarnation.to_vec().into(),
            timeline: self.gate.peers.identity.timeline.get(),
            leader: leader.as_ref().map(wire::encode_member),
            members: members.iter().map(shown).collect(),
            stored: stored.as_ref().map(engine::log_id_to_schema),
            applied: self.state.position.borrow().index().get(),
            superseded: claimed.is_some_and(|node| self.is_superseded(node, &request.nonce)),
            vote: self.gate.progress.log.vote().as_ref().map(engine::vote_to_schema),
            report: Some(wire::encode_report(&self.gate.peers.liveness.own_report())),
            floor: self.state.floor.get(),
            sees_quorum: self.peer_requests.sees_quorum(),
            last_log: self.gate.progress.log.last().as_ref().map(engine::log_id_to_schema),
            divergences: self.state.divergences.borrow().clone(),
        }))
    }

    async fn inspect(&self, request: Request<pb::InspectRequest>) -> Reply<pb::InspectReply> {
        let caller = self.admit(&request)?;
        self.gate.check_sender(&caller, request.get_ref().envelope.as_ref())?;
        // A hosted member answers until its successor has opened, and its history must not be held against that one.
        self.gate.health.check().map_err(fatal)?;
        let mut reply = self.gate.history.describe().await.map_err(fatal)?;
        if let Some(computed) = self.state.digest_at(request.get_ref().digest_index) {
            reply.digest = computed.digest.bytes().to_vec().into();
        }
        Ok(Response::new(reply))
    }

    async fn join(&self, request: Request<pb::JoinRequest>) -> Reply<pb::JoinReply> {
        let caller = self.admit(&request)?;
        if Peer::of(&request).is_some_and(Peer::is_revoked) {
            self.peer_requests.leading().map_err(status)?;
            return Err(Status::failed_precondition(
                "the key of this server is revoked: issue another identity for it",
            ));
        }
        let request = request.into_inner();
        let envelope = wire::check_kind(&self.gate.peers.identity.label, request.envelope.as_ref())?;
        let asked = &envelope.cluster_id;
        if !asked.is_empty() && asked.as_ref() != self.gate.peers.identity.cluster.bytes() {
            return Err(Status::failed_precondition("this member belongs to a different group"));
        }
        self.gate.peers.identity.check_timeline(envelope)?;
        let nonce = JoinNonce::try_from(request.nonce.as_ref()).map_err(malformed)?;
        if request.unencrypted && self.state.files.cipher().is_active() {
            // The layer cannot read its rule about encryption from tables below the floor.
            self.state.check_floor().map_err(status)?;
        }
        if request.unencrypted && self.gate.peers.requires_encryption.load(Ordering::Relaxed) {
            self.peer_requests.leading().map_err(status)?;
            return Err(Status::failed_precondition(format!("{}: {}", no_key::NODE, no_key::REMEDY)));
        }
        let record = own_record(&caller, request.member)?;
        if record.level < self.state.floor {
            return Err(Status::failed_precondition(release::refusal("this server", None, "its group").message));
        }
        let returning = (envelope.from_node != 0).then_some(envelope.from_node);
        if let Some(node) = returning {
            self.peer_requests.leading().map_err(status)?;
            let keys = &self.gate.peers.keys;
            // This check skips forgotten members, because their keys are stored only in the tables. Their keys are
            // checked when the entry is applied.
            if keys.contradicts_committed_keys(node, caller.public_key) && !keys.has_key(node, caller.public_key) {
                return Err(wrong_key_error(node));
            }
            duplicate_identity::check_move(&self.gate.peers, node, &[], &record.control).await?;
        }
        let node = self.peer_requests.join(returning, nonce, record, caller.public_key).await.map_err(status)?;
        let (_, members) = self.peer_requests.describe();
        Ok(Response::new(pb::JoinReply {
            cluster_id: self.gate.peers.identity.cluster.bytes().to_vec().into(),
            node,
            members: members.iter().map(wire::encode_member).collect(),
            applied: self.state.position.borrow().index().get(),
        }))
    }

    async fn announce(&self, request: Request<pb::AnnounceRequest>) -> Reply<pb::AnnounceReply> {
        let caller = self.admit(&request)?;
        let request = request.into_inner();
        self.gate.peers.identity.check(request.envelope.as_ref())?;
        let node = request.envelope.as_ref().map_or(0, |envelope| envelope.from_node);
        let record = own_record(&caller, request.member)?;
        self.peer_requests.leading().map_err(status)?;
        self.check_release(node, &record, &caller).await?;
        // This check skips forgotten members, because their keys are stored only in the tables. Their keys are checked
        // when the entry is applied.
        let mut is_another = self.gate.peers.keys.contradicts_committed_keys(node, caller.public_key);
        if is_another {
            // A refusal makes the announcing member fail, so first confirm that this member is still the leader. A
            // deposed leader may not know the announcing member's new key.
            self.peer_requests.read_index().await.map_err(status)?;
            is_another = self.gate.peers.keys.contradicts_committed_keys(node, caller.public_key);
        }
        if !is_another {
            if self.is_superseded(node, &request.nonce) {
                return Err(duplicate_identity::superseded_error(node));
            }
            duplicate_identity::check_move(&self.gate.peers, node, &request.incarnation, &record.control).await?;
        }
        let announced = match is_another {
            true => AnnounceOutcome::NotTheMember,
            false => self.peer_requests.announce(node, record, caller.public_key).await.map_err(status)?,
        };
        match announced {
            AnnounceOutcome::Recorded => Ok(Response::new(pb::AnnounceReply {})),
            AnnounceOutcome::Retired => Err(retired_error(node)),
            AnnounceOutcome::NotTheMember => {
                let reason = "it announces itself without the key of that member";
                self.gate.refusal_log.record(node, &caller.address, reason, true);
                Err(wrong_key_error(node))
            }
        }
    }
}
