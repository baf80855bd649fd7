//! [`Replica`]: the state of one replica of a shard, shared by requests, reports and the replica's task.

use std::path::PathBuf;

use common::shutdown::Shutdown;
use consensus::Member;
use parking_lot::{Mutex, RwLock};
use proto::kv_log::v1::ShardPlacement;
use proto::nodes::v1::{KvReplicaReport, KvStoredReplica};

use crate::shard::requests::Shard;

/// The settings that can change only when the replica restarts.
#[derive(Clone, Debug)]
pub(crate) struct Assignment {
    pub(crate) id: u64,
    pub(crate) directory: PathBuf,
    pub(crate) description: KvStoredReplica,
    /// The id of the replica that founds the group.
    pub(crate) founder: u64,
    /// The latest timeline of the group.
    pub(crate) timeline: u64,
    /// Whether this replica must start a later timeline.
    pub(crate) rebuilds: bool,
    pub(crate) voters: usize,
    /// The control addresses of the other replicas.
    pub(crate) join: Vec<String>,
}

impl Assignment {
    pub(crate) const fn has_same_role(&self, other: &Self) -> bool {
        self.founder == other.founder
            && self.timeline == other.timeline
            && self.rebuilds == other.rebuilds
            && self.voters == other.voters
    }
}

pub(crate) struct Replica {
    pub(crate) assignment: Assignment,
    /// Guards the latest placement of the shard.
    pub(crate) placement: Mutex<ShardPlacement>,
    /// Guards the report that `upkeep.rs` keeps current.
    pub(crate) report: Mutex<KvReplicaReport>,
    /// Guards the Raft member, while it is open.
    pub(crate) shard: RwLock<Option<Shard>>,
    pub(crate) stop: Shutdown,
    pub(crate) stopped: Shutdown,
}

impl Replica {
    /// Returns once the replica has released its directory.
    pub(crate) async fn stop(&self) {
        self.stop.trigger();
        self.stopped.triggered().await;
    }

    pub(crate) fn shard(&self) -> Option<Shard> {
        self.shard.read().clone()
    }

    pub(crate) fn report(&self) -> KvReplicaReport {
        self.report.lock().clone()
    }

    /// The id of the leading replica, if this replica leads or hears from the leader.
    pub(crate) fn leader(&self) -> Option<u64> {
        let shard = self.shard()?;
        if shard.epoch().is_some() { Some(self.assignment.id) } else { replica_of(&shard.other_leader()?) }
    }
}

/// The id of the replica that runs `member`.
pub(crate) fn replica_of(member: &Member) -> Option<u64> {
    member.name.rsplit_once('/')?.1.parse().ok()
}
