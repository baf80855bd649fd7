//! Reads whole configurations, as a caller may see them.

use common::path::RemotePath;
use proto::buckets::v1 as wire;
use proto::rights::Rights;
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::{public, rules, user};
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::{restrictions, settings, tier_table, usage};
use crate::model::clusters::policy;
use crate::model::error::ApplyError;
use crate::model::snapshots::visible;

/// Up to `limit` buckets in which `caller` has a right, in order of name, beginning after the name `after`.
pub(crate) fn list(
    tables: &Connection,
    caller: Caller,
    after: &str,
    limit: u32,
) -> Result<Vec<wire::Bucket>, ApplyError> {
    let visible = rules::visible(tables, caller, &RemotePath::root(), Rights::ALL)?;
    let buckets = rules::buckets_in(tables, &visible)?.map_or_else(|| bucket::after(tables, after, limit), Ok)?;
    let page = buckets.iter().filter(|bucket| bucket.name.as_str() > after).take(limit as usize);
    page.map(|bucket| read(tables, caller, bucket)).collect()
}

/// `None` if the bucket does not exist, or if `caller` has no right in it (P9).
pub(crate) fn find(tables: &Connection, caller: Caller, name: &str) -> Result<Option<wire::Bucket>, ApplyError> {
    let found = if is_visible(tables, caller, name)? { bucket::by_name(tables, name)? } else { None };
    found.map(|bucket| read(tables, caller, &bucket)).transpose()
}

/// Whether `caller` has a right anywhere in the bucket `name`.
pub(crate) fn is_visible(tables: &Connection, caller: Caller, name: &str) -> rusqlite::Result<bool> {
    RemotePath::root().join(name).map_or(Ok(false), |path| rules::has_any_below(tables, caller, &path, Rights::ALL))
}

/// Includes the quotas and the usage only if `caller` controls the bucket (P9).
pub(crate) fn read(tables: &Connection, caller: Caller, bucket: &Bucket) -> Result<wire::Bucket, ApplyError> {
    let owner = user::by_id(tables, bucket.owner)?.ok_or_else(|| Refusal::no_bucket(&bucket.name))?;
    let details = bucket::details(tables, bucket.id)?.unwrap_or_default();
    let breakdown = caller.controls(owner.id).then(|| usage::of_bucket(tables, bucket)).transpose()?;
    let usage = breakdown.map(|it| wire::Usage {
        used_bytes: details.used_bytes,
        owner_used_bytes: owner.used_bytes,
        owner_quota_bytes: owner.quota_bytes,
        breakdown: Some(wire::UsageBreakdown {
            file_bytes: it.files,
            history_bytes: it.history,
            trash_bytes: it.trash,
            part_bytes: it.parts,
            snapshot_bytes: it.snapshots,
        }),
    });
    let restrictions = restrictions::of(tables, bucket.id)?;
    let policy = policy::of(tables, bucket.id)?;
    let tier = tier_table::named_policy(tables, bucket.id)?;
    let settings = settings::of_bucket(tables, bucket.id)?;
    let limits = settings.history_limits.unwrap_or_default();
    let config = wire::BucketConfig {
        public: Some(settings.public_access_block != Some(public::FULL_BLOCK)),
        snapshots: Some(settings.snapshots.unwrap_or_default()),
        erasure: Some(settings.erasure.and_then(|policy| policy.code).unwrap_or_default()),
        erasure_after_millis: settings.erasure.map(|policy| policy.after_millis),
        accept_lower_tolerance: Some(settings.accept_lower_tolerance),
        changes: Some(settings.records_changes),
        owner: Some(owner.name),
        quota_bytes: usage.map(|_| details.quota_bytes.into()),
        audit_reads: Some(details.audit_reads),
        max_file_bytes: Some(restrictions.max_file_bytes.into()),
        allowed_extensions: Some(wire::Extensions { extensions: restrictions.allowed_extensions }),
        copies: Some(bucket.copies),
        clusters: Some(policy.clusters),
        cluster_sync: Some(policy.sync),
        tier_moves: tier.as_ref().map(|tier| tier.moves),
        tier_after_millis: tier.as_ref().filter(|tier| tier.moves).map(|tier| tier.after_millis),
        tier: Some(tier.map(|tier| tier.tier).unwrap_or_default()),
        versioning: Some(settings.versioning),
        keep_versions: Some(limits.versions_max.map(u64::from).into()),
        keep_versions_millis: Some(limits.age_millis_max.into()),
        object_lock: Some(settings.object_lock.is_some()),
        trash_millis: settings.trash_millis,
        trash_strict: Some(!settings.purges_trash),
        links: Some(!settings.forbids_links),
        link_millis_max: Some(settings.link_millis_max.into()),
    };
    let snapshot_count = visible::visible(tables, caller, bucket)?.len() as u32;
    Ok(wire::Bucket { name: bucket.name.clone(), config: Some(config), usage, snapshot_count })
}
