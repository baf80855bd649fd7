//! Releases expired trash items in bounded steps.

use std::sync::Arc;

use common::ids::Epoch;
use common::lifecycle::VersionEvent;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use raft_server::transition::{after, before};
use server::background::Step;

use crate::context::Context;
use crate::model::safeguard::{self, Target};
use crate::model::trash::expire_trash;

/// Maximum number of rows that one command changes. The limit is small, so that the command does not delay requests.
const ROWS_PER_STEP: u32 = 500;

pub(crate) async fn expire(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let now = context.now();
    let due = context
        .read_local(move |tables| {
            Ok(expire_trash::has_work(tables, now)? && safeguard::allows(tables, Target::Deleted)?)
        })
        .await?;
    let mut more = due;
    let (mut files, mut bytes) = (0_u64, 0_u64);
    while more {
        before(VersionEvent::Release.transition());
        let trash_keep_millis = Some(context.config.timings.trash_keep.as_millis());
        let command = log::ExpireTrash { limit: ROWS_PER_STEP, purge: None, trash_keep_millis };
        let Reply::Worked(worked) = context.propose_in(epoch, Command::ExpireTrash(command)).await? else {
            break;
        };
        after(VersionEvent::Release.transition());
        context.metrics.versions_released.inc_by(worked.count);
        context.pressure.lock().record_release(worked.bytes, context.clock.now());
        files = files.saturating_add(worked.count);
        bytes = bytes.saturating_add(worked.bytes);
        more = worked.more;
    }
    if files > 0 {
        tracing::info!(files, bytes, "versions released from the trash");
    }
    Ok(Step::Idle)
}
