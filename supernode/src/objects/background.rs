//! Applies the history limits and lifecycle rules of all buckets, and aborts idle multipart uploads.
//!
//! A pass reads each bucket page by page, and proposes the removal of expired items. A new leader starts over.

use std::sync::Arc;

use common::ids::{BucketId, Epoch};
use common::time::ClusterTime;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use rusqlite::Connection;
use server::background::Step;

use super::core::expiry::Policy;
use super::read::expired::Scan;
use crate::context::Context;
use crate::model::buckets::settings;
use crate::model::safeguard::{self, Target};
use crate::model::versions::multipart;

pub(crate) async fn expire(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    abort_idle_uploads(&context, epoch).await?;
    let mut last = BucketId::new(0);
    while let Some(found) = context.read_local(move |tables| Ok(settings::next_after(tables, last)?)).await? {
        last = found.bucket;
        let policy = Policy::new(found.settings.0.history_limits, found.rules.0.lifecycle);
        let mut next = (!policy.is_empty()).then(|| Scan::new(found.bucket, policy));
        while let Some(scan) = next {
            let (now, wall_millis) = (context.now(), context.clock.wall().as_millis());
            let expired;
            (expired, next) = context.scan_local(move |tables| Ok(scan.step(tables, now, wall_millis)?)).await?;
            propose(&context, epoch, log::ExpireObjects { revision: found.revision, ..expired }).await?;
        }
    }
    Ok(Step::Idle)
}

async fn abort_idle_uploads(context: &Context, epoch: Epoch) -> Result<(), RpcError> {
    let keep_millis = context.config.timings.multipart_keep.as_millis();
    let since = ClusterTime::from_millis(context.now().as_millis().saturating_sub(keep_millis));
    let next = move |tables: &Connection| {
        let Some(upload) = multipart::longest_idle(tables, since)? else { return Ok(None) };
        if !safeguard::allows(tables, Target::Upload(upload.id))? {
            return Ok(None);
        }
        Ok(Some(log::ExpireObjects {
            bucket_id: upload.bucket.get(),
            revision: settings::configuration(tables, upload.bucket)?.revision,
            multipart_ids: vec![upload.id.get()],
            ..log::ExpireObjects::default()
        }))
    };
    while let Some(command) = context.read_local(next).await? {
        propose(context, epoch, command).await?;
    }
    Ok(())
}

async fn propose(context: &Context, epoch: Epoch, command: log::ExpireObjects) -> Result<(), RpcError> {
    if command.versions.is_empty() && command.multipart_ids.is_empty() {
        return Ok(());
    }
    let (wall_millis, trash_keep_millis) =
        (context.clock.wall().as_millis(), context.config.timings.trash_keep.as_millis());
    let command = Command::ExpireObjects(log::ExpireObjects { wall_millis, trash_keep_millis, ..command });
    if let Reply::Worked(worked) = context.propose_in(epoch, command).await? {
        context.metrics.versions_expired.inc_by(worked.count);
    }
    context.trash_due.notify_one();
    Ok(())
}
