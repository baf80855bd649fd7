//! Remembers every version that a bucket has imported, so that a repeated import can tell a version that is new from
//! one that was deleted or moved here. The rows last as long as the bucket.

use common::ids::BucketId;
use proto::objects::v1::Origin;
use rusqlite::Connection;
use service::row::sql;

use crate::model::added::AddedAt;
use crate::model::levels;

const TABLES: AddedAt = AddedAt(levels::PAST_IMPORTS);

pub(in crate::model) fn record(
    tables: &Connection,
    bucket: BucketId,
    key: &str,
    origin: &Origin,
) -> rusqlite::Result<()> {
    let statement = "INSERT OR IGNORE INTO past_imports (bucket_id, digest) VALUES (?1, ?2)";
    TABLES.execute(tables, statement, (sql(bucket), digest(key, origin)))
}

pub(crate) fn contains(tables: &Connection, bucket: BucketId, key: &str, origin: &Origin) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM past_imports WHERE bucket_id = ?1 AND digest = ?2)";
    TABLES.one(tables, query, (sql(bucket), digest(key, origin)))
}

/// Omits the source, whose address may change. Digests are stored, so their derivation must not change.
fn digest(key: &str, origin: &Origin) -> [u8; 16] {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&origin.modified_wall_millis.to_be_bytes());
    for text in [key, origin.version_id.as_str(), origin.etag.as_str()] {
        hasher.update(&(text.len() as u64).to_be_bytes()).update(text.as_bytes());
    }
    let mut digest = [0; 16];
    hasher.finalize_xof().fill(&mut digest);
    digest
}
