//! The trash: deleted and replaced files, until they are due for release (P6).

use std::time::Duration;

use common::ids::{BucketId, DirectoryId, VersionId};
use common::lifecycle::VersionEvent;
use common::path::RemotePath;
use common::time::ClusterTime;
use consensus::level_of_tables;
use raft_server::row::{self, NUMBER_MAX, TableRow, sql, unreadable};
use rusqlite::Connection;

use crate::core::node::Content;
use crate::model::counter;
use crate::model::names::tree;
use crate::model::schema::TRASH;
use crate::model::upgrade::old_levels;
use crate::model::versions::version;

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Item in trash {
        pub(crate) id: u64 = trash_id,
        /// When it becomes due for release, in cluster time.
        pub(crate) due: ClusterTime = due_millis,
        /// The kind of [`Content`], and its id.
        kind: u32,
        target: u64,
        pub(crate) bucket: BucketId = bucket_id,
        /// The directory that contained the item before it entered the trash.
        pub(crate) directory: DirectoryId = directory_id,
        /// Its name in that directory.
        pub(crate) name: String,
        /// Its full path. Empty for an item that cannot be restored, such as a directory that was trashed with its
        /// parent.
        pub(crate) path: String,
        pub(crate) trashed: ClusterTime = trashed_millis,
    }
}

const KIND_VERSION: u32 = 1;
const KIND_DIRECTORY: u32 = 2;

impl Item {
    pub(crate) fn content(&self) -> rusqlite::Result<Content> {
        match self.kind {
            KIND_VERSION => Ok(Content::Version(VersionId::new(self.target))),
            KIND_DIRECTORY => Ok(Content::Directory(DirectoryId::new(self.target))),
            other => Err(unreadable(format!("trash item {} has the unknown kind {other}", self.id))),
        }
    }

    /// Inserts the row again, with the directory `id` as its content.
    pub(in crate::model) fn insert_with(&self, connection: &Connection, id: DirectoryId) -> rusqlite::Result<()> {
        Self { target: id.get(), ..self.clone() }.insert(connection)
    }

    /// Whether it has no trash period to wait for.
    pub(crate) fn is_deleted_permanently(&self) -> bool {
        self.path.is_empty() || self.due <= self.trashed
    }

    /// Whether the item was at or below `path`.
    /// Errors: the stored path is invalid, which means that the row is damaged.
    pub(crate) fn was_within(&self, path: &RemotePath) -> rusqlite::Result<bool> {
        Ok(path.contains(&self.original_path()?))
    }

    /// Errors: the stored path is invalid, which means that the row is damaged.
    pub(crate) fn original_path(&self) -> rusqlite::Result<RemotePath> {
        self.path.parse().map_err(|error| unreadable(format!("item {} of the trash: {error}", self.id)))
    }
}

/// Where something was before it entered the trash.
#[derive(Clone, Debug)]
pub(crate) struct Origin<'a> {
    pub(crate) bucket: BucketId,
    pub(crate) directory: DirectoryId,
    /// Its name in that directory.
    pub(crate) name: &'a str,
    /// Its full path; empty for a directory that was trashed with its parent.
    pub(crate) path: &'a str,
}

/// When something enters the trash, and how long it stays.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TrashRetention {
    pub(crate) now: ClusterTime,
    /// How long the item stays in the trash. If zero, it expires immediately.
    pub(crate) keep: Duration,
}

/// Moves a published version to the trash. The caller must ensure that no path still refers to the version.
pub(in crate::model) fn put_version(
    connection: &Connection,
    id: VersionId,
    origin: &Origin<'_>,
    retention: TrashRetention,
) -> rusqlite::Result<()> {
    let trash_id = insert(connection, Content::Version(id), origin, retention)?;
    version::transition(connection, id, VersionEvent::Trash, trash_id)
}

/// Schedules the immediate release of a version that is marked as trashed but has no trash row yet. The version cannot
/// be restored.
pub(crate) fn schedule_release(connection: &Connection, bucket: BucketId, id: VersionId) -> rusqlite::Result<()> {
    let origin = Origin { bucket, directory: DirectoryId::new(0), name: "", path: "" };
    let retention = TrashRetention { now: ClusterTime::default(), keep: Duration::ZERO };
    version::set_trash_id(connection, id, insert(connection, Content::Version(id), &origin, retention)?)
}

/// Moves a directory with everything in it to the trash, as one row.
pub(in crate::model) fn put_directory(
    connection: &Connection,
    id: DirectoryId,
    origin: &Origin<'_>,
    retention: TrashRetention,
) -> rusqlite::Result<()> {
    let trash_id = insert(connection, Content::Directory(id), origin, retention)?;
    tree::move_directory(connection, id, DirectoryId::new(TRASH), &trash_id.to_string())
}

fn insert(
    connection: &Connection,
    content: Content,
    origin: &Origin<'_>,
    retention: TrashRetention,
) -> rusqlite::Result<u64> {
    let (kind, target) = match content {
        Content::Version(id) => (KIND_VERSION, id.get()),
        Content::Directory(id) => (KIND_DIRECTORY, id.get()),
    };
    let due = retention.now + retention.keep;
    let item = Item {
        id: counter::TRASH.next(connection)?,
        due: due.min(ClusterTime::from_millis(NUMBER_MAX)),
        kind,
        target,
        bucket: origin.bucket,
        directory: origin.directory,
        name: origin.name.to_owned(),
        path: origin.path.to_owned(),
        trashed: retention.now,
    };
    item.insert(connection)?;
    Ok(item.id)
}

/// The item that became due first, if any is due.
pub(crate) fn due(connection: &Connection, now: ClusterTime) -> rusqlite::Result<Option<Item>> {
    let query = "SELECT * FROM trash WHERE due_millis <= ?1 ORDER BY due_millis, trash_id LIMIT 1";
    row::first(connection, query, [sql(now)])
}

/// Returns up to `limit` items of a bucket with ids below `before`, newest first.
pub(crate) fn items(connection: &Connection, bucket: BucketId, before: u64, limit: u32) -> rusqlite::Result<Vec<Item>> {
    row::all(
        connection,
        "SELECT * FROM trash WHERE bucket_id = ?1 AND path != '' AND trash_id < ?2 ORDER BY trash_id DESC LIMIT ?3",
        (sql(bucket), sql(before), limit),
    )
}

/// Returns up to `limit` items of all buckets with ids below `before`, newest first.
pub(crate) fn items_of_all(connection: &Connection, before: u64, limit: u32) -> rusqlite::Result<Vec<Item>> {
    let query = "SELECT * FROM trash WHERE path != '' AND trash_id < ?1 ORDER BY trash_id DESC LIMIT ?2";
    row::all(connection, query, (sql(before), limit))
}

/// Up to `limit` items of a bucket that are due, in the order in which they became due.
pub(super) fn due_in(
    tables: &Connection,
    bucket: BucketId,
    now: ClusterTime,
    limit: u64,
) -> rusqlite::Result<Vec<Item>> {
    let query = "SELECT * FROM trash WHERE bucket_id = ?1 AND due_millis <= ?2 ORDER BY due_millis, trash_id LIMIT ?3";
    row::all(tables, query, (sql(bucket), sql(now), sql(limit)))
}

/// The oldest item of a bucket that has a path, and an id above `after`.
pub(crate) fn oldest_after(connection: &Connection, bucket: BucketId, after: u64) -> rusqlite::Result<Option<Item>> {
    let query = "SELECT * FROM trash WHERE bucket_id = ?1 AND path != '' AND trash_id > ?2 ORDER BY trash_id LIMIT 1";
    row::first(connection, query, (sql(bucket), sql(after)))
}

/// Makes the item due at `now`, in a way that no hold can reverse.
pub(crate) fn delete_permanently(connection: &Connection, trash_id: u64, now: ClusterTime) -> rusqlite::Result<()> {
    if level_of_tables(connection)? >= old_levels::SAFEGUARDS {
        row::execute(connection, "UPDATE trash SET path = '' WHERE trash_id = ?1", [sql(trash_id)])?;
    }
    set_due(connection, trash_id, now)
}

pub(super) fn set_due(connection: &Connection, trash_id: u64, due: ClusterTime) -> rusqlite::Result<()> {
    row::execute(connection, "UPDATE trash SET due_millis = ?2 WHERE trash_id = ?1", (sql(trash_id), sql(due)))
}

pub(crate) fn remove(connection: &Connection, trash_id: u64) -> rusqlite::Result<()> {
    row::execute(connection, "DELETE FROM trash WHERE trash_id = ?1", [sql(trash_id)])
}

pub(crate) fn by_id(connection: &Connection, id: u64) -> rusqlite::Result<Option<Item>> {
    row::first(connection, "SELECT * FROM trash WHERE trash_id = ?1", [sql(id)])
}

/// Whether the bucket has an item that can still be restored at `now`.
pub(crate) fn has_restorable(connection: &Connection, bucket: BucketId, now: ClusterTime) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM trash WHERE bucket_id = ?1 AND path != '' AND due_millis > ?2)";
    row::one(connection, query, (sql(bucket), sql(now)))
}
