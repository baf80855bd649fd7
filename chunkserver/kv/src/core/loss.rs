//! Decides whether a shard is lost and which replica can rebuild it, and finds the replicas that a rollback of the
//! placements has hidden.
//!
//! Invariant (P14): a shard counts as lost only on evidence. A silent node may still have its data, so it makes a shard
//! unavailable, never lost.

use proto::kv_log::v1::{Placement, ReplicaPlacement, ShardPlacement};
use proto::nodes::v1::KvStoredReplica;

use super::nodes::{Availability, Nodes};

/// Whether `placement` lists the replica, also as removed.
pub(crate) fn mentions(placement: &Placement, replica_id: u64) -> bool {
    placement.shards.iter().flat_map(|shard| &shard.replicas).any(|replica| replica.id == replica_id)
        || placement.removed.iter().any(|removed| removed.id == replica_id)
}

/// The replicas that no placement mentioned when their nodes looked, each with the id of its node.
pub fn unplaced(nodes: &Nodes) -> impl Iterator<Item = (u64, &KvStoredReplica)> {
    let reports = nodes.0.iter().filter(|(_, node)| node.availability != Availability::Gone);
    let reports = reports.filter_map(|(id, node)| Some((*id, node.report.as_ref()?)));
    reports.flat_map(|(id, report)| report.unplaced.iter().map(move |stored| (id, stored)))
}

/// A replica of the shard `index` that is on a node's disk but missing from `placement`, with the id of its node.
pub(super) fn find_hidden<'a>(
    nodes: &'a Nodes,
    placement: &Placement,
    index: usize,
) -> Option<(u64, &'a KvStoredReplica)> {
    let (store, shard) = (placement.definition.as_ref()?, placement.shards.get(index).filter(|it| it.founded)?);
    let is_short = shard.replicas.len() < store.replicas as usize;
    let is_needed = |id: u64| {
        nodes.leader_of(shard).is_none_or(|leader| is_short && leader.members.iter().any(|it| it.replica_id == id))
    };
    unplaced(nodes).find(|(node_id, stored)| {
        stored.definition.as_ref().is_some_and(|it| it.id == store.id)
            && stored.shard as usize == index
            && (shard.replicas.is_empty() || stored.founder == shard.founder)
            && shard.replicas.iter().all(|replica| replica.node_id != *node_id)
            && !mentions(placement, stored.replica_id)
            && is_needed(stored.replica_id)
    })
}

/// Whether the shard `index` is lost, and the nodes have the group that replaced it before a rollback.
///
/// A shard with a survivor has no successor: the other group may be an older one whose directory has returned.
pub(super) fn has_successor(nodes: &Nodes, placement: &Placement, index: usize) -> bool {
    let (store, shard) = (placement.definition.as_ref().map(|store| store.id), placement.shards.get(index));
    let is_successor = |(_, stored): (u64, &KvStoredReplica)| {
        (stored.definition.as_ref().map(|it| it.id), stored.shard as usize) == (store, index)
            && shard.is_some_and(|shard| shard.founder != stored.founder && find_survivor(nodes, shard).is_none())
            && !mentions(placement, stored.replica_id)
    };
    unplaced(nodes).any(is_successor) && is_lost(nodes, placement, index)
}

/// Whether the shard `index` can never elect a leader again, or is still being rebuilt.
pub(super) fn is_lost(nodes: &Nodes, placement: &Placement, index: usize) -> bool {
    if placement.shards.get(index).is_some_and(|shard| shard.rebuild_from != 0) {
        return true;
    }
    let Some(shard) = placement.shards.get(index).filter(|it| it.founded && nodes.leader_of(it).is_none()) else {
        return false;
    };
    // After a rollback, a node that has not reported may hold a replica that the placement lacks.
    let is_short = shard.replicas.len() < placement.definition.as_ref().map_or(0, |it| it.replicas as usize);
    let is_any_silent = nodes.0.values().any(|node| node.availability != Availability::Gone && node.report.is_none());
    if (is_short && is_any_silent) || find_hidden(nodes, placement, index).is_some() {
        return false;
    }
    let left = shard.replicas.iter().filter(|replica| may_have_data(nodes, replica)).count();
    // Only a running replica knows the size of a majority: a new shard has a single voter.
    left == 0 || voters_known(nodes, shard).is_some_and(|voters| left <= voters as usize / 2)
}

pub(super) fn may_have_data(nodes: &Nodes, replica: &ReplicaPlacement) -> bool {
    nodes.availability(replica.node_id) != Availability::Gone
        && nodes.report_of(replica).is_none_or(|report| !report.lacks_data)
}

/// The replica that is rebuilding a lost shard, or else the running replica with the latest log entry.
pub(super) fn find_survivor<'a>(nodes: &Nodes, shard: &'a ShardPlacement) -> Option<&'a ReplicaPlacement> {
    let mut candidates = shard.replicas.iter().filter(|replica| may_have_data(nodes, replica));
    if shard.rebuild_from != 0 {
        return candidates.find(|replica| replica.id == shard.rebuild_from);
    }
    let reported = candidates.filter_map(|replica| Some((replica, nodes.report_of(replica)?)));
    let usable = reported.filter(|(_, report)| report.last_index > 0 && report.timeline >= shard.timeline);
    usable.max_by_key(|(_, report)| (report.last_term, report.last_index)).map(|(replica, _)| replica)
}

/// The replicas of a lost shard that may be ahead of its survivor, because they have not reported their logs.
pub(super) fn find_unchecked<'a>(nodes: &Nodes, shard: &'a ShardPlacement) -> Vec<&'a ReplicaPlacement> {
    if shard.rebuild_from != 0 {
        return Vec::new();
    }
    let is_checked = |replica| nodes.report_of(replica).is_some_and(|report| report.running || report.retired);
    shard.replicas.iter().filter(|replica| may_have_data(nodes, replica) && !is_checked(replica)).collect()
}

/// The smallest number of voters that a running replica knows. `None` if no replica runs.
pub(super) fn voters_known(nodes: &Nodes, shard: &ShardPlacement) -> Option<u32> {
    let reports = shard.replicas.iter().filter_map(|replica| nodes.report_of(replica));
    reports.filter(|report| report.running).map(|report| report.voters).min()
}
