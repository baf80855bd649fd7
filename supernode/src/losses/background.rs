//! Finds lost content, and notices when it is readable again. Each step examines a bounded number of blobs.
//!
//! | event | found by |
//! |---|---|
//! | a group is rebuilt, or a cluster is retired | [`check`]; the command restarts the cluster's check |
//! | a cluster reports versions with unreadable chunks | [`watch`] |
//! | the report is truncated, or shows that the cluster has lost state | [`watch`] restarts the cluster's check |
//! | recorded content is readable again | [`watch`], which cycles through the recorded blobs |

use std::sync::Arc;

use common::ids::Epoch;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use rusqlite::Connection;
use server::background::Step;

use super::status;
use super::verify::{BLOBS_MAX, is_silent, verify, verify_stored};
use crate::context::Context;
use crate::context::memory::watch_state::UnlistedDamage;
use crate::model::clusters::cluster::{self, Cluster};
use crate::model::versions::loss_check::Check;
use crate::model::versions::{loss, loss_check as checks};

/// A cluster's report lists at most about this many damaged versions.
const REPORTED_MAX: usize = 10_000;

/// Advances each running check by one page.
pub(crate) async fn check(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let mut step = Step::Idle;
    for running in context.read_local(|tables| Ok(checks::running(tables)?)).await? {
        if advance(&context, epoch, running).await? {
            step = Step::More;
        }
    }
    Ok(step)
}

/// Returns false if the check has to wait for a cluster.
async fn advance(context: &Context, epoch: Epoch, running: Check) -> Result<bool, RpcError> {
    let read =
        move |tables: &Connection| Ok((checks::next_versions(tables, running, BLOBS_MAX)?, cluster::all(tables)?));
    let (page, clusters) = context.scan_local(read).await?;
    let position = page.last().filter(|_| page.len() == BLOBS_MAX as usize).map_or(0, |last| last.get());
    let verdicts = verify(context, page, Some(running.cluster)).await?;
    // Another cluster that is down must not delay the check. If it never returns, its own check examines these blobs.
    let is_awaited = |one: &Cluster| {
        verdicts.failures.contains_key(&one.number) && (one.number == running.cluster || !is_silent(context, one))
    };
    let Some(own) = clusters.iter().find(|one| one.number == running.cluster) else { return Ok(false) };
    if verdicts.unknown > 0 && clusters.iter().any(is_awaited) {
        return Ok(false);
    }
    commit_check(context, epoch, own, Some(running.round), position).await.map(|()| true)
}

async fn commit_check(
    context: &Context,
    epoch: Epoch,
    cluster: &Cluster,
    round: Option<u64>,
    position: u64,
) -> Result<(), RpcError> {
    let check = Some(log::LossCheck { cluster_id: cluster.id.bytes().to_vec().into(), round, position });
    context.propose_in(epoch, Command::RecordLosses(log::RecordLosses { findings: Vec::new(), check })).await.map(drop)
}

pub(crate) async fn watch(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    record_reported(&context, epoch).await?;
    let after = *context.losses.verified_up_to.lock();
    let page = context.read_local(move |tables| Ok(loss::page(tables, after, BLOBS_MAX)?)).await?;
    let (count, last) = (page.len(), page.last().copied().filter(|_| page.len() == BLOBS_MAX as usize));
    let has_cleared = verify(&context, page, None).await?.causes.len() < count;
    *context.losses.verified_up_to.lock() = last.unwrap_or_default();
    let status = status::read(&context).await?;
    *context.losses.status.lock() = Some(status);
    Ok(if has_cleared { Step::More } else { Step::Idle })
}

/// Records the damage that the clusters' latest reports show.
pub(super) async fn record_reported(context: &Context, epoch: Epoch) -> Result<(), RpcError> {
    for (id, report) in context.reports.all(context.policy()) {
        let Some(repair) = &report.status.repair else { continue };
        let reported = repair.damaged_versions.clone();
        let unlisted = UnlistedDamage {
            chunks: if reported.len() >= REPORTED_MAX { repair.unreadable_chunks } else { 0 },
            has_lost_state: !repair.reclaim_held_because.is_empty(),
        };
        verify_stored(context, reported, false).await?;
        if context.losses.checked_for.lock().get(&id).copied().unwrap_or_default() == unlisted {
            continue;
        }
        if unlisted != UnlistedDamage::default() {
            // Let a running check finish first, or growing damage would restart it for ever.
            let cluster = context.cluster(id).await?;
            let running = context.read_local(|tables| Ok(checks::running(tables)?)).await?;
            if running.iter().any(|check| check.cluster == cluster.number) {
                continue;
            }
            commit_check(context, epoch, &cluster, None, 0).await?;
        }
        context.losses.checked_for.lock().insert(id, unlisted);
    }
    Ok(())
}
