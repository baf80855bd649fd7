//! A member's status report: its own role, the leader, and all members.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use common::ids::{ClusterId, Digest, Epoch, LogIndex, NodeId};
use common::spread::SiteRank;
use common::time::ClusterTime;
use proto::names::v1::VotePolicy;

use crate::machine::FeatureLevel;

/// A member's Raft role.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// Accepts proposals once its leadership is in force (see [`GroupStatus::epoch`]).
    Leader,
    /// Votes and replicates the log.
    Follower,
    /// Stands for election.
    Candidate,
    /// Replicates the log, but does not vote (yet).
    Learner,
    /// Has stopped, after a shutdown or [`crate::Error::Fatal`].
    Stopped,
}

/// A member's description of itself. The group commits it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MemberRecord {
    /// Address of its control server (`host:port`).
    pub control: String,
    /// Address of its bulk data server (`host:port`); empty if it has none.
    pub data: String,
    /// Human-readable name.
    pub name: String,
    /// Its failure domain (rack, room).
    pub zone: String,
    /// The machine it runs on.
    pub host: String,
    /// The site in its configuration, from [`Machine::SITE_LEVEL`](crate::Machine::SITE_LEVEL) on. The layer derives
    /// [`Sites`] from it.
    pub site: String,
    /// The highest feature level that its build knows. [`crate::Group::open`] sets it.
    pub level: FeatureLevel,
    /// The digests of the public keys with which the member authenticates ([`common::tls::key_of`]). The group sets
    /// this field.
    pub public_keys: Vec<Digest>,
}

/// A member of the group, as committed. It dereferences to its record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// Its id in the group.
    pub node_id: NodeId,
    /// Its addresses, names and keys.
    pub record: MemberRecord,
    /// Whether it votes.
    pub voter: bool,
    /// Whether the leader replicates to this member. A member that was unreachable for too long is set aside: it
    /// receives no log entries until it announces itself again.
    pub active: bool,
    /// The administrator's policy for its vote.
    pub vote_policy: VotePolicy,
}

impl Deref for Member {
    type Target = MemberRecord;

    fn deref(&self) -> &MemberRecord {
        &self.record
    }
}

/// The sites of the members, as the layer has last set them ([`crate::Group::set_sites`]).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Sites {
    /// Empty for a member without a site. A member that has just joined may be missing.
    pub of_members: BTreeMap<NodeId, String>,
    /// How much the sites count in the choice of voters.
    pub rank: SiteRank,
    /// The members that are far from all clients. They lead only if no other voter can, or on request.
    pub remote: BTreeSet<NodeId>,
}

impl Sites {
    /// The site of `node`; empty if it has none.
    pub fn of(&self, node: NodeId) -> &str {
        self.of_members.get(&node).map_or("", String::as_str)
    }
}

/// How well the leader reaches a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Reachability {
    /// Time since its last answer. If it never answered, the time since this leadership began.
    pub silent_for: Duration,
    /// Number of log entries that it lacks, or is late in applying; `None` while the leader does not know.
    pub lag_entries: Option<u64>,
    /// The leader's judgement, from the two values above.
    pub condition: Condition,
}

/// The partial failures of a member, as far as its reports have arrived.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MemberFaults {
    /// The members that it cannot connect to. Every member probes the voters, and the leader probes all members.
    pub unreachable: Vec<NodeId>,
    /// Whether a write to its log or tables has not finished for several seconds.
    pub disk_stalled: bool,
    /// Whether its probes arrive here. They show that it runs, even if no member can connect to it.
    pub is_calling: bool,
}

/// The condition of a member, as the leader judges it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Condition {
    /// It answers and lacks few log entries or none.
    UpToDate,
    /// It answers but is still receiving or applying log entries or a snapshot.
    CatchingUp,
    /// It has not answered for longer than an election takes.
    Silent,
    /// The leader does not replicate to it until it announces itself again.
    SetAside,
}

impl From<Condition> for proto::names::v1::MemberState {
    fn from(condition: Condition) -> Self {
        match condition {
            Condition::UpToDate => Self::UpToDate,
            Condition::CatchingUp => Self::CatchingUp,
            Condition::Silent => Self::Silent,
            Condition::SetAside => Self::SetAside,
        }
    }
}

/// A member's view of its group. Other members may have a more recent view.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupStatus {
    /// The id of the group.
    pub cluster_id: ClusterId,
    /// The id of this member.
    pub node_id: NodeId,
    /// The Raft role of this member.
    pub role: Role,
    /// The Raft term that this member is in.
    pub term: u64,
    /// The leader; `None` if this member knows none.
    pub leader: Option<Member>,
    /// The epoch of this member's leadership. `Some` only if this member is the leader, has applied its `LeaderStarted`
    /// entry, has recently heard from a quorum, and has reached [`Machine::FLOOR`](crate::Machine::FLOOR). The leader's
    /// orders to nodes carry this epoch, and receivers refuse any other.
    pub epoch: Option<Epoch>,
    /// The index of the last log entry applied on this member.
    pub applied: LogIndex,
    /// The feature level in force.
    pub level: FeatureLevel,
    /// Length of the state machine's SQLite write-ahead log.
    pub wal_bytes: u64,
    /// How often new queries had to wait so that SQLite could reset that write-ahead log.
    pub reads_held: u64,
    /// Cluster time, as [`crate::Group::now`] returns it.
    pub now: ClusterTime,
    /// All members in the order of their ids, including those that are set aside.
    pub members: Arc<[Member]>,
    /// The failure that stopped this member, if there was one.
    pub fatal: Option<String>,
}

impl GroupStatus {
    /// Returns the member with this id, or `None` if the group has no such member.
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.node_id == node)
    }
}
