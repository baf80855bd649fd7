//! The leader's work that needs no S3 request. The leader applies the tier policies of DBFS buckets to chunks, recalls
//! chunks (restores their replicas), and releases unneeded chunk records in tiers.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::ids::AttemptId;
use proto::erasure::v1::Policy;
use proto::error::RpcError;
use proto::registry::v1::TierRulesRequest;
use proto::tier::v1::Rule;
use proto::tier_log::v1::{self as log, step::Step};
use rusqlite::Connection;

use crate::cluster::core::verifications::{PlannedDrop, Purpose};
use crate::cluster::store::apply::may_release;
use crate::cluster::store::counter::TIER_SCAN;
use crate::cluster::store::overview::Overview;
use crate::cluster::store::remaining;
use crate::cluster::store::tiering::chunks::{self, Task};
use crate::cluster::store::tiering::queue;
use crate::cluster::store::version::VersionRow;
use crate::cluster::{Cluster, Leadership};
use crate::id_list;

/// Rows per command.
const BATCH: u32 = 1000;
/// Recalls wait while this many chunks are under-replicated, so that they do not crowd out repairs.
const RECALLS_MAX: u64 = 256;

/// Applies the buckets' tier and erasure policies to the next queued versions. Returns whether more are waiting.
pub(super) async fn apply_policies(
    cluster: &Cluster,
    leadership: &Leadership,
    overview: &Overview,
) -> Result<bool, RpcError> {
    if !overview.tiering.has_unassigned {
        return Ok(false);
    }
    let (mut versions, scan) =
        cluster.scan_local(|tables| Ok((queue::decided(tables, BATCH)?, TIER_SCAN.get(tables)?))).await?;
    if versions.is_empty() {
        if scan > 0 {
            cluster.commit_tier_step(leadership, Step::Scan(BATCH)).await?;
        }
        return Ok(scan > 0);
    }
    let (queued, mut chunks) = (versions.len(), 0);
    versions.retain(|version| {
        let fits = chunks < BATCH;
        chunks = chunks.saturating_add(version.chunk_count);
        fits
    });
    let request = TierRulesRequest {
        cluster_id: cluster.cluster_id().bytes().to_vec().into(),
        epoch: leadership.epoch.get(),
        versions: versions.iter().map(|row| row.version.get()).collect(),
        affiliation: Some(cluster.affiliation().await?),
    };
    let reply = cluster.supernodes.tier_rules(&request).await?;
    // Rules of a newer revision may name a tier that this cluster does not know yet. Wait for the next heartbeat, which
    // brings the tier's definition.
    if reply.policy_revision != overview.tiering.policy_revision {
        return Ok(false);
    }
    let now = cluster.clock.wall().as_millis();
    let assignment = |(row, rule): (&VersionRow, Rule)| {
        let left = |age_millis: u64| age_millis.saturating_sub(now.saturating_sub(row.modified.as_millis()));
        let erasure = rule.erasure.filter(|_| overview.stripes.has_policies);
        log::Assignment {
            version: row.version.get(),
            tier_id: rule.tier_id,
            move_in_millis: rule.move_after_millis.map(left),
            erasure: erasure.map(|policy| Policy { after_millis: left(policy.after_millis), ..policy }),
            accept_lower_tolerance: rule.accept_lower_tolerance,
        }
    };
    let assign = log::Assign { versions: versions.iter().zip(reply.rules).map(assignment).collect() };
    cluster.commit_tier_step(leadership, Step::Assign(assign)).await?;
    Ok(scan > 0 || versions.len() < queued || queued == BATCH as usize)
}

pub(super) async fn recall(cluster: &Cluster, leadership: &Leadership, overview: &Overview) -> Result<(), RpcError> {
    let Some(wanted) = overview.tiering.tiers_with(Task::Recall).collect::<BTreeSet<_>>().pop_first() else {
        return Ok(());
    };
    // Count only the chunks that repair can work on. A chunk that needs more nodes than the cluster has stays
    // under-replicated indefinitely, and must not block recalls.
    let busy = leadership.repairs.count_active() as u64;
    let room = RECALLS_MAX.saturating_sub(busy) as u32;
    if room == 0 || overview.tiering.is_held || leadership.repairs.is_held() {
        return Ok(());
    }
    let rows =
        cluster.scan_local(move |tables| chunks::with_task(tables, (Task::Recall, wanted), AttemptId::MIN, room));
    let attempts = id_list::encode(rows.await?.iter().map(|row| row.attempt.to_bytes()));
    cluster.commit_tier_step(leadership, Step::Recall(log::Attempts { attempts })).await?;
    leadership.repairs.request_survey();
    Ok(())
}

/// Releases the unneeded tier records in the page of chunks after `cursor`, and advances `cursor`. Returns whether
/// there are more pages.
pub(super) async fn release(
    cluster: &Cluster,
    leadership: &Leadership,
    overview: &Overview,
    cursor: &mut AttemptId,
) -> Result<bool, RpcError> {
    if overview.tiering.tiers_with(Task::Release).next().is_none() || overview.tiering.is_held {
        return Ok(false);
    }
    let topology = leadership.nodes.with_doubtful_disks(cluster.topology.view().await?);
    // Until the disks are compared with the log, a recorded replica may not exist.
    if !leadership.nodes.is_all_compared(&topology) {
        return Ok(false);
    }
    let (after, topology) = (*cursor, Arc::clone(&topology));
    let query = move |tables: &Connection| {
        let (rows, mut ready) = (chunks::with_task(tables, (Task::Release, 0), after, BATCH)?, Vec::new());
        for row in &rows {
            if may_release(tables, &topology, row.attempt)? {
                let remaining = remaining::copies(tables, &topology, row.attempt, &[])?;
                ready.push(PlannedDrop { item: row.attempt.to_bytes(), remaining });
            }
        }
        Ok((ready, rows.last().filter(|_| rows.len() == BATCH as usize).map(|row| row.attempt)))
    };
    let (ready, next) = cluster.scan_local(query).await?;
    let ready = leadership.repairs.confirm_drops(Purpose::Commit, ready, cluster.clock.now());
    if !ready.is_empty() {
        let attempts = id_list::encode(ready);
        cluster.commit_tier_step(leadership, Step::Release(log::Attempts { attempts })).await?;
    }
    *cursor = next.unwrap_or(AttemptId::MIN);
    Ok(next.is_some())
}
