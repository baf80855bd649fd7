//! Splits the usage of buckets into files, earlier versions, parts, snapshots and trash. Needs level `TRASH_RULES`.
//!
//! Invariant: every byte that counts against a quota is in exactly one of the five. The trash is therefore computed as
//! the remainder, and includes expired items that are not yet released.

use common::ids::{BucketId, UserId};
use consensus::level_of_tables;
use proto::names::v1::BucketTrash;
use proto::objects::v1::BucketSettings;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::quota::Usage;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::settings;
use crate::model::names::subtree_totals;
use crate::model::safeguard::{self, Target};
use crate::model::snapshots::{held, snapshot};
use crate::model::trash::spare;
use crate::model::upgrade::old_levels;

/// How many buckets [`largest_trash`] names.
const LARGEST_TRASH_BUCKETS: u32 = 5;

pub(crate) fn of_bucket(tables: &Connection, bucket: &Bucket) -> rusqlite::Result<Usage> {
    let query = "SELECT history_bytes, part_bytes FROM bucket_usage WHERE bucket_id = ?1";
    let (history, parts): (u64, u64) = row::one(tables, query, [sql(bucket.id)])?;
    let files = subtree_totals::of(tables, bucket.directory)?.bytes;
    let used = bucket::details(tables, bucket.id)?.unwrap_or_default().used_bytes;
    let snapshots = held::bytes(tables, bucket.id)?;
    let trash = [files, history, parts, snapshots].into_iter().fold(used, u64::saturating_sub);
    let purgeable = match trash > 0 && may_purge_some(tables, bucket.id, &settings::of_bucket(tables, bucket.id)?)? {
        true if snapshot::exists_in(tables, bucket.id)? => spare::bytes(tables, bucket.id)?.min(trash),
        true => trash,
        false => 0,
    };
    Ok(Usage { files, history, parts, snapshots, trash, purgeable })
}

/// The usage of the owner of `bucket`, as it limits a write to that bucket. A write purges only its own bucket, so that
/// nobody can empty the trash of another.
pub(crate) fn of_owner_for(tables: &Connection, bucket: &Bucket) -> rusqlite::Result<Usage> {
    let all = of_owner(tables, bucket.owner)?;
    if all.purgeable == 0 || level_of_tables(tables)? < old_levels::SPACE_RULES {
        return Ok(all);
    }
    Ok(Usage { purgeable: of_bucket(tables, bucket)?.purgeable, ..all })
}

/// The usage of all buckets, or of those of `owner`. Leaves `purgeable` at 0.
pub(crate) fn total(tables: &Connection, owner: Option<UserId>) -> rusqlite::Result<Usage> {
    if let Some(owner) = owner {
        return Ok(Usage { purgeable: 0, ..of_owner(tables, owner)? });
    }
    let sum = |query: &str| row::one::<u64>(tables, query, []);
    let files = sum("SELECT coalesce(sum(bytes_below), 0) FROM buckets CROSS JOIN directories USING (directory_id)")?;
    let history = sum("SELECT coalesce(sum(history_bytes), 0) FROM bucket_usage")?;
    let parts = sum("SELECT coalesce(sum(part_bytes), 0) FROM bucket_usage")?;
    let snapshots = sum("SELECT coalesce(sum(snapshot_bytes), 0) FROM bucket_usage")?;
    let used = sum("SELECT coalesce(sum(used_bytes), 0) FROM users")?;
    let trash = [files, history, parts, snapshots].into_iter().fold(used, u64::saturating_sub);
    Ok(Usage { files, history, parts, snapshots, trash, purgeable: 0 })
}

/// The buckets with the most trash, largest first. Like [`total`], it reads only each bucket's totals, and no item.
pub(crate) fn largest_trash(tables: &Connection) -> rusqlite::Result<Vec<BucketTrash>> {
    let query = "SELECT b.name, u.name,
            x.used_bytes - bytes_below - history_bytes - part_bytes - snapshot_bytes AS trash_bytes
        FROM buckets b CROSS JOIN bucket_details x USING (bucket_id) CROSS JOIN bucket_usage USING (bucket_id)
        CROSS JOIN directories USING (directory_id) CROSS JOIN users u ON u.user_id = b.owner
        WHERE trash_bytes > 0 ORDER BY trash_bytes DESC, b.name LIMIT ?1";
    let rows: Vec<(String, String, u64)> = row::all(tables, query, [LARGEST_TRASH_BUCKETS])?;
    Ok(rows.into_iter().map(|(bucket, owner, trash_bytes)| BucketTrash { bucket, owner, trash_bytes }).collect())
}

pub(crate) fn of_owner(tables: &Connection, owner: UserId) -> rusqlite::Result<Usage> {
    let buckets = bucket::of_owner(tables, owner)?;
    buckets.iter().try_fold(Usage::default(), |sum, bucket| Ok(sum.plus(of_bucket(tables, bucket)?)))
}

/// Whether a write may purge all of the trash of a bucket with `settings`. With snapshots, a purge may free no space.
/// Works at every feature level.
pub(crate) fn may_purge_all(
    tables: &Connection,
    bucket: BucketId,
    settings: &BucketSettings,
) -> rusqlite::Result<bool> {
    Ok(!snapshot::exists_in(tables, bucket)? && may_purge_some(tables, bucket, settings)?)
}

/// Whether a purge may begin. If the trash is off, it holds only expired items. The first item may be held (P6).
pub(crate) fn may_purge_some(
    tables: &Connection,
    bucket: BucketId,
    settings: &BucketSettings,
) -> rusqlite::Result<bool> {
    Ok((settings.purges_trash || settings.trash_millis == Some(0))
        && safeguard::allows(tables, Target::Deleted)?
        && spare::in_order(tables, bucket, "", 1)?
            .first()
            .map_or(Ok(true), |item| safeguard::allows(tables, Target::TrashItem(item)))?)
}
