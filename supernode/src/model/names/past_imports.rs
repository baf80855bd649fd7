//! Remembers every version that a bucket has imported, so that a repeated import can tell a version that is new from
//! one that was deleted or moved here. The rows last as long as the bucket.
//!
//! No index finds the imports from before the table's level. They are recorded by a scan in bounded steps (P10).

use common::ids::BucketId;
use proto::names_log::v1 as log;
use proto::objects::v1::Origin;
use proto::objects::{import_digest, key_digest};
use raft_server::counter::Counter;
use raft_server::row::{self, Encoded, NUMBER_MAX, sql};
use rusqlite::Connection;

use crate::model::upgrade::added::AddedAt;
use crate::model::{counter, levels};

const TABLES: AddedAt = AddedAt(levels::PAST_IMPORTS);
const INSERT: &str = "INSERT OR IGNORE INTO past_imports (bucket_id, digest) VALUES (?1, ?2)";
const ROWS_PER_STEP: u32 = if cfg!(test) { 100 } else { 2000 };

/// The versions and the delete markers below these ids have yet to be scanned.
const VERSION_SCAN: Counter = Counter("imported_version_scan");
const MARKER_SCAN: Counter = Counter("imported_marker_scan");

/// Starts to record the earlier imports that still have a row, even if they are moved or in the trash.
pub(crate) fn migrate(tables: &Connection) -> rusqlite::Result<()> {
    VERSION_SCAN.set(tables, NUMBER_MAX)?;
    if counter::IMPORTED_HISTORY.get(tables)? > 0 {
        MARKER_SCAN.set(tables, NUMBER_MAX)?;
    }
    continue_scan(tables)
}

/// Whether [`contains`] may still miss an earlier import.
pub(crate) fn is_scanning(tables: &Connection) -> rusqlite::Result<bool> {
    Ok(VERSION_SCAN.get(tables)? > 0 || MARKER_SCAN.get(tables)? > 0)
}

pub(in crate::model) fn continue_scan(tables: &Connection) -> rusqlite::Result<()> {
    let versions = "SELECT version_id, bucket_id, metadata FROM versions WHERE version_id < ?1
                    ORDER BY version_id DESC LIMIT ?2";
    scan(tables, VERSION_SCAN, versions, |list: log::MetadataList| list.attributes?.origin.map(|origin| *origin))?;
    let markers = "SELECT version_id, bucket_id, origin FROM imported_history WHERE version_id < ?1
                   ORDER BY version_id DESC LIMIT ?2";
    scan::<Origin>(tables, MARKER_SCAN, markers, Some)
}

/// `query` selects an id, a bucket, and a message that may contain an origin.
fn scan<M: prost::Message + Default>(
    tables: &Connection,
    position: Counter,
    query: &str,
    origin_of: fn(M) -> Option<Origin>,
) -> rusqlite::Result<()> {
    let below = position.get(tables)?;
    if below == 0 {
        return Ok(());
    }
    let rows: Vec<(u64, BucketId, Encoded<M>)> = row::all(tables, query, (sql(below), ROWS_PER_STEP))?;
    let last = rows.last().filter(|_| rows.len() == ROWS_PER_STEP as usize);
    position.set(tables, last.map_or(0, |(id, ..)| *id))?;
    for (_, bucket, message) in rows {
        if let Some(origin) = origin_of(message.0).filter(|origin| !origin.source.is_empty()) {
            row::execute(tables, INSERT, (sql(bucket), import_digest(origin.key_digest, &origin)))?;
        }
    }
    Ok(())
}

pub(in crate::model) fn record(
    tables: &Connection,
    bucket: BucketId,
    key: &str,
    origin: &Origin,
) -> rusqlite::Result<()> {
    record_digest(tables, bucket, &import_digest(key_digest(key), origin))
}

pub(crate) fn record_digest(tables: &Connection, bucket: BucketId, digest: &[u8]) -> rusqlite::Result<()> {
    TABLES.execute(tables, INSERT, (sql(bucket), digest))
}

pub(crate) fn contains(tables: &Connection, bucket: BucketId, key: &str, origin: &Origin) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM past_imports WHERE bucket_id = ?1 AND digest = ?2)";
    TABLES.one(tables, query, (sql(bucket), import_digest(key_digest(key), origin)))
}
