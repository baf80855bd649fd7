//! The log commands that `ConfigureBucket` has superseded. Each carries one group of a bucket's settings.
//!
//! Only old logs have `UpdateBucket` and `SetClusterPolicy`. The others are also proposed, by `buckets/api/compat.rs`
//! and `tiers/api.rs`.

use proto::buckets::v1::{BucketConfig, Extensions};
use proto::names_log::v1 as log;
use proto::tier::v1::SetPolicy;
use rusqlite::Connection;

use crate::core::permission::{Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket;
use crate::model::buckets::update::{self, Update};
use crate::model::buckets::validate::validate;
use crate::model::error::ApplyError;
use crate::model::fields::caller;

pub(crate) fn create(
    at: ApplyContext<'_>,
    caller: Caller,
    command: &log::CreateBucket,
    wall_millis: u64,
) -> Result<(), ApplyError> {
    let update = validate(at, caller, &command.name, &mut of_create(command), true)?;
    Ok(update.create(at, wall_millis)?)
}

pub(crate) fn update(at: ApplyContext<'_>, caller: Caller, command: &log::UpdateBucket) -> Result<(), ApplyError> {
    Ok(validate(at, caller, &command.name, &mut of_update(command), false)?.write(at)?)
}

pub(crate) fn set_copies(at: ApplyContext<'_>, command: &log::SetBucket) -> Result<log::Done, ApplyError> {
    check(caller(at, command.caller)?, Action::Administer("change buckets"))?;
    // This command reports a bad number before a missing bucket.
    update::check_copies(command.copies)?;
    let mut update = begin(at.tables, &command.name)?;
    update.set_copies(at.tables, command.copies)?;
    update.write(at)?;
    Ok(log::Done {})
}

/// The caller must be an administrator.
pub(crate) fn validate_cluster_policy(tables: &Connection, it: &log::SetClusterPolicy) -> Result<Update, ApplyError> {
    let mut update = begin(tables, &it.bucket)?;
    update.set_clusters(tables, &of_cluster_policy(it)).map(|()| update)
}

/// The caller must be an administrator.
pub(crate) fn validate_tier_policy(tables: &Connection, it: &SetPolicy) -> Result<Update, ApplyError> {
    let mut update = begin(tables, &it.bucket)?;
    update.set_tier(tables, &of_tier_policy(it)).map(|()| update)
}

fn begin(tables: &Connection, name: &str) -> Result<Update, ApplyError> {
    Ok(Update::of(bucket::by_name(tables, name)?.ok_or_else(|| Refusal::no_bucket(name))?))
}

pub(crate) fn of_create(command: &log::CreateBucket) -> BucketConfig {
    let quota_bytes = Some(command.quota_bytes.into());
    BucketConfig { owner: Some(command.owner.clone()), quota_bytes, ..BucketConfig::default() }
}

pub(crate) fn of_update(command: &log::UpdateBucket) -> BucketConfig {
    BucketConfig {
        owner: command.owner.clone(),
        quota_bytes: command.sets_quota.then(|| command.quota_bytes.into()),
        audit_reads: command.audit_reads,
        max_file_bytes: command.max_file_size.map(|limit| limit.bytes.into()),
        allowed_extensions: command.allowed_extensions.clone().map(|list| Extensions { extensions: list.extensions }),
        ..BucketConfig::default()
    }
}

pub(crate) fn of_copies(command: &log::SetBucket) -> BucketConfig {
    BucketConfig { copies: Some(command.copies), ..BucketConfig::default() }
}

pub(crate) fn of_cluster_policy(command: &log::SetClusterPolicy) -> BucketConfig {
    BucketConfig { clusters: command.clusters, cluster_sync: command.sync, ..BucketConfig::default() }
}

pub(crate) fn of_tier_policy(command: &SetPolicy) -> BucketConfig {
    BucketConfig {
        tier: command.tier.clone(),
        tier_moves: command.moves,
        tier_after_millis: command.after_millis,
        ..BucketConfig::default()
    }
}
