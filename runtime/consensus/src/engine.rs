//! openraft's types as this crate instantiates them, and their conversion to and from [`crate::schema`].
//!
//! Members accept a change of voters only through a joint configuration. openraft may skip that step, so
//! `background/voters.rs` proposes the membership entries itself.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;

use common::ids::NodeId;
use openraft::impls::leader_id_std;
use openraft::vote::RaftLeaderId;
use openraft::{EmptyNode, EntryPayload};
use prost::Message;
use prost::bytes::Bytes;

use crate::schema;

openraft::declare_raft_types!(
    /// A term has at most one leader. Entries are opaque bytes. Addresses are kept in `transport`, not in Raft.
    pub(crate) Types:
        D = Payload,
        R = ApplyResult,
        NodeId = u64,
        Node = EmptyNode,
        Term = u64,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
);

pub(crate) type LogId = openraft::alias::LogIdOf<Types>;
pub(crate) type Vote = openraft::alias::VoteOf<Types>;
pub(crate) type Entry = openraft::alias::EntryOf<Types>;
pub(crate) type Membership = openraft::Membership<u64, EmptyNode>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<Types>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<Types>;
pub(crate) type Leader = openraft::alias::CommittedLeaderIdOf<Types>;
pub(crate) type WriteError = openraft::errors::ClientWriteError<Types>;
pub(crate) type RaftError<E> = openraft::errors::RaftError<Types, E>;
pub(crate) type Fatal = openraft::errors::Fatal<Types>;

/// The encoded bytes of a log entry: the tag byte, then a [`schema::Entry`].
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Payload(pub(crate) Bytes);

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The result of applying an entry, returned to its proposer.
#[derive(Debug)]
pub(crate) enum ApplyResult {
    /// The entry is applied and has no result.
    Applied,
    /// The entry is applied, and has this log index.
    AppliedAt(u64),
    /// One outcome per command, in order: `Vec<Outcome<M::Reply>>`.
    Commands(Box<dyn Any + Send + Sync>),
    /// The id of the new member, or the reason why the group refused the join or the member's record.
    Joined(Result<NodeId, JoinRefusal>),
    Announced(AnnounceOutcome),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum JoinRefusal {
    /// The joining process is the retired member with this id.
    Retired(NodeId),
    /// Any other reason.
    Other(String),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AnnounceOutcome {
    /// The announced record is stored.
    Recorded,
    /// The sender does not have the key of the member that it claims to be.
    NotTheMember,
    /// The member was retired.
    Retired,
}

/// The result of one command of an entry.
pub(crate) enum Outcome<R> {
    /// The command was applied, with this reply.
    Applied(R),
    /// The command was skipped because it was proposed under an epoch that is no longer current.
    Stale,
}

pub(crate) fn leader(term: u64) -> Leader {
    leader_id_std::LeaderId::new(term, 0_u64).to_committed()
}

pub(crate) fn log_id(id: schema::LogId) -> LogId {
    LogId::new(leader(id.term), id.index)
}

pub(crate) fn log_id_to_schema(id: &LogId) -> schema::LogId {
    schema::LogId { term: id.committed_leader_id().term, index: id.index() }
}

pub(crate) fn vote(vote: schema::Vote) -> Vote {
    if vote.committed { Vote::new_committed(vote.term, vote.node) } else { Vote::new(vote.term, vote.node) }
}

pub(crate) fn vote_to_schema(vote: &Vote) -> schema::Vote {
    schema::Vote { term: vote.leader_id.term, node: vote.leader_id.voted_for, committed: vote.committed }
}

pub(crate) fn membership_to_schema(log_id: Option<&LogId>, membership: &Membership) -> schema::Membership {
    schema::Membership {
        log_id: log_id.map(log_id_to_schema),
        configs: membership
            .get_joint_config()
            .iter()
            .map(|voters| schema::Voters { nodes: voters.iter().copied().collect() })
            .collect(),
        nodes: membership.nodes().map(|(node, _)| *node).collect(),
    }
}

pub(crate) fn membership(stored: &schema::Membership) -> io::Result<Membership> {
    let configs: Vec<BTreeSet<u64>> =
        stored.configs.iter().map(|voters| voters.nodes.iter().copied().collect()).collect();
    let nodes: BTreeMap<u64, EmptyNode> = stored.nodes.iter().map(|node| (*node, EmptyNode {})).collect();
    if configs.is_empty() && nodes.is_empty() {
        return Ok(Membership::default());
    }
    Membership::new(configs, nodes).map_err(schema::invalid)
}

pub(crate) fn stored_membership(stored: &schema::Membership) -> io::Result<StoredMembership> {
    Ok(StoredMembership::new(stored.log_id.map(log_id), membership(stored)?))
}

pub(crate) fn history_step(entry: &Entry) -> Option<schema::Step> {
    match &entry.payload {
        EntryPayload::Normal(payload) => schema::peek_history(&payload.0),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    }
}

/// Encodes an entry as it is stored in the log and sent between members.
pub(crate) fn encode_payload(payload: &EntryPayload<Payload, Membership>) -> Bytes {
    match payload {
        EntryPayload::Blank => Bytes::from_static(&[schema::TAG_BLANK]),
        EntryPayload::Normal(payload) => payload.0.clone(),
        EntryPayload::Membership(membership) => {
            schema::tagged(schema::TAG_MEMBERSHIP, &membership_to_schema(None, membership))
        }
    }
}

/// The inverse of [`encode_payload`].
pub(crate) fn decode_payload(bytes: Bytes) -> io::Result<EntryPayload<Payload, Membership>> {
    match bytes.first() {
        Some(&schema::TAG_BLANK) => Ok(EntryPayload::Blank),
        Some(&schema::TAG_ENTRY) => Ok(EntryPayload::Normal(Payload(bytes))),
        Some(&schema::TAG_MEMBERSHIP) => {
            let stored = schema::Membership::decode(bytes.slice(1..)).map_err(schema::invalid)?;
            Ok(EntryPayload::Membership(membership(&stored)?))
        }
        _ => Err(schema::invalid("a log entry has an unknown tag")),
    }
}
