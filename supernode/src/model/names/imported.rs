//! Finds the rows of the history by their imported ids, and holds the origins of delete markers. A current version
//! needs no row here, so moving a directory remains one small commit.
//!
//! A row outlives its version until the key's history is empty. A listing can thus continue after a deleted version,
//! although the ids of imported versions say nothing about their order.

use common::ids::{BucketId, VersionId};
use proto::objects::key_digest;
use proto::objects::v1::Origin;
use raft_server::row::{self, Encoded, FromRow, TableRow, sql};
use rusqlite::{Connection, Params};

use crate::model::{counter, schema};

raft_server::row! {
    pub(crate) struct Imported in imported_history {
        pub(crate) version: VersionId = version_id,
        pub(crate) bucket: BucketId = bucket_id,
        pub(crate) key: String,
        pub(crate) imported_id: String,
        pub(crate) sequence: u64,
        pub(crate) origin: Encoded<Origin>,
    }
}

impl Imported {
    pub(super) fn store(&self, tables: &Connection) -> rusqlite::Result<()> {
        if !has_table(tables)? {
            schema::create_imported_history(tables)?;
        }
        row::execute(tables, "DELETE FROM imported_history WHERE version_id = ?1", [sql(self.version)])?;
        self.insert(tables)
    }
}

fn has_table(tables: &Connection) -> rusqlite::Result<bool> {
    Ok(counter::IMPORTED_HISTORY.get(tables)? > 0)
}

fn first<R: FromRow>(tables: &Connection, query: &str, parameters: impl Params) -> rusqlite::Result<Option<R>> {
    if has_table(tables)? { row::first(tables, query, parameters) } else { Ok(None) }
}

/// The version may have left the history.
pub(crate) fn by_version(tables: &Connection, id: VersionId) -> rusqlite::Result<Option<Imported>> {
    first(tables, "SELECT * FROM imported_history WHERE version_id = ?1", [sql(id)])
}

/// The newest version with the imported `id` that is or was in the history of `key`.
pub(crate) fn last_known(
    tables: &Connection,
    bucket: BucketId,
    key: &str,
    id: &str,
) -> rusqlite::Result<Option<VersionId>> {
    let query = "SELECT version_id FROM imported_history WHERE bucket_id = ?1 AND key = ?2 AND imported_id = ?3
                 ORDER BY sequence DESC LIMIT 1";
    first(tables, query, (sql(bucket), key, id))
}

/// The oldest row in the history of `key` that has the imported `id`.
pub(super) fn find(tables: &Connection, bucket: BucketId, key: &str, id: &str) -> rusqlite::Result<Option<VersionId>> {
    let query = "SELECT i.version_id FROM imported_history i CROSS JOIN history h ON h.version_id = i.version_id
                 WHERE i.bucket_id = ?1 AND i.key = ?2 AND i.imported_id = ?3 ORDER BY i.sequence LIMIT 1";
    first(tables, query, (sql(bucket), key, id))
}

pub(super) fn set_sequence(tables: &Connection, id: VersionId, sequence: u64) -> rusqlite::Result<()> {
    let statement = "UPDATE imported_history SET sequence = ?2 WHERE version_id = ?1";
    if has_table(tables)? { row::execute(tables, statement, (sql(id), sql(sequence))) } else { Ok(()) }
}

/// Clears the fields of the origin of `version` that do not hold at `key`. A moved version no longer belongs to its
/// source. A move or a restore can also bring a version to a key that has imported it again: the older keeps the id.
pub(crate) fn fit_to_key(
    tables: &Connection,
    bucket: BucketId,
    key: &str,
    version: VersionId,
    origin: &mut Origin,
) -> rusqlite::Result<()> {
    let is_duplicate = !origin.version_id.is_empty()
        && find(tables, bucket, key, &origin.version_id)?.is_some_and(|holder| holder != version);
    if is_duplicate {
        origin.version_id.clear();
    }
    if is_duplicate || origin.key_digest != key_digest(key) {
        origin.source.clear();
    }
    Ok(())
}
