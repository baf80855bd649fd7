//! Remembers every version that a bucket has imported, so that a repeated import can tell a version that is new from
//! one that was deleted or moved here. The rows last as long as the bucket.

use common::ids::BucketId;
use proto::names_log::v1 as log;
use proto::objects::key_digest;
use proto::objects::v1::Origin;
use rusqlite::Connection;
use service::row::{self, Encoded, FromRow, sql};

use crate::model::added::AddedAt;
use crate::model::{counter, levels};

const TABLES: AddedAt = AddedAt(levels::PAST_IMPORTS);
const INSERT: &str = "INSERT OR IGNORE INTO past_imports (bucket_id, digest) VALUES (?1, ?2)";

/// Records the earlier imports that still have a row, even if they are moved or in the trash. Reads every version once.
pub(crate) fn migrate(tables: &Connection) -> rusqlite::Result<()> {
    let versions = "SELECT bucket_id, metadata FROM versions ORDER BY version_id";
    record_rows(tables, versions, |list: log::MetadataList| list.attributes?.origin.map(|origin| *origin))?;
    if counter::IMPORTED_HISTORY.get(tables)? > 0 {
        let markers = "SELECT bucket_id, origin FROM imported_history ORDER BY version_id";
        record_rows::<Origin>(tables, markers, Some)?;
    }
    Ok(())
}

/// `query` selects a bucket, and a message that may contain an origin.
fn record_rows<M: prost::Message + Default>(
    tables: &Connection,
    query: &str,
    origin_of: fn(M) -> Option<Origin>,
) -> rusqlite::Result<()> {
    let mut statement = tables.prepare(query)?;
    for found in statement.query_map([], <(BucketId, Encoded<M>)>::from_row)? {
        let (bucket, message) = found?;
        if let Some(origin) = origin_of(message.0).filter(|origin| !origin.source.is_empty()) {
            row::execute(tables, INSERT, (sql(bucket), digest(origin.key_digest, &origin)))?;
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
    TABLES.execute(tables, INSERT, (sql(bucket), digest(key_digest(key), origin)))
}

pub(crate) fn contains(tables: &Connection, bucket: BucketId, key: &str, origin: &Origin) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM past_imports WHERE bucket_id = ?1 AND digest = ?2)";
    TABLES.one(tables, query, (sql(bucket), digest(key_digest(key), origin)))
}

/// Omits the source, whose address may change. Digests are stored, so their derivation must not change.
fn digest(key_digest: u64, origin: &Origin) -> [u8; 16] {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&key_digest.to_be_bytes()).update(&origin.modified_wall_millis.to_be_bytes());
    for text in [origin.version_id.as_str(), origin.etag.as_str()] {
        hasher.update(&(text.len() as u64).to_be_bytes()).update(text.as_bytes());
    }
    let mut digest = [0; 16];
    hasher.finalize_xof().fill(&mut digest);
    digest
}
