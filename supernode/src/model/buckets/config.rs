//! Reads whole configurations, as a caller may see them.

use common::path::RemotePath;
use proto::buckets::v1 as wire;
use proto::rights::Rights;
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::{rules, user};
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::{catalog, owner, usage};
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

/// Includes the quotas and the usage only if `caller` may see them (P9).
pub(crate) fn read(tables: &Connection, caller: Caller, bucket: &Bucket) -> Result<wire::Bucket, ApplyError> {
    let shows_usage = owner::shows_usage_to(tables, bucket.owner, caller)?;
    let owner = user::by_id(tables, bucket.owner)?.ok_or_else(|| Refusal::no_bucket(&bucket.name))?;
    let details = bucket::details(tables, bucket.id)?.unwrap_or_default();
    let breakdown = shows_usage.then(|| usage::of_bucket(tables, bucket)).transpose()?;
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
    let mut config = catalog::report(tables, bucket, owner.name, details)?;
    config.quota_bytes = config.quota_bytes.filter(|_| usage.is_some());
    let snapshot_count = visible::visible(tables, caller, bucket)?.len() as u32;
    Ok(wire::Bucket { name: bucket.name.clone(), config: Some(config), usage, snapshot_count, room: None })
}
