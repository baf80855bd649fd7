//! Plans the rebuild of a lost shard from its most advanced replica.
//!
//! First, the placement names that survivor, and all other replicas stop. The survivor then starts a new timeline as
//! its only voter (`timeline.rs`). Finally, the placement records the timeline, and the other replicas join again.
//!
//! Invariant (P6): no rebuild begins while a replica that has not reported may be ahead of the survivor.

use proto::kv_log::v1::{Placement, ShardPlacement};

use super::loss;
use super::nodes::Nodes;

/// Begins the rebuild of the shard `index`, if it is lost and its most advanced replica is known.
pub(super) fn begin(nodes: &Nodes, placement: &mut Placement, index: usize) {
    if loss::is_lost(nodes, placement, index)
        && let Some(shard) = placement.shards.get_mut(index)
        && loss::find_unchecked(nodes, shard).is_empty()
        && let Some(survivor) = loss::find_survivor(nodes, shard)
    {
        shard.rebuild_from = survivor.id;
        // A replica that cannot open its damaged directory would never join, so a new one takes its place.
        for replica in &mut shard.replicas {
            replica.leaving |= nodes.report_of(replica).is_some_and(|it| it.lacks_data && !it.error.is_empty());
        }
    }
}

/// Records a new timeline, which completes a rebuild. Cancels a rebuild whose survivor has lost its data.
pub(super) fn track(nodes: &Nodes, shard: &mut ShardPlacement) {
    let reports = shard.replicas.iter().filter_map(|replica| nodes.report_of(replica));
    let latest = reports.map(|report| report.timeline).fold(shard.timeline, u64::max);
    if latest > shard.timeline || loss::find_survivor(nodes, shard).is_none() {
        shard.rebuild_from = 0;
    }
    shard.timeline = latest;
}
