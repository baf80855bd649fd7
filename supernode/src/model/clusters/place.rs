//! The places of buckets.

use common::ids::BucketId;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::place::Place;
use crate::model::levels;
use crate::model::upgrade::added::AddedAt;

const TABLES: AddedAt = AddedAt(levels::SITES);

pub(crate) fn of(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Place> {
    TABLES.all(tables, "SELECT name FROM bucket_places WHERE bucket_id = ?1", [sql(bucket)]).map(Place::new)
}

pub(crate) fn set(tables: &Connection, bucket: BucketId, place: &Place) -> rusqlite::Result<()> {
    TABLES.execute(tables, "DELETE FROM bucket_places WHERE bucket_id = ?1", [sql(bucket)])?;
    let statement = "INSERT INTO bucket_places (bucket_id, name) VALUES (?1, ?2)";
    place.names().iter().try_for_each(|name| row::execute(tables, statement, (sql(bucket), name)))
}

/// Records that only a new scan of all versions can tell which versions of `bucket` are outside its place.
pub(crate) fn mark_unscanned(tables: &Connection, bucket: BucketId) -> rusqlite::Result<()> {
    TABLES.execute(tables, "INSERT OR IGNORE INTO unscanned_places (bucket_id) VALUES (?1)", [sql(bucket)])
}

pub(super) fn mark_all_scanned(tables: &Connection) -> rusqlite::Result<()> {
    TABLES.execute(tables, "DELETE FROM unscanned_places WHERE bucket_id > 0", [])
}

pub(super) fn is_unscanned(tables: &Connection, bucket: BucketId) -> rusqlite::Result<bool> {
    TABLES.one(tables, "SELECT EXISTS (SELECT 1 FROM unscanned_places WHERE bucket_id = ?1)", [sql(bucket)])
}
