//! Moves replicas that share a host or a zone to nodes elsewhere, such as nodes that joined after the store was placed.
//!
//! Invariant (P16): every move strictly improves the spread of a healthy shard. The old replica votes until the new one
//! has caught up.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use common::spread::Concentration;
use proto::kv_log::v1::{Placement, ReplicaPlacement, ShardPlacement};

use super::Planner;
use crate::core::nodes::Availability;

/// No move begins while this many shards of the cluster are moving, because each move copies a whole shard.
const MOVING_SHARDS_MAX: usize = 4;

impl Planner<'_> {
    /// Begins the moves that are due in `placements`, which are those of all stores. No replica moves to a `full` node.
    pub fn spread(&mut self, placements: &mut [Placement], full: &BTreeSet<u64>) {
        let shards = placements.iter().flat_map(|placement| &placement.shards);
        let mut moving = shards.filter(|shard| self.is_moving(shard)).count();
        for shard in placements.iter_mut().flat_map(|placement| &mut placement.shards) {
            if moving < MOVING_SHARDS_MAX
                && self.is_healthy(shard)
                && let Some((from, to)) = self.find_move(shard, full)
            {
                shard.replicas.iter_mut().for_each(|replica| replica.leaving = replica.node_id == from);
                self.replicas.entry(from).and_modify(|count| *count = count.saturating_sub(1));
                self.add_replica(shard, to);
                self.choose_leader(shard);
                moving += 1;
            }
        }
    }

    /// A move whose target is down does not count, because it could block all other moves permanently.
    fn is_moving(&self, shard: &ShardPlacement) -> bool {
        let is_joining = |replica: &ReplicaPlacement| self.stays_live(replica) && !self.votes(shard, replica);
        self.nodes.leader_of(shard).is_some()
            && shard.replicas.iter().any(|replica| replica.leaving)
            && shard.replicas.iter().any(is_joining)
    }

    fn is_healthy(&self, shard: &ShardPlacement) -> bool {
        shard.rebuild_from == 0 && shard.replicas.iter().all(|it| self.stays_live(it) && self.votes(shard, it))
    }

    fn stays_live(&self, replica: &ReplicaPlacement) -> bool {
        !replica.leaving && self.nodes.availability(replica.node_id) == Availability::Live
    }

    fn votes(&self, shard: &ShardPlacement, replica: &ReplicaPlacement) -> bool {
        let mut members = self.nodes.leader_of(shard).into_iter().flat_map(|leader| &leader.members);
        members.any(|member| member.replica_id == replica.id && member.voter && member.up_to_date)
    }

    /// Returns the source and the target node of the best move. Among equally good moves, it evens out the numbers of
    /// replicas, and then keeps the leader.
    fn find_move(&self, shard: &ShardPlacement, full: &BTreeSet<u64>) -> Option<(u64, u64)> {
        let holders = || shard.replicas.iter().map(|replica| replica.node_id);
        let before = self.concentration(holders());
        // The usual case, which must be cheap: no two replicas share a host or a zone.
        if before == Concentration::of(&[]) {
            return None;
        }
        let rank = |old: &ReplicaPlacement, to: u64| {
            let from = old.node_id;
            let after = self.concentration(holders().filter(|node| *node != from).chain([to]));
            (after, self.replicas_on(to), Reverse(self.replicas_on(from)), old.id == shard.preferred_leader, from, to)
        };
        let targets = self.spare_nodes(shard).filter(|node| !full.contains(node));
        let (after, .., from, to) = targets.flat_map(|to| shard.replicas.iter().map(move |old| rank(old, to))).min()?;
        (after < before).then_some((from, to))
    }
}
