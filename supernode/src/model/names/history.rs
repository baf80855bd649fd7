//! Rows of earlier versions and delete markers. They belong to a key, so they stay in place when a file is moved.
//! A rename therefore remains one small commit.

use common::ids::{BucketId, UserId, VersionId};
use common::time::ClusterTime;
use proto::objects::v1::{Attributes, Origin};
use proto::objects::{NULL_VERSION, version_id};
use raft_server::row::{self, Encoded, NUMBER_MAX, TableRow, sql};
use rusqlite::Connection;

use crate::model::buckets::bucket;
use crate::model::counter;
use crate::model::names::imported::{self, Imported};
use crate::model::names::slot::Slot;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;
use crate::model::versions::version::{self, Version};

const TABLES: AddedAt = AddedAt(old_levels::OBJECTS);
/// The number of older rows for which one insertion makes room.
const SEQUENCE_GAP: u64 = if cfg!(test) { 2 } else { 1 << 24 };

raft_server::row! {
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

    pub(crate) const fn id(&self) -> VersionId {
        match self {
            Self::Current(row) | Self::Earlier(_, row) => row.id,
            Self::Marker(record) => record.version,
        }
    }

    /// The origin as the key of `slot` shows it.
    pub(crate) fn origin(&self, tables: &Connection, slot: &Slot) -> rusqlite::Result<Option<Origin>> {
        match self {
            Self::Current(row) | Self::Earlier(_, row) => {
                let Some(mut origin) = row.origin().cloned() else { return Ok(None) };
                imported::fit_to_key(tables, row.bucket, &slot.key, row.id, &mut origin)?;
                Ok(Some(origin))
            }
            Self::Marker(record) => Ok(marker_attributes(tables, record)?.origin.map(|origin| *origin)),
        }
    }

    /// Empty unless S3 shows an imported id.
    pub(crate) fn imported_id(&self, tables: &Connection, slot: &Slot) -> rusqlite::Result<String> {
        Ok(self.origin(tables, slot)?.unwrap_or_default().version_id)
    }

    pub(crate) const fn modified_wall_millis(&self) -> u64 {
        match self {
            Self::Current(row) | Self::Earlier(_, row) => row.modified_wall_millis,
            Self::Marker(record) => record.wall_millis,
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

/// The oldest version or delete marker of `slot` that is newer than the row with `sequence`.
pub(crate) fn successor(
    tables: &Connection,
    bucket: BucketId,
    slot: &Slot,
    sequence: u64,
) -> rusqlite::Result<Option<SelectedVersion>> {
    let query = "SELECT * FROM history WHERE bucket_id = ?1 AND key = ?2 AND sequence > ?3 ORDER BY sequence LIMIT 1";
    match row::first(tables, query, (sql(bucket), &slot.key, sql(sequence)))? {
        Some(record) => SelectedVersion::from_record(tables, record).map(Some),
        None => slot.current.map(|id| version::referenced(tables, id).map(SelectedVersion::Current)).transpose(),
    }
}

/// The oldest version or delete marker of `slot` whose time is not before `wall_millis`.
pub(crate) fn oldest_since(
    tables: &Connection,
    bucket: BucketId,
    slot: &Slot,
    wall_millis: u64,
) -> rusqlite::Result<Option<VersionId>> {
    let mut sequence = 0;
    while let Some(next) = successor(tables, bucket, slot, sequence)? {
        match next {
            _ if next.modified_wall_millis() >= wall_millis => return Ok(Some(next.id())),
            SelectedVersion::Earlier(record, _) | SelectedVersion::Marker(record) => sequence = record.sequence,
            SelectedVersion::Current(_) => break,
        }
    }
    Ok(None)
}

pub(crate) fn marker_attributes(tables: &Connection, marker: &Record) -> rusqlite::Result<Attributes> {
    let origin = imported::by_version(tables, marker.version)?.map(|row| Box::new(row.origin.0));
    Ok(Attributes { versioned: marker.versioned, origin, ..Attributes::default() })
}

/// The version id that S3 shows for a delete marker that is in the history.
pub(crate) fn marker_id(tables: &Connection, marker: &Record) -> rusqlite::Result<String> {
    Ok(version_id(marker.version.get(), Some(&marker_attributes(tables, marker)?)))
}

/// Adds `record` as the newest row of its key. `origin` is that of its version or marker.
pub(in crate::model) fn push(tables: &Connection, record: Record, origin: Option<&Origin>) -> rusqlite::Result<()> {
    insert(tables, Record { sequence: counter::HISTORY.next(tables)?, ..record }, origin)
}

/// Adds `record` directly below `successor`, which is a row or the current version of the same key.
pub(in crate::model) fn insert_below(
    tables: &Connection,
    record: Record,
    origin: &Origin,
    successor: VersionId,
) -> rusqlite::Result<()> {
    let Some(Record { bucket, key, sequence, .. }) = by_version(tables, successor)? else {
        return push(tables, record, Some(origin));
    };
    if before(tables, bucket, &key, sequence)?.map_or(0, |older| older.sequence) + 1 < sequence {
        return insert(tables, Record { sequence: sequence - 1, ..record }, Some(origin));
    }
    counter::HISTORY.advance(tables, SEQUENCE_GAP)?;
    let mut above = NUMBER_MAX;
    while let Some(newer) = before(tables, bucket, &key, above)?.filter(|newer| newer.sequence >= sequence) {
        above = newer.sequence;
        set_sequence(tables, newer.version, above + SEQUENCE_GAP)?;
    }
    insert(tables, Record { sequence: sequence + SEQUENCE_GAP - 1, ..record }, Some(origin))
}

/// Makes the row of `id` the newest of its key.
pub(in crate::model) fn move_to_top(tables: &Connection, id: VersionId) -> rusqlite::Result<()> {
    set_sequence(tables, id, counter::HISTORY.next(tables)?)
}

fn set_sequence(tables: &Connection, id: VersionId, sequence: u64) -> rusqlite::Result<()> {
    row::execute(tables, "UPDATE history SET sequence = ?2 WHERE version_id = ?1", (sql(id), sql(sequence)))?;
    imported::set_sequence(tables, id, sequence)
}

/// A marker counts as one entry of the bucket.
fn insert(tables: &Connection, mut record: Record, origin: Option<&Origin>) -> rusqlite::Result<()> {
    bucket::charge(tables, record.bucket, 0, record.marker.into())?;
    if let Some(origin) = origin {
        let Record { version, bucket, sequence, .. } = record;
        let key = record.key.clone();
        let imported_id = origin.version_id.clone();
        let mut row = Imported { version, bucket, key, imported_id, sequence, origin: Encoded::default() };
        if record.marker {
            record.wall_millis = origin.modified_wall_millis;
            row.origin.0.clone_from(origin);
        }
        row.store(tables)?;
    }
    record.insert(tables)
}

pub(in crate::model) fn remove(tables: &Connection, record: &Record) -> rusqlite::Result<()> {
    bucket::charge(tables, record.bucket, 0, -i64::from(record.marker))?;
    row::execute(tables, "DELETE FROM history WHERE version_id = ?1", [sql(record.version)])
}
