//! Chooses the cluster of a new key-value store. The cluster places the replicas on its nodes.

use std::time::Duration;

use common::error::Kind;
use common::ids::ClusterId;
use proto::error::ErrorCode;
use proto::kv::REPLICAS_PER_NODE_MAX;

use crate::core::refusal::Refusal;

/// The time that a starting cluster gets to send its first report.
pub(crate) const STARTUP_MAX: Duration = Duration::from_secs(15);
/// The limit that also counts dropped stores (P10). It leaves room to drop all stores and create them again.
const RUNNING_PER_NODE_MAX: u64 = 2 * REPLICAS_PER_NODE_MAX;

/// A cluster that is not retired.
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    pub(crate) id: ClusterId,
    pub(crate) name: String,
    pub(crate) draining: bool,
    /// The total number of replicas in its stores.
    pub(crate) replicas: u64,
    /// The same for its dropped stores, whose replicas still run.
    pub(crate) dropped_replicas: u64,
    /// `None` if the cluster has not reported recently.
    pub(crate) report: Option<Report>,
    /// Whether the cluster may still be in its startup period ([`STARTUP_MAX`]).
    pub(crate) starting: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Report {
    pub(crate) nodes_live: u64,
    /// Nodes that are joining, have only just become silent, or have yet to report a required master key.
    pub(crate) nodes_pending: u64,
    /// The cluster starts a store of three replicas with one, and adds the others when it has three nodes.
    pub(crate) is_growing: bool,
}

/// Why a cluster cannot take the store.
struct Obstacle {
    reason: String,
    /// Whether the obstacle may disappear within seconds.
    temporary: bool,
}

/// Returns the suitable cluster that will have the fewest replicas per node.
/// Errors: `Retry` if a cluster may be suitable in a moment, otherwise `Conflict`.
pub(crate) fn choose(candidates: &[Candidate], shards: u32, replicas: u32) -> Result<ClusterId, Refusal> {
    let (mut suitable, mut reasons, mut temporary) = (Vec::new(), Vec::new(), candidates.is_empty());
    for candidate in candidates {
        match candidate.load_with(shards.into(), replicas.into()) {
            Ok(load) => suitable.push((load, candidate.id)),
            Err(obstacle) => {
                temporary |= obstacle.temporary;
                reasons.push(format!("cluster {} {}", candidate.name, obstacle.reason));
            }
        }
    }
    suitable.into_iter().min().map(|(_, id)| id).ok_or_else(|| {
        let reasons = if reasons.is_empty() { "no cluster is registered".to_owned() } else { reasons.join("; ") };
        let kind = if temporary { Kind::Retry } else { Kind::Conflict };
        Refusal::new(kind, ErrorCode::NoCluster, format!("cannot place the store: {reasons}"))
            .hint("`dbfs status` shows the clusters; add nodes, or use fewer shards or replicas")
    })
}

impl Candidate {
    /// The replicas per 1,000 live nodes, including those of the new store.
    fn load_with(&self, shards: u64, replicas: u64) -> Result<u64, Obstacle> {
        let refuse = |reason: String, temporary| Err(Obstacle { reason, temporary });
        if self.draining {
            return refuse("is draining".to_owned(), false);
        }
        let Some(Report { nodes_live, nodes_pending, is_growing }) = self.report else {
            return refuse("sends no heartbeats".to_owned(), self.starting);
        };
        let nodes_live = if is_growing && replicas == 3 && nodes_live > 0 { replicas } else { nodes_live };
        let total = self.replicas + shards * replicas;
        let nodes_needed = replicas.max(total.div_ceil(REPLICAS_PER_NODE_MAX));
        if nodes_live < nodes_needed {
            let cause = match nodes_live < replicas {
                true => format!("{replicas} replicas of each shard"),
                false => format!("{total} replicas in all, at most {REPLICAS_PER_NODE_MAX} per node"),
            };
            let reason = format!("needs {nodes_needed} live nodes for {cause}, and has {nodes_live}");
            return refuse(reason, nodes_live + nodes_pending >= nodes_needed);
        }
        if total + self.dropped_replicas > nodes_live * RUNNING_PER_NODE_MAX {
            let reason =
                format!("runs {} replicas of dropped stores, which `dbfs kv purge` deletes", self.dropped_replicas);
            return refuse(reason, nodes_pending > 0);
        }
        Ok(total * 1000 / nodes_live.max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEALTHY: Report = Report { nodes_live: 3, nodes_pending: 0, is_growing: false };

    fn cluster(number: u8, replicas: u64, report: Option<Report>) -> Candidate {
        let (id, name) = (ClusterId::new([number; 16]), format!("c{number}"));
        Candidate { id, name, draining: false, replicas, dropped_replicas: 0, report, starting: false }
    }

    #[test]
    fn suitable_cluster_with_fewest_replicas_per_node_is_chosen() {
        let large = cluster(2, 12, Some(Report { nodes_live: 9, ..HEALTHY }));
        let draining = Candidate { draining: true, ..cluster(3, 0, Some(Report { nodes_live: 50, ..HEALTHY })) };
        assert_eq!(choose(&[cluster(1, 9, Some(HEALTHY)), large.clone(), draining], 4, 3), Ok(large.id));
        assert!(choose(&[cluster(1, 0, Some(HEALTHY))], 64, 3).is_ok(), "exactly at the limit");
    }

    #[test]
    fn growing_cluster_takes_three_replicas_on_one_node() {
        let small = [cluster(1, 0, Some(Report { nodes_live: 1, is_growing: true, ..HEALTHY }))];
        assert_eq!([1, 3, 5].map(|replicas| choose(&small, 4, replicas).is_ok()), [true, true, false]);
    }

    #[test]
    fn only_transient_placement_failures_are_retryable() {
        let small = |nodes_pending| cluster(1, 0, Some(Report { nodes_live: 2, nodes_pending, ..HEALTHY }));
        for (candidate, kind, reason) in [
            (cluster(1, 0, None), Kind::Conflict, "no heartbeats"),
            (Candidate { starting: true, ..cluster(1, 0, None) }, Kind::Retry, "no heartbeats"),
            (small(0), Kind::Conflict, "needs 3 live nodes"),
            (small(1), Kind::Retry, "needs 3 live nodes"),
            (cluster(1, 190, Some(HEALTHY)), Kind::Conflict, "193 replicas in all"),
            (Candidate { dropped_replicas: 382, ..cluster(1, 0, Some(HEALTHY)) }, Kind::Conflict, "dbfs kv purge"),
        ] {
            let refusal = choose(&[candidate], 1, 3).unwrap_err();
            assert!(refusal.kind() == kind && refusal.message().contains(reason), "{refusal:?}");
        }
        assert_eq!(choose(&[], 1, 3).unwrap_err().kind(), Kind::Retry);
    }
}
