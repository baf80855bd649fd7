//! Compares the replicas of key-value shards with the hosts and zones of their cluster.

use std::collections::BTreeSet;

use common::ids::NodeId;
use common::spread::{Concentration, Location};
use proto::kv::v1::{ReplicaState, ShardStatus, StoreStatus};
use proto::names::v1 as wire;

/// The Raft group of a shard.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct ShardVoters {
    pub(crate) store: String,
    /// The number of voters, including those that are down.
    pub(crate) voters: usize,
    /// The nodes of the voters that follow the leader, and that of the leader.
    pub(crate) up_to_date: BTreeSet<NodeId>,
}

pub(super) fn list_shard_voters(store: &StoreStatus) -> impl Iterator<Item = ShardVoters> {
    store.shards.iter().map(|shard| {
        let voting =
            shard.replicas.iter().filter(|it| matches!(it.state(), ReplicaState::Leader | ReplicaState::Follower));
        let up_to_date = BTreeSet::from_iter(voting.map(|replica| NodeId::new(replica.node_id)));
        ShardVoters { store: store.name.clone(), voters: up_to_date.len().max(store.replicas as usize), up_to_date }
    })
}

/// Counts the shards of `store` whose quorum depends on one host or zone, although the live nodes allow better.
pub(super) fn count_misplaced_shards(cluster: &wire::ClusterStatus, store: &StoreStatus) -> u64 {
    let is_misplaced = |shard: &&ShardStatus| {
        let mut voters = Vec::new();
        let mut spare = Vec::new();
        let live = cluster.nodes.iter().filter(|node| node.state() == wire::NodeState::Live);
        for member in live.filter_map(|node| node.member.as_ref()) {
            let location = Location { host: &member.host, zone: &member.zone, ..Location::default() };
            match shard.replicas.iter().find(|replica| replica.node_id == member.node_id).map(|it| it.state()) {
                Some(ReplicaState::Leader | ReplicaState::Follower) => voters.push(location),
                Some(ReplicaState::Joining | ReplicaState::Down) | None => spare.push(location),
            }
        }
        let now = Concentration::of(&voters);
        // A missing replica is a separate problem.
        voters.len() == store.replicas as usize
            && (now.has_critical_host || now.has_critical_zone)
            && Concentration::least(voters.len(), &[], &[voters, spare].concat())
                .is_some_and(|it| now.is_weaker_than(it))
    };
    store.shards.iter().filter(is_misplaced).count() as u64
}
