//! Writes scheduled backups, copies them to a tier, and deletes the oldest ones after each success.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::error::{Kind, chain};
use common::ids::Epoch;
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1::recovery::Step::{ForgetBackup, RecordBackup};
use raft_server::backup::stored::{self, Author};
use raft_server::backup::writer::{WriteError, Writer};
use s3_client::bucket::Buckets;
use server::background::Step;

use crate::context::Context;
use crate::enrollment;
use crate::model::backups::backup;
use crate::model::buckets::{tier_ownership, tier_table};
use crate::model::counter::TIER_ADDED;
use crate::stores::stranded;
use crate::tiers::claim;

/// The longest wait after a failure. Each attempt may copy gigabytes.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(600);
const URGENT_RETRY_PAUSE: Duration = Duration::from_secs(15);
const TIER_TIMEOUT: Duration = Duration::from_secs(30);

/// Refreshes the backup metrics. This runs in a separate loop, so that the metrics report a hung backup as overdue.
pub(crate) async fn refresh_metrics(context: Arc<Context>, _: Epoch) -> Result<Step, RpcError> {
    let status = context.backup_status().await?;
    *context.backups.last_status.lock() = Some(status);
    let divergences = context.divergences().await?;
    *context.backups.divergences.lock() = divergences.len();
    let mut stores = BTreeMap::from_iter(context.kv_stores().await?.into_iter().map(|store| (store.name, false)));
    stores.extend(stranded::all(&context).await?.iter().map(|store| (stranded::name_of(store), true)));
    *context.backups.stranded_stores.lock() = stores;
    Ok(Step::Idle)
}

pub(crate) async fn write_if_due(context: Arc<Context>, _: Epoch) -> Result<Step, RpcError> {
    let schedule = &context.config.backup;
    if !schedule.is_scheduled() {
        return Ok(Step::Done);
    }
    let (latest, tier_added) =
        context.read_local(|tables| Ok((backup::LATEST_SCHEDULED.get(tables)?, TIER_ADDED.get(tables)?))).await?;
    // A new tier makes a backup due. Earlier backups do not contain the tier's key, so they cannot restore the files
    // that are moved there.
    let age = Duration::from_millis(context.now().as_millis().saturating_sub(latest));
    // An installation of `dbfs server` gets its first backup once it is founded.
    let is_first = latest == 0 && context.read_local(|tables| Ok(enrollment::tables::has_machines(tables)?)).await?;
    let is_due =
        is_first || tier_added > latest || age >= schedule.interval.get() || context.is_due_for_key(age).await?;
    // While a rebuild is unconfirmed, do not write or delete backups: the operator may want to restore another backup.
    if is_due
        && context.backup_status().await?.unconfirmed.is_empty()
        && let Err(error) = write(&context).await
    {
        context.metrics.backup_failures.inc();
        tracing::error!(%error, "the scheduled backup failed");
        // A key changes during a rolling restart, which can interrupt a backup. Such a failure passes quickly.
        let is_urgent = error.code != ErrorCode::LocalFile && context.key_without_backup().await?.is_some();
        let pause = if is_urgent { URGENT_RETRY_PAUSE } else { RETRY_PAUSE_MAX };
        context.clock.sleep(schedule.interval.get().min(pause)).await;
    }
    Ok(Step::Idle)
}

fn local(error: stored::Error) -> RpcError {
    RpcError::new(Kind::Fatal, ErrorCode::LocalFile, chain(&error))
}

/// `None` while the original of these supernodes may still write to the directory.
async fn open_writer(context: &Context) -> Result<Option<Writer>, RpcError> {
    let schedule = &context.config.backup;
    let may_be_trial = context.read_local(|tables| Ok(consensus::is_rebuilt_elsewhere(tables)?)).await?;
    let keys = context.group.master_keys().cloned();
    let writer =
        Writer::open(&schedule.directory, keys, context.clock.clone(), context.random.clone()).await.map_err(local)?;
    let writer = writer.beside(&context.config.data_dir, context.config.limits.disk_reserve_bytes);
    let author = Author { timeline: context.group.timeline().get(), interval_millis: schedule.interval.as_millis() };
    if !may_be_trial {
        return Ok(Some(writer.scheduled_by(author)));
    }
    let installation = context.group.status().cluster_id;
    writer.scheduled_by_copy(author, installation).await.map_err(local)
}

async fn write(context: &Context) -> Result<(), RpcError> {
    let schedule = &context.config.backup;
    let host = &context.config.host;
    let clusters = context.active_clusters().await?.into_iter().map(|cluster| cluster.name).collect();
    let stores = context.kv_stores().await?.into_iter().map(|store| (store.name, store.shards)).collect();
    let Some(writer) = Box::pin(open_writer(context)).await? else {
        let directory = schedule.directory.display().to_string();
        tracing::warn!(directory, "the scheduled backup waits, because the original may still write to its directory");
        context.clock.sleep(schedule.interval.get().min(RETRY_PAUSE_MAX)).await;
        return Ok(());
    };
    let written = writer.write(clusters, stores, true, |request| context.read_snapshot(request)).await;
    for displaced in writer.take_displaced() {
        context.commit_recovery(None, ForgetBackup(displaced.record(host))).await?;
    }
    // Other failures pass by themselves, and show once the backup is overdue.
    *context.backups.problem.lock() = match &written {
        Err(WriteError::Store(error)) => chain(error),
        Ok(_) | Err(WriteError::Fetch(_)) => String::new(),
    };
    let backup = match written {
        Ok(backup) => backup,
        Err(WriteError::Fetch(error)) => return Err(error),
        Err(WriteError::Store(error)) => return Err(local(error)),
    };
    tracing::info!(path = %backup.path.display(), "wrote a backup");
    for missing in &backup.manifest.missing_stores {
        context.metrics.backup_missing_stores.inc();
        tracing::error!(store = missing.name, reason = missing.reason, "the scheduled backup lacks a key-value store");
    }
    context.commit_recovery(None, RecordBackup(backup.record(host))).await?;
    if !schedule.tier.is_empty() {
        let problem = Box::pin(copy_to_tier(context, &backup)).await.err();
        let problem = problem.map(|error| format!("the last backup was not copied: {}; {}", error.message, error.hint));
        let problem = problem.map(|text| text.trim_end_matches("; ").to_owned());
        if let Some(problem) = &problem {
            context.metrics.backup_failures.inc();
            tracing::error!(tier = schedule.tier, "{problem}");
        }
        *context.backups.tier_problem.lock() = problem;
    }
    for deleted in writer.prune(backup, schedule.keep as usize).await.map_err(local)? {
        context.commit_recovery(None, ForgetBackup(deleted.record(host))).await?;
    }
    Ok(())
}

async fn copy_to_tier(context: &Context, backup: &stored::Backup) -> Result<(), RpcError> {
    let name = context.config.backup.tier.clone();
    let keep = context.config.backup.keep as usize;
    let found = context.read_local(move |tables| Ok(tier_table::by_name(tables, &name)?)).await?;
    let found =
        found.ok_or_else(|| RpcError::new(Kind::NotFound, ErrorCode::TierNotFound, "the tier does not exist"))?;
    let bucket = Buckets::open(&found.location.0, &context.clock, TIER_TIMEOUT)?.primary;
    let id = found.id;
    let group = context.backup_group();
    let rebuilt = context.read_local(move |tables| Ok(tier_ownership::rebuilt_groups(tables, id)?)).await?;
    if rebuilt.iter().any(|(group, _)| *group == tier_ownership::SUPERNODES) {
        tracing::warn!(tier = found.name, "the backup is not copied, because the tier is read-only");
        return Ok(());
    }
    claim::require(context, &bucket).await?;
    s3_client::backups::store(&bucket, &group, &backup.path).await?;
    // Delete older backups only if this backup includes every key-value store. Otherwise an older backup may hold the
    // only copy of a missing store. The local backup directory has the same safeguard.
    if backup.manifest.missing_stores.is_empty() {
        // The copy may have taken long.
        claim::require(context, &bucket).await?;
        let warnings = Box::pin(s3_client::backups::prune(&bucket, &group, keep)).await?;
        *context.backups.tier_warnings.lock() = warnings;
    }
    Ok(())
}
