//! Rows of earlier versions and delete markers. They belong to a key, so they stay in place when a file is moved.
//! A rename therefore remains one small commit.

use common::ids::{BucketId, UserId, VersionId};
use common::time::ClusterTime;
use proto::objects::NULL_VERSION;
use rusqlite::Connection;
use service::row::{self, NUMBER_MAX, TableRow, sql};

use crate::model::added::AddedAt;
use crate::model::buckets::bucket;
use crate::model::names::slot::Slot;
use crate::model::versions::version::{self, Version};
use crate::model::{counter, levels};

const TABLES: AddedAt = AddedAt(levels::OBJECTS);

service::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Record in history {
        pub(crate) bucket: BucketId = bucket_id,
        pub(crate) key: String,
        /// Orders the rows of a key by publication. Version ids follow the order in which uploads opened instead.
        pub(crate) sequence: u64,
        pub(crate) version: VersionId = version_id,
        pub(crate) marker: bool,
        /// False for an S3 null version, which is written while versioning is not enabled.
        pub(crate) versioned: bool,
        /// The user who replaced or deleted the file.
        pub(crate) user: UserId = user_id,
        pub(crate) wall_millis: u64,
        pub(crate) since: ClusterTime = since_millis,
    }
}

/// One of the versions of a key.
#[derive(Clone, Debug)]
pub(crate) enum SelectedVersion {
    Current(Version),
    Earlier(Record, Version),
    Marker(Record),
}

impl SelectedVersion {
    pub(crate) fn from_record(tables: &Connection, record: Record) -> rusqlite::Result<Self> {
        match record.marker {
            true => Ok(Self::Marker(record)),
            false => version::referenced(tables, record.version).map(|row| Self::Earlier(record, row)),
        }
    }

    /// Returns `None` for a delete marker.
    pub(crate) fn into_version(self) -> Option<Version> {
        match self {
            Self::Current(row) | Self::Earlier(_, row) => Some(row),
            Self::Marker(_) => None,
        }
    }
}

/// Finds `wanted` among the versions of `slot.key`. Without `wanted`, returns the current version, or else a delete
/// marker if that is the newest row.
pub(crate) fn select(
    tables: &Connection,
    bucket: BucketId,
    slot: &Slot,
    wanted: Option<u64>,
) -> rusqlite::Result<Option<SelectedVersion>> {
    if let Some(current) = slot.current.map(|id| version::referenced(tables, id)).transpose()?
        && wanted.is_none_or(|id| id == current.id.get() || (id == NULL_VERSION && !current.is_versioned()))
    {
        return Ok(Some(SelectedVersion::Current(current)));
    }
    let record = match wanted {
        None => newest(tables, bucket, &slot.key)?.filter(|record| record.marker),
        Some(id) => find(tables, bucket, &slot.key, id)?,
    };
    record.map(|record| SelectedVersion::from_record(tables, record)).transpose()
}

/// The row of `key` with the version `id`, which may be [`NULL_VERSION`].
pub(crate) fn find(tables: &Connection, bucket: BucketId, key: &str, id: u64) -> rusqlite::Result<Option<Record>> {
    if id == NULL_VERSION {
        let query = "SELECT * FROM history INDEXED BY history_null_versions
                     WHERE bucket_id = ?1 AND key = ?2 AND versioned = 0 ORDER BY sequence DESC LIMIT 1";
        return row::first(tables, query, (sql(bucket), key));
    }
    let found = by_version(tables, VersionId::new(id.min(NUMBER_MAX)))?;
    Ok(found.filter(|record| record.bucket == bucket && record.key == key))
}

pub(crate) fn by_version(tables: &Connection, id: VersionId) -> rusqlite::Result<Option<Record>> {
    TABLES.first(tables, "SELECT * FROM history WHERE version_id = ?1", [sql(id)])
}

pub(crate) fn newest(tables: &Connection, bucket: BucketId, key: &str) -> rusqlite::Result<Option<Record>> {
    before(tables, bucket, key, NUMBER_MAX)
}

/// The newest row of `key` that is older than `sequence`.
pub(crate) fn before(
    tables: &Connection,
    bucket: BucketId,
    key: &str,
    sequence: u64,
) -> rusqlite::Result<Option<Record>> {
    let query =
        "SELECT * FROM history WHERE bucket_id = ?1 AND key = ?2 AND sequence < ?3 ORDER BY sequence DESC LIMIT 1";
    row::first(tables, query, (sql(bucket), key, sql(sequence)))
}

/// The first key at or after `from` that has a history.
pub(crate) fn first_key(tables: &Connection, bucket: BucketId, from: &str) -> rusqlite::Result<Option<String>> {
    let query = "SELECT key FROM history WHERE bucket_id = ?1 AND key >= ?2 ORDER BY key LIMIT 1";
    TABLES.first(tables, query, (sql(bucket), from))
}

/// Adds `record` as the newest row of its key. A marker counts as one entry of the bucket.
pub(in crate::model) fn push(tables: &Connection, record: Record) -> rusqlite::Result<()> {
    bucket::charge(tables, record.bucket, 0, record.marker.into())?;
    Record { sequence: counter::HISTORY.next(tables)?, ..record }.insert(tables)
}

pub(in crate::model) fn remove(tables: &Connection, record: &Record) -> rusqlite::Result<()> {
    bucket::charge(tables, record.bucket, 0, -i64::from(record.marker))?;
    row::execute(tables, "DELETE FROM history WHERE version_id = ?1", [sql(record.version)])
}
