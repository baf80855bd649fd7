//! The space that writes to a directory may use.
//!
//! Invariant (P9): only a bucket's owner and administrators learn its usage. An access key of the owner does if it may
//! list everything that the figure counts.

use proto::mounts::v1::Space;
use proto::rights::Rights;
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::core::quota::{Quota, Scope};
use crate::model::access::{rules, user};
use crate::model::buckets::{bucket, usage};
use crate::model::error::ApplyError;
use crate::model::mounts::place::Directory;

/// The size that is shown to a caller who sees neither a quota nor the capacity.
const NOMINAL_BYTES: u64 = 1 << 50;

/// Also returns the replication factor, if no quota applies and the caller may see the capacity of the clusters.
pub(crate) fn of_directory(
    tables: &Connection,
    caller: Caller,
    number: u64,
    entries_max: u64,
) -> Result<(Space, Option<u32>), ApplyError> {
    let path = Directory::find(tables, caller, number)?.path;
    let bucket = bucket::resolve(tables, &path)?;
    let owner = bucket.as_ref().map_or(caller.id, |bucket| bucket.owner);
    let (scope, rights) = rules::key_scope(tables, caller)?;
    let is_owner = caller.controls(owner) || (caller.id == owner && rights.contains(Rights::LIST));
    let (mut quota, mut used, mut entries) = (Quota::new(None, 0, 0), 0, 0);
    if let Some(owner) = user::by_id(tables, owner)?.filter(|_| is_owner && scope.is_root()) {
        (used, entries) = (owner.used_bytes, owner.entries);
        if owner.quota_bytes.is_some() {
            quota = owner.quota(0).with_usage(Scope::Owner, usage::of_owner(tables, owner.id)?);
        }
    }
    if let Some(bucket) = bucket.as_ref().filter(|_| is_owner && scope.components().count() <= 1) {
        let details = bucket::details(tables, bucket.id)?.unwrap_or_default();
        let of_bucket = Quota::new(details.quota_bytes, details.used_bytes, 0);
        quota = quota.tighter(of_bucket.with_usage(Scope::Bucket, usage::of_bucket(tables, bucket)?));
        (used, entries) = (details.used_bytes, entries.max(details.entries));
    }
    let space = Space {
        total_bytes: quota.limit().unwrap_or(NOMINAL_BYTES),
        free_bytes: quota.room().unwrap_or(NOMINAL_BYTES.saturating_sub(used)),
        total_entries: entries_max,
        free_entries: entries_max.saturating_sub(entries),
    };
    let sees_capacity = !quota.is_limited() && caller.admin && caller.key.is_none();
    Ok((space, sees_capacity.then(|| bucket.map_or(proto::COPIES_DEFAULT, |bucket| bucket.copies))))
}
