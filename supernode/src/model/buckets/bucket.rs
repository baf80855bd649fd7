//! Rows of buckets.

use common::ids::{BucketId, DirectoryId, UserId, VersionId};
use common::path::RemotePath;
use consensus::level_of_tables;
use raft_server::row::{self, FromRow, next, sql};
use rusqlite::{Connection, Row};

use crate::model::access::user::{self, UsageDelta};
use crate::model::command_cache::{self, BucketRow};
use crate::model::snapshots::snapshot::{self, View};
use crate::model::upgrade::old_levels;

#[derive(Clone, Debug)]
pub(crate) struct Bucket {
    pub(crate) id: BucketId,
    /// First component of every path in the bucket.
    pub(crate) name: String,
    /// The bucket's content counts against the limits of this user or group (`owner.rs`).
    pub(crate) owner: UserId,
    pub(crate) directory: DirectoryId,
    /// The replication factor for new uploads.
    pub(crate) copies: u32,
    /// Only [`resolve`] returns a snapshot.
    pub(crate) view: View,
}

impl FromRow for Bucket {
    const COLUMNS: &'static str = "bucket_id, name, owner, directory_id, copies";

    fn from_row(row: &Row<'_>) -> rusqlite::Result<Self> {
        let (at, view) = (&mut 0, View::LIVE);
        Ok(Self {
            id: next(row, at)?,
            name: next(row, at)?,
            owner: next(row, at)?,
            directory: next(row, at)?,
            copies: next(row, at)?,
            view,
        })
    }
}

pub(super) fn insert(connection: &Connection, bucket: &Bucket) -> rusqlite::Result<()> {
    let statement = "INSERT INTO buckets (bucket_id, name, owner, directory_id, copies) VALUES (?1, ?2, ?3, ?4, ?5)";
    let Bucket { id, ref name, owner, directory, copies, view: _ } = *bucket;
    row::execute(connection, statement, (sql(id), name, sql(owner), sql(directory), copies))
}

/// The bucket or the snapshot that the first component of `path` names.
pub(crate) fn resolve(connection: &Connection, path: &RemotePath) -> rusqlite::Result<Option<Bucket>> {
    let name = path.bucket().unwrap_or_default();
    let found = by_name(connection, name)?;
    if found.is_none()
        && let Some((live, snapshot)) = split_snapshot(name)
        && let Some(live) = by_name(connection, live)?
        && let Some(snapshot) = snapshot::by_name(connection, live.id, snapshot)?
    {
        return Ok(Some(Bucket { name: name.to_owned(), view: View::of(&snapshot), ..live }));
    }
    Ok(found)
}

/// Splits a name that has the form of a snapshot's.
pub(crate) fn split_snapshot(name: &str) -> Option<(&str, &str)> {
    proto::snapshots::split(name).or_else(|| proto::snapshots::split_s3(name))
}

pub(crate) fn by_name(connection: &Connection, name: &str) -> rusqlite::Result<Option<Bucket>> {
    let read = || row::first(connection, "SELECT * FROM buckets WHERE name = ?1", [name]);
    let found = command_cache::get_or_read(connection, |cache| &mut cache.buckets.by_name, name, read)?;
    Ok(found.map(|BucketRow { id, owner, directory, copies }| Bucket {
        id,
        name: name.to_owned(),
        owner,
        directory,
        copies,
        view: View::LIVE,
    }))
}

pub(crate) fn by_id(connection: &Connection, id: BucketId) -> rusqlite::Result<Option<Bucket>> {
    row::first(connection, "SELECT * FROM buckets WHERE bucket_id = ?1", [sql(id)])
}

/// The buckets of `owner`, in order of name.
pub(crate) fn of_owner(connection: &Connection, owner: UserId) -> rusqlite::Result<Vec<Bucket>> {
    row::all(connection, "SELECT * FROM buckets WHERE owner = ?1 ORDER BY name", [sql(owner)])
}

/// Buckets in order of name, at most `limit`.
pub(crate) fn all(connection: &Connection, limit: u32) -> rusqlite::Result<Vec<Bucket>> {
    row::all(connection, "SELECT * FROM buckets ORDER BY name LIMIT ?1", [limit])
}

/// Like [`all`], beginning after `name`.
pub(crate) fn after(connection: &Connection, name: &str, limit: u32) -> rusqlite::Result<Vec<Bucket>> {
    row::all(connection, "SELECT * FROM buckets WHERE name > ?1 ORDER BY name LIMIT ?2", (name, limit))
}

/// Counts the buckets with replication factor 1.
pub(crate) fn count_with_one_copy(connection: &Connection) -> rusqlite::Result<u64> {
    row::one(connection, "SELECT count(*) FROM buckets WHERE copies = 1", [])
}

pub(super) fn set_owner(connection: &Connection, bucket: BucketId, owner: UserId) -> rusqlite::Result<()> {
    row::execute(connection, "UPDATE buckets SET owner = ?2 WHERE bucket_id = ?1", (sql(bucket), sql(owner)))
}

pub(super) fn set_copies(connection: &Connection, bucket: BucketId, copies: u32) -> rusqlite::Result<()> {
    row::execute(connection, "UPDATE buckets SET copies = ?2 WHERE bucket_id = ?1", (sql(bucket), copies))
}

/// The current replication factor of the bucket that holds `version`.
pub(crate) fn copies_of(connection: &Connection, version: VersionId) -> rusqlite::Result<u32> {
    let query = "SELECT copies FROM versions JOIN buckets USING (bucket_id) WHERE version_id = ?1";
    row::one(connection, query, [sql(version)])
}

pub(crate) fn owner(connection: &Connection, bucket: BucketId) -> rusqlite::Result<UserId> {
    row::one(connection, "SELECT owner FROM buckets WHERE bucket_id = ?1", [sql(bucket)])
}

raft_server::row! {
    /// The settings and totals that level `SHARING` adds to a bucket.
    #[derive(Clone, Copy, Debug, Default)]
    pub(crate) struct Details in bucket_details {
        pub(crate) quota_bytes: Option<u64>,
        /// Whether downloads are recorded in the audit log.
        pub(crate) audit_reads: bool,
        /// This field and `entries` include the trash.
        pub(crate) used_bytes: u64,
        pub(crate) entries: u64,
        pub(crate) grants: u64,
    }
}

/// Returns `None` below level `SHARING`.
pub(crate) fn details(connection: &Connection, bucket: BucketId) -> rusqlite::Result<Option<Details>> {
    let query = "SELECT * FROM bucket_details WHERE bucket_id = ?1";
    (level_of_tables(connection)? >= old_levels::SHARING)
        .then(|| row::one(connection, query, [sql(bucket)]))
        .transpose()
}

pub(super) fn set_details(
    connection: &Connection,
    bucket: BucketId,
    quota_bytes: Option<u64>,
    audit_reads: bool,
) -> rusqlite::Result<()> {
    let statement = "UPDATE bucket_details SET quota_bytes = ?2, audit_reads = ?3 WHERE bucket_id = ?1";
    row::execute(connection, statement, (sql(bucket), sql(quota_bytes), audit_reads))
}

/// Adds to the totals of a bucket and its owner. The triggers of `bucket_details` count only versions and directories
/// that are inserted or deleted; this function is for all other changes.
pub(crate) fn charge(connection: &Connection, bucket: BucketId, used: i64, entries: i64) -> rusqlite::Result<()> {
    if (used, entries) == (0, 0) {
        return Ok(());
    }
    let statement =
        "UPDATE bucket_details SET used_bytes = used_bytes + ?2, entries = entries + ?3 WHERE bucket_id = ?1";
    row::execute(connection, statement, (sql(bucket), used, entries))?;
    user::adjust_usage(connection, owner(connection, bucket)?, UsageDelta { used, entries, ..UsageDelta::default() })
}
