//! Plans extra copies of hot chunks on the least loaded nodes. It plans one copy at a time per chunk, and only while no
//! chunk is under-replicated. Nodes lease these copies like the moves of [`super::rebalance`], and `dbfs rebalance
//! pause` stops both.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::AttemptId;
use proto::error::RpcError;
use server::background::Step;

use super::moves::CopyTarget;
use super::survey::read_page;
use crate::cluster::Leader;
use crate::cluster::core::hot::place_hot_copy;

/// A chunk gets extra copies only within this time after a node has reported it as hot.
const STILL_HOT_FOR: Duration = Duration::from_secs(3);

pub(crate) async fn plan(Leader { cluster, leadership }: Leader) -> Result<Step, RpcError> {
    let repairs = &leadership.repairs;
    let now = cluster.clock.now();
    repairs.forget_cold(cluster.config.timings.cold_after.get(), now);
    let hot = repairs.hot_within(STILL_HOT_FOR, now);
    let is_repairing = repairs.has_ready_chunks(now) || repairs.is_held();
    let mut waiting = BTreeMap::<AttemptId, _>::new();
    if !hot.is_empty() && !is_repairing && !cluster.overview.current().await?.rebalance_paused {
        let topology = leadership.nodes.with_doubtful_disks(cluster.topology.view().await?);
        let nodes = leadership.nodes.candidates(&topology);
        let disks = leadership.nodes.disk_uses(&topology);
        for (chunk, copies) in read_page(&cluster, &topology, move |_| Ok(hot)).await?.chunks {
            if chunk.stripe.is_none()
                && repairs.admit_hot(chunk.attempt, chunk.length)
                && let Some(disk) = place_hot_copy(&copies, chunk.copies, &nodes, &disks)
            {
                waiting.insert(chunk.attempt, CopyTarget { node: disk.node, disk: disk.disk });
            }
        }
    }
    repairs.offer_hot_copies(waiting);
    Ok(Step::Idle)
}
