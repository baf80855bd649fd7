//! Splits the usage of buckets into files, earlier versions, parts, snapshots and trash. Needs level `TRASH_RULES`.
//!
//! Invariant: every byte that counts against a quota is in exactly one of the five. The trash is therefore computed as
//! the remainder, and includes expired items that are not yet released.

use common::ids::{BucketId, UserId};
use proto::objects::v1::BucketSettings;
use rusqlite::Connection;
use service::row::{self, sql};

use crate::core::quota::Usage;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::settings;
use crate::model::names::subtree_totals;
use crate::model::safeguard::{self, Target};
use crate::model::snapshots::{held, snapshot};
use crate::model::trash::trash_item;

pub(crate) fn of_bucket(tables: &Connection, bucket: &Bucket) -> rusqlite::Result<Usage> {
    let query = "SELECT history_bytes, part_bytes FROM bucket_usage WHERE bucket_id = ?1";
    let (history, parts): (u64, u64) = row::one(tables, query, [sql(bucket.id)])?;
    let files = subtree_totals::of(tables, bucket.directory)?.bytes;
    let used = bucket::details(tables, bucket.id)?.unwrap_or_default().used_bytes;
    let snapshots = held::bytes(tables, bucket.id)?;
    let trash = [files, history, parts, snapshots].into_iter().fold(used, u64::saturating_sub);
    let is_purgeable = trash > 0 && may_purge(tables, bucket.id, &settings::of_bucket(tables, bucket.id)?)?;
    Ok(Usage { files, history, parts, snapshots, trash, purgeable: if is_purgeable { trash } else { 0 } })
}

pub(crate) fn of_owner(tables: &Connection, owner: UserId) -> rusqlite::Result<Usage> {
    let buckets = bucket::of_owner(tables, owner)?;
    buckets.iter().try_fold(Usage::default(), |sum, bucket| Ok(sum.plus(of_bucket(tables, bucket)?)))
}

/// Whether a write may purge the trash of a bucket with `settings`. If the trash is off, it holds only expired items.
/// A purge begins with the oldest item, which may be held (P6). With snapshots, a purge may free no space.
/// Works at every feature level.
pub(crate) fn may_purge(tables: &Connection, bucket: BucketId, settings: &BucketSettings) -> rusqlite::Result<bool> {
    Ok((settings.purges_trash || settings.trash_millis == Some(0))
        && safeguard::allows(tables, Target::Deleted)?
        && !snapshot::exists_in(tables, bucket)?
        && trash_item::oldest_after(tables, bucket, 0)?
            .map_or(Ok(true), |item| safeguard::allows(tables, Target::TrashItem(&item)))?)
}
