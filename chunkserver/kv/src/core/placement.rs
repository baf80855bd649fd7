//! Decides which nodes hold the replicas of each shard, and which replica should lead.
//!
//! A move has three steps. First, the planner adds a new replica to the placement and marks the old replica as leaving.
//! The shard's own leader then makes the new member a voter and retires the old member (`upkeep.rs`). Finally, the
//! planner removes the old replica from the placement.
//!
//! Invariant (P6): a replica is removed in only four cases: its group has retired it, its group has not been founded
//! yet, its store is purged, or an administrator has reset its lost shard.

mod spread;

use std::collections::BTreeMap;

use common::spread::{Concentration, Location};
use proto::kv::v1::StoreDefinition;
use proto::kv_log::v1::{Placement, RemovedReplica, ReplicaPlacement, ShardPlacement};

use super::nodes::{Availability, Nodes};
use super::{loss, rebuild};

/// Plans changes of placements. Each decision immediately updates the planner's counts per node, so that consecutive
/// shards go to different nodes.
pub struct Planner<'a> {
    nodes: &'a Nodes,
    /// The number of replicas on each node. `leaders` counts the preferred leaders in the same way.
    replicas: BTreeMap<u64, usize>,
    leaders: BTreeMap<u64, usize>,
    /// If this planner removes a replica, the replica's files may be deleted after this cluster time.
    delete_after_millis: u64,
    new_id: &'a mut (dyn FnMut() -> u64 + Send),
}

impl<'a> Planner<'a> {
    /// `placements` are those of all stores. `new_id` returns random replica ids.
    pub fn new(
        nodes: &'a Nodes,
        placements: &[Placement],
        delete_after_millis: u64,
        new_id: &'a mut (dyn FnMut() -> u64 + Send),
    ) -> Self {
        let (mut replicas, mut leaders) = (BTreeMap::new(), BTreeMap::new());
        for shard in placements.iter().flat_map(|placement| &placement.shards) {
            for replica in &shard.replicas {
                *replicas.entry(replica.node_id).or_default() += usize::from(!replica.leaving);
                *leaders.entry(replica.node_id).or_default() += usize::from(replica.id == shard.preferred_leader);
            }
        }
        Self { nodes, replicas, leaders, delete_after_millis, new_id }
    }

    /// Places a new store. Returns `None` while too few nodes are live.
    pub fn place(&mut self, definition: &StoreDefinition) -> Option<Placement> {
        let live = self.nodes.0.values().filter(|node| node.availability == Availability::Live).count();
        let shards = vec![ShardPlacement::default(); definition.shards as usize];
        let empty = Placement { definition: Some(definition.clone()), shards, ..Placement::default() };
        (live >= definition.replicas as usize).then(|| self.revise(empty))
    }

    /// Places a store that has existed before, on the replicas that the nodes still have. No shard is founded anew, so
    /// a shard without replicas is lost instead of empty. `purged` is the store's placement, if it has one.
    pub fn place_again(&mut self, definition: &StoreDefinition, purged: Option<Placement>) -> Placement {
        // Cancel the purge, which was the latest removal. The nodes then report the replicas that they still have.
        let mut placement = purged.unwrap_or_default();
        let latest = placement.removed.iter().map(|removed| removed.delete_after_millis).max();
        placement.removed.retain(|removed| removed.keep_in.is_some() || Some(removed.delete_after_millis) != latest);
        let shards = vec![ShardPlacement { founded: true, ..ShardPlacement::default() }; definition.shards as usize];
        self.revise(Placement { definition: Some(definition.clone()), shards, ..placement })
    }

    /// Replaces the lost shards among `indices` with empty ones. The dropped store `keep_in` receives the replicas that
    /// may have data.
    pub fn reset(&mut self, mut placement: Placement, indices: &[u32], keep_in: Option<&StoreDefinition>) -> Placement {
        let remove = |replica: &ReplicaPlacement| match keep_in {
            Some(store) if loss::may_have_data(self.nodes, replica) => {
                RemovedReplica { keep_in: Some(store.clone()), delete_after_millis: 0, ..self.removal(replica) }
            }
            _ => self.removal(replica),
        };
        for index in indices.iter().map(|index| *index as usize) {
            if loss::is_lost(self.nodes, &placement, index)
                && let Some(old) = placement.shards.get_mut(index).map(std::mem::take)
            {
                placement.removed.extend(old.replicas.iter().map(remove));
            }
        }
        self.revise(placement)
    }

    /// Begins to rebuild the lost shards among `indices` from their survivors.
    pub fn rebuild(&mut self, placement: Placement, indices: &[u32]) -> Placement {
        let mut placement = self.revise(placement);
        for index in indices {
            rebuild::begin(self.nodes, &mut placement, *index as usize);
        }
        placement
    }

    /// Removes all replicas of a store.
    pub fn purge(&self, mut placement: Placement) -> Placement {
        let replicas = std::mem::take(&mut placement.shards).into_iter().flat_map(|shard| shard.replicas);
        placement.removed.extend(replicas.map(|replica| self.removal(&replica)));
        placement
    }

    /// Returns the placement with all changes that are due.
    pub fn revise(&mut self, mut placement: Placement) -> Placement {
        let (nodes, wanted) = (self.nodes, placement.definition.as_ref().map_or(0, |it| it.replicas as usize));
        for index in 0..placement.shards.len() {
            if loss::has_successor(nodes, &placement, index)
                && let Some(shard) = placement.shards.get_mut(index)
            {
                let old = std::mem::replace(shard, ShardPlacement { founded: true, ..ShardPlacement::default() });
                placement.removed.extend(old.replicas.iter().map(|replica| self.removal(replica)));
            }
            while let Some((node_id, stored)) = loss::find_hidden(nodes, &placement, index)
                && let Some(shard) = placement.shards.get_mut(index)
            {
                shard.founder = stored.founder;
                shard.replicas.push(ReplicaPlacement { id: stored.replica_id, node_id, leaving: false, lost: false });
            }
        }
        for shard in &mut placement.shards {
            rebuild::track(nodes, shard);
            let removed = self.take_removable(shard);
            placement.removed.extend(removed.iter().map(|replica| self.removal(replica)));
            // A new replica can only join a group that has a leader.
            if !shard.founded || nodes.leader_of(shard).is_some() {
                self.add_replicas(shard, wanted);
            }
            self.choose_leader(shard);
            if !shard.founded {
                if shard.replicas.iter().all(|replica| replica.id != shard.founder) {
                    shard.founder = shard.preferred_leader;
                }
                shard.founded = nodes.leader_of(shard).is_some_and(|leader| leader.replica_id == shard.founder);
            }
        }
        placement.removed.retain(|removed| {
            let is_deleted = nodes.report(removed.node_id).is_some_and(|report| report.deleted.contains(&removed.id));
            !is_deleted && nodes.availability(removed.node_id) != Availability::Gone
        });
        placement
    }

    fn removal(&self, replica: &ReplicaPlacement) -> RemovedReplica {
        RemovedReplica {
            id: replica.id,
            node_id: replica.node_id,
            delete_after_millis: self.delete_after_millis,
            keep_in: None,
        }
    }

    fn is_unwanted(&self, replica: &ReplicaPlacement) -> bool {
        matches!(self.nodes.availability(replica.node_id), Availability::Leaving | Availability::Gone)
    }

    /// Removes and returns the replicas that the shard's group no longer needs. Also marks replicas as lost if their
    /// nodes are gone.
    fn take_removable(&self, shard: &mut ShardPlacement) -> Vec<ReplicaPlacement> {
        let (leader, founded) = (self.nodes.leader_of(shard), shard.founded);
        let is_removable = |replica: &mut ReplicaPlacement| {
            if !founded {
                return self.is_unwanted(replica);
            }
            if self.nodes.availability(replica.node_id) == Availability::Gone {
                (replica.leaving, replica.lost) = (true, true);
            }
            let is_outside = leader.is_some_and(|it| it.members.iter().all(|member| member.replica_id != replica.id));
            is_outside && (replica.leaving || self.nodes.report_of(replica).is_some_and(|report| report.retired))
        };
        shard.replicas.extract_if(.., is_removable).collect()
    }

    /// Adds replicas until the shard has `wanted` of them. Then adds replacements for the replicas whose nodes are
    /// leaving or gone. Stops when no spare node is left.
    fn add_replicas(&mut self, shard: &mut ShardPlacement, wanted: usize) {
        loop {
            let is_short = shard.replicas.iter().filter(|replica| !replica.leaving).count() < wanted;
            let unwanted = shard.replicas.iter().position(|replica| !replica.leaving && self.is_unwanted(replica));
            let Some(node_id) = (is_short || unwanted.is_some()).then(|| self.spare_node(shard)).flatten() else {
                return;
            };
            if let Some(replaced) = unwanted.filter(|_| !is_short).and_then(|at| shard.replicas.get_mut(at)) {
                replaced.leaving = true;
            }
            self.add_replica(shard, node_id);
        }
    }

    fn add_replica(&mut self, shard: &mut ShardPlacement, node_id: u64) {
        *self.replicas.entry(node_id).or_default() += 1;
        shard.replicas.push(ReplicaPlacement { id: (self.new_id)(), node_id, leaving: false, lost: false });
    }

    /// Chooses the node for a new replica. Prefers the best spread over hosts and zones, then the node with the fewest
    /// replicas.
    fn spare_node(&self, shard: &ShardPlacement) -> Option<u64> {
        let staying = shard.replicas.iter().filter(|replica| !replica.leaving && !self.is_unwanted(replica));
        let staying = staying.map(|replica| replica.node_id);
        self.spare_nodes(shard)
            .min_by_key(|id| (self.concentration(staying.clone().chain([*id])), self.replicas_on(*id)))
    }

    /// The live nodes without a replica of `shard`.
    fn spare_nodes(&self, shard: &ShardPlacement) -> impl Iterator<Item = u64> {
        let live = self.nodes.0.iter().filter(|(_, node)| node.availability == Availability::Live);
        live.map(|(id, _)| *id).filter(|id| shard.replicas.iter().all(|replica| replica.node_id != *id))
    }

    fn concentration(&self, node_ids: impl Iterator<Item = u64>) -> Concentration {
        let nodes = node_ids.filter_map(|id| self.nodes.0.get(&id));
        let locations = nodes.map(|node| Location { host: &node.host, zone: &node.zone, ..Location::default() });
        Concentration::of(&Vec::from_iter(locations))
    }

    fn replicas_on(&self, node_id: u64) -> usize {
        self.replicas.get(&node_id).copied().unwrap_or(0)
    }

    /// Chooses the shard's preferred leader. The current choice changes only if the chosen replica is leaving, or if
    /// the change spreads the leaders more evenly over the nodes.
    fn choose_leader(&mut self, shard: &mut ShardPlacement) {
        let led_by = |replica: &ReplicaPlacement| self.leaders.get(&replica.node_id).copied().unwrap_or(0);
        let candidates = shard.replicas.iter().filter(|it| self.nodes.availability(it.node_id) == Availability::Live);
        let Some(best) = candidates.filter(|replica| !replica.leaving).min_by_key(|replica| led_by(replica)) else {
            return;
        };
        if let Some(current) = shard.replicas.iter().find(|replica| replica.id == shard.preferred_leader) {
            if !current.leaving && !self.is_unwanted(current) && led_by(current) <= led_by(best) + 1 {
                return;
            }
            self.leaders.entry(current.node_id).and_modify(|count| *count = count.saturating_sub(1));
        }
        *self.leaders.entry(best.node_id).or_default() += 1;
        shard.preferred_leader = best.id;
    }
}

#[cfg(test)]
mod tests;
