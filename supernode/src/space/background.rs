//! Purges the trash that writes have claimed, and thins the intermediate states in the history.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::ids::Epoch;
use common::time::ClusterTime;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use rusqlite::Connection;
use server::background::Step;

use super::claims::{Origin, Reported};
use super::debts::Debts;
use crate::context::Context;
use crate::core::pressure::Writers;
use crate::model::buckets::{bucket, settings, usage};
use crate::model::names::history;
use crate::model::versions::edited::{self, Edited};

/// Maximum number of rows that one command changes.
const ROWS_PER_STEP: u32 = 500;
/// Maximum number of versions that one command thins.
const VERSIONS_PER_STEP: u32 = 100;

pub(crate) async fn purge(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let uploads = Vec::from_iter(context.upload_reports.take().into_iter().map(|(upload, report)| {
        let session = context.sessions.find(epoch, upload);
        let origin = session.map(|it| Origin { opener: it.opener(), path: it.path().to_owned(), ended: None });
        Reported { upload, report, origin }
    }));
    if !uploads.is_empty() {
        let leader = Arc::clone(&context);
        context.scan_local(move |tables| Ok(Debts::of(&leader, tables).record_uploads(uploads)?)).await?;
    }
    let debts = context.pressure.lock().take_debts(context.clock.now());
    for (writers, debt) in debts {
        let freed = purge_for(&context, epoch, writers.clone(), debt).await?;
        context.pressure.lock().record_purge(&writers, debt, freed, context.clock.now());
        if freed > 0 {
            context.metrics.purged_bytes.inc_by(freed);
            context.trash_due.notify_one();
            tracing::info!(bucket = %writers.bucket, bytes = freed, "purged trash, because the disks are filling up");
        }
    }
    Ok(Step::Idle)
}

/// Returns the freed bytes.
async fn purge_for(context: &Context, epoch: Epoch, writers: Writers, debt: u64) -> Result<u64, RpcError> {
    let Writers { bucket: id, scope: Some(scope) } = writers else { return Ok(0) };
    let has_trash = move |tables: &Connection| {
        let Some(bucket) = bucket::by_id(tables, id)? else { return Ok(false) };
        Ok(usage::of_bucket(tables, &bucket)?.purgeable > 0)
    };
    if !context.read_local(has_trash).await? {
        return Ok(0);
    }
    let mut freed = 0_u64;
    while freed < debt {
        let wall_millis = context.clock.wall().as_millis();
        let purge = log::PurgeForDisks { bucket_id: id.get(), bytes: debt - freed, wall_millis, scope: scope.clone() };
        let command =
            Command::ExpireTrash(log::ExpireTrash { limit: ROWS_PER_STEP, purge: Some(purge), ..Default::default() });
        let Reply::Worked(worked) = context.propose_in(epoch, command).await? else { break };
        context.metrics.versions_released.inc_by(worked.count);
        freed = freed.saturating_add(worked.bytes);
        if !worked.more {
            break;
        }
    }
    Ok(freed)
}

/// The intermediate states in the trash need no loop, because their items expire when they are due.
pub(crate) async fn thin(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let now = context.now();
    let mut after = None;
    loop {
        let (commands, last) =
            context.read_local(move |tables| Ok(plan_thinning(tables, now, after.as_ref())?)).await?;
        for command in commands {
            let wall_millis = context.clock.wall().as_millis();
            let trash_keep_millis = context.config.timings.trash_keep.as_millis();
            let command = Command::ExpireObjects(log::ExpireObjects { wall_millis, trash_keep_millis, ..command });
            if let Reply::Worked(worked) = context.propose_in(epoch, command).await? {
                context.metrics.versions_expired.inc_by(worked.count);
            }
        }
        after = last;
        if after.is_none() {
            return Ok(Step::Idle);
        }
    }
}

/// Returns the commands for one page of due intermediate states, and the last row of that page.
pub(crate) fn plan_thinning(
    tables: &Connection,
    now: ClusterTime,
    after: Option<&Edited>,
) -> rusqlite::Result<(Vec<log::ExpireObjects>, Option<Edited>)> {
    let mut page = edited::due(tables, now, after, VERSIONS_PER_STEP)?;
    let mut by_bucket: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for state in &page {
        if let Some(record) = history::by_version(tables, state.version)? {
            let expired = log::ExpiredVersion { key: record.key, version: record.version.get(), latest: false };
            by_bucket.entry(state.bucket).or_default().push(expired);
        }
    }
    let mut commands = Vec::new();
    for (bucket, versions) in by_bucket {
        let revision = settings::configuration(tables, bucket)?.revision;
        commands.push(log::ExpireObjects { bucket_id: bucket.get(), revision, versions, ..Default::default() });
    }
    Ok((commands, page.pop()))
}
