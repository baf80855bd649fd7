//! The order in which a bucket's trash is purged.
//!
//! A *spare* item is a file that no snapshot has, so its purge frees space. The leftovers of programs are listed as
//! spare, and go before everything that a person has deleted. While a bucket has snapshots, its other files are listed
//! too as they enter the trash, and only listed items are purged.

use common::ids::{BucketId, VersionId};
use rusqlite::Connection;
use service::row::{self, sql};

use crate::model::added::AddedAt;
use crate::model::levels;
use crate::model::snapshots::{saved, snapshot};
use crate::model::trash::trash_item::{self, Item};
use crate::model::versions::{edited, version};

const TABLES: AddedAt = AddedAt(levels::SPACE_RULES);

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

/// The item of `bucket` that is purged next, apart from expired ones.
pub(crate) fn next_to_purge(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Option<Item>> {
    let has_snapshots = TABLES.exist(tables)? && snapshot::exists_in(tables, bucket)?;
    let query = "SELECT trash_id FROM spare_trash WHERE bucket_id = ?1 AND turn <= ?2 ORDER BY turn, trash_id LIMIT 1";
    match TABLES.first(tables, query, (sql(bucket), has_snapshots))? {
        Some(id) => trash_item::by_id(tables, id),
        None if has_snapshots => Ok(None),
        None => trash_item::oldest_after(tables, bucket, 0),
    }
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
