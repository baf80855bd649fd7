//! Frees the quota that idle upload sessions have reserved, and later aborts those sessions. Deletes sessions and
//! stored replies whose idempotency keys have expired (P8).

use std::sync::Arc;

use common::ids::{Epoch, UploadId};
use common::lifecycle::SessionEvent;
use common::time::ClusterTime;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use raft_server::transition::{after, before};
use server::background::Step;

use crate::context::Context;
use crate::core::dedupe;
use crate::model::clusters::cluster;
use crate::model::counter;
use crate::model::requests::{has_replies_before, keys_refused_before};
use crate::model::uploads::session;
use crate::uploads::read::prunable;

/// Maximum number of sessions or replies that one command ends or deletes.
const ROWS_PER_STEP: u32 = 500;
/// How many times per dedupe window an idle leader commits a new cutoff for idempotency keys.
const LAGS_PER_WINDOW: u32 = 16;

pub(crate) async fn expire(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    abort_idle(&context, epoch).await?;
    clean_up_retired(&context, epoch).await?;
    delete_expired(&context, epoch).await?;
    Ok(Step::Idle)
}

async fn abort_idle(context: &Context, epoch: Epoch) -> Result<(), RpcError> {
    let timings = &context.config.timings;
    let idle_millis = timings.session_idle_max.as_millis();
    // An active client renews its ticket before the ticket expires. The renewal also resets the session's idle time.
    let reserving_millis = timings.upload_ticket_lifetime.as_millis();
    let now = context.now().as_millis();
    let ago = |millis| ClusterTime::from_millis(now.saturating_sub(millis));
    let (idle, reserving) = (ago(idle_millis), ago(reserving_millis));
    let mut more = context
        .read_local(move |tables| {
            Ok(!session::idle(tables, idle, 1)?.is_empty()
                || !session::idle_reserving(tables, reserving, 1)?.is_empty())
        })
        .await?;
    while more {
        before(SessionEvent::Abort.transition());
        let command =
            log::ExpireSessions { idle_millis, limit: ROWS_PER_STEP, reserving_millis: Some(reserving_millis) };
        let Reply::Worked(worked) = context.propose_in(epoch, Command::ExpireSessions(command)).await? else {
            break;
        };
        after(SessionEvent::Abort.transition());
        if worked.count > 0 {
            tracing::info!(sessions = worked.count, "idle uploads aborted");
        }
        more = worked.more;
    }
    Ok(())
}

/// Drops the pending releases and upload outcomes of retired clusters.
async fn clean_up_retired(context: &Context, epoch: Epoch) -> Result<(), RpcError> {
    let any = context
        .read_local(move |tables| {
            for retired in cluster::all(tables)?.into_iter().filter(|cluster| cluster.retired) {
                if retired.releases_recorded < retired.releases_made
                    || !session::ended_unrecorded(tables, retired.number, 1)?.is_empty()
                {
                    return Ok(true);
                }
            }
            Ok(false)
        })
        .await?;
    let mut more = any;
    while more {
        let command = log::SettleRetired { limit: ROWS_PER_STEP };
        let reply = context.propose_in(epoch, Command::SettleRetired(command)).await?;
        more = matches!(reply, Reply::Worked(worked) if worked.more);
    }
    Ok(())
}

async fn delete_expired(context: &Context, epoch: Epoch) -> Result<(), RpcError> {
    let window = context.config.timings.dedupe_window.get();
    loop {
        let open = context.sessions.oldest_key(epoch);
        let wanted = dedupe::proposed_cutoff(context.now(), window, open);
        let (sessions, replies, raised, last) = context
            .scan_local(move |tables| {
                let sessions = prunable(tables, wanted, ROWS_PER_STEP)?;
                let replies = has_replies_before(tables, wanted)?;
                let raised = keys_refused_before(tables)?;
                Ok((sessions, replies, raised, counter::UPLOAD.get(tables)?))
            })
            .await?;
        // If there is nothing to delete, the cutoff for idempotency keys need not be raised at once. Old keys are then
        // accepted for longer, which is safe because their records still exist.
        let lags = wanted > raised + window / LAGS_PER_WINDOW;
        if sessions.is_empty() && !replies && !lags {
            return Ok(());
        }
        let command = log::Forget {
            keys_refused_before_millis: wanted.as_millis(),
            upload_ids: sessions.iter().map(|id: &UploadId| id.get()).collect(),
            closed_up_to: context.sessions.close(epoch, last).await,
            keys_limit: if replies { ROWS_PER_STEP } else { 0 },
        };
        let reply = context.propose_in(epoch, Command::Forget(command)).await?;
        if let Reply::Worked(worked) = reply
            && worked.count == 0
        {
            return Ok(());
        }
    }
}
