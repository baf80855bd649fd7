//! The order in which a bucket's trash is purged.
//!
//! A *spare* item is a file that no snapshot has, so its purge frees space. The leftovers of programs are listed as
//! spare, and go before everything that a person has deleted. While a bucket has snapshots, its other files are listed
//! too as they enter the trash, and only listed items are purged.

use common::ids::{BucketId, VersionId};
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::model::snapshots::{saved, snapshot};
use crate::model::trash::trash_item::{self, Item};
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;
use crate::model::versions::{edited, version};

const TABLES: AddedAt = AddedAt(old_levels::SPACE_RULES);

/// Call this when the version `id` has entered the trash of `bucket`.
pub(in crate::model) fn offer(
    tables: &Connection,
    bucket: BucketId,
    id: VersionId,
    is_leftover: bool,
) -> rusqlite::Result<()> {
    let is_wanted = TABLES.exist(tables)? && (is_leftover || snapshot::exists_in(tables, bucket)?);
    if !is_wanted || saved::of_version(tables, id, 0)?.is_some() {
        return Ok(());
    }
    let row = version::referenced(tables, id)?;
    let statement = "INSERT INTO spare_trash (trash_id, bucket_id, turn, cost_bytes) VALUES (?1, ?2, ?3, ?4)";
    row::execute(tables, statement, (sql(row.trash_id), sql(bucket), !is_leftover, sql(edited::cost(tables, &row)?)))
}

/// Up to `limit` items of `bucket` from `path` and below, in the order of a purge. The empty path covers all items.
pub(crate) fn in_order(tables: &Connection, bucket: BucketId, path: &str, limit: u64) -> rusqlite::Result<Vec<Item>> {
    let has_snapshots = has_snapshots(tables, bucket)?;
    let prefix = if path.is_empty() { String::new() } else { format!("{path}/") };
    let query = "SELECT trash_id FROM spare_trash s CROSS JOIN trash USING (trash_id)
                 WHERE s.bucket_id = ?1 AND turn <= ?2 AND substr(path || '/', 1, length(?3)) = ?3
                 ORDER BY turn, s.trash_id LIMIT ?4";
    let listed: Vec<u64> = TABLES.all(tables, query, (sql(bucket), has_snapshots, &prefix, sql(limit)))?;
    let mut items = Vec::new();
    for id in &listed {
        items.extend(trash_item::by_id(tables, *id)?);
    }
    if !has_snapshots && (items.len() as u64) < limit {
        let query =
            "SELECT * FROM trash WHERE bucket_id = ?1 AND path != '' AND substr(path || '/', 1, length(?2)) = ?2
                     ORDER BY trash_id LIMIT ?3";
        let oldest: Vec<Item> = row::all(tables, query, (sql(bucket), &prefix, sql(limit)))?;
        // The listed items are sorted, because they all have the same turn.
        items.extend(oldest.into_iter().filter(|item| listed.binary_search(&item.id).is_err()));
        items.truncate(limit as usize);
    }
    Ok(items)
}

/// Whether no snapshot can have the content of `item`.
pub(super) fn frees_space(tables: &Connection, item: &Item) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM spare_trash WHERE trash_id = ?1)";
    Ok(!has_snapshots(tables, item.bucket)? || row::one(tables, query, [sql(item.id)])?)
}

fn has_snapshots(tables: &Connection, bucket: BucketId) -> rusqlite::Result<bool> {
    Ok(TABLES.exist(tables)? && snapshot::exists_in(tables, bucket)?)
}

pub(super) fn is_leftover(tables: &Connection, item: &Item) -> rusqlite::Result<bool> {
    TABLES.one(tables, "SELECT EXISTS (SELECT 1 FROM spare_trash WHERE trash_id = ?1 AND turn = 0)", [sql(item.id)])
}

/// The bytes of the listed items of `bucket`.
pub(crate) fn bytes(tables: &Connection, bucket: BucketId) -> rusqlite::Result<u64> {
    TABLES.one(tables, "SELECT spare_bytes FROM bucket_usage WHERE bucket_id = ?1", [sql(bucket)])
}

/// Counts the items that a purge of `bucket` would reach, up to `limit`. Returns 0 below level `SPACE_RULES`.
pub(super) fn count_purgeable(tables: &Connection, bucket: BucketId, limit: u64) -> rusqlite::Result<u64> {
    let query = match snapshot::exists_in(tables, bucket)? {
        true => "SELECT count(*) FROM (SELECT 1 FROM spare_trash WHERE bucket_id = ?1 LIMIT ?2)",
        false => "SELECT count(*) FROM (SELECT 1 FROM trash WHERE bucket_id = ?1 LIMIT ?2)",
    };
    TABLES.one(tables, query, (sql(bucket), sql(limit)))
}
