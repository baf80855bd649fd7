//! Directories and files: resolves, creates and moves paths.
//!
//! Invariant: a directory is one row (parent, name), so moving it moves everything below it. A name in a directory is a
//! file or a directory, never both. Callers must resolve a path with [`lookup`] before they use this module to change
//! it. Every change first saves what the snapshots still need.

use common::ids::{BucketId, DirectoryId, VersionId};
use common::path::RemotePath;
use prost::Message;
use proto::names_log::v1 as log;
use rusqlite::Connection;
use service::row::{self, Encoded, amount, sql};

use crate::core::metadata::entry_weight;
use crate::core::publication::Target;
use crate::model::access::user::{self, UsageDelta};
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::counter;
use crate::model::names::subtree_totals::{self, SubtreeTotals};
use crate::model::snapshots::save;
use crate::model::snapshots::snapshot::View;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PathLookup {
    /// A directory, possibly the bucket's root.
    Directory(DirectoryId),
    /// A file: its directory and its current version.
    File { directory: DirectoryId, version: VersionId },
    /// The path does not exist. Its last component is missing, and some parent directories may be missing too.
    Nothing {
        /// The deepest existing directory on the path.
        above: DirectoryId,
        /// The missing names, the last component included.
        missing: Vec<String>,
    },
    /// A component before the last is a file. Holds the path of that file.
    BelowFile(String),
}

impl PathLookup {
    /// Returns how many entries a new version at this path adds: one for the file, and one for each missing parent
    /// directory.
    pub(crate) fn new_entry_count(&self) -> usize {
        match self {
            PathLookup::Nothing { missing, .. } => missing.len(),
            PathLookup::Directory(_) | PathLookup::File { .. } | PathLookup::BelowFile(_) => 1,
        }
    }

    /// Converts this lookup result to the [`Target`] that the publication check needs.
    pub(crate) fn target(&self) -> Target {
        match self {
            PathLookup::Directory(_) => Target::Directory,
            PathLookup::File { version, .. } => Target::File(*version),
            PathLookup::Nothing { .. } => Target::Nothing,
            PathLookup::BelowFile(file) => Target::BelowFile(file.clone()),
        }
    }
}

/// Resolves `path` in its `bucket`.
pub(crate) fn lookup(connection: &Connection, bucket: &Bucket, path: &RemotePath) -> rusqlite::Result<PathLookup> {
    let below: Vec<&str> = path.components().skip(1).collect();
    let mut current = bucket.directory;
    for (at, name) in below.iter().enumerate() {
        if let Some(child) = bucket.view.child(connection, current, name)? {
            current = child;
            continue;
        }
        let rest = below.get(at..).unwrap_or_default();
        let Some(version) = bucket.view.file(connection, current, name)? else {
            return Ok(PathLookup::Nothing {
                above: current,
                missing: rest.iter().map(|name| (*name).to_owned()).collect(),
            });
        };
        return Ok(if rest.len() == 1 {
            PathLookup::File { directory: current, version }
        } else {
            let upto = below.get(..=at).unwrap_or_default().join("/");
            PathLookup::BelowFile(format!("/{}/{upto}", bucket.name))
        });
    }
    Ok(PathLookup::Directory(current))
}

/// The directory `name` in `parent`.
pub(crate) fn child(connection: &Connection, parent: DirectoryId, name: &str) -> rusqlite::Result<Option<DirectoryId>> {
    View::LIVE.child(connection, parent, name)
}

/// The current version of the file `name` in `directory`.
pub(crate) fn file(connection: &Connection, directory: DirectoryId, name: &str) -> rusqlite::Result<Option<VersionId>> {
    View::LIVE.file(connection, directory, name)
}

pub(crate) fn is_empty(connection: &Connection, directory: DirectoryId) -> rusqlite::Result<bool> {
    row::one(
        connection,
        "SELECT NOT EXISTS (SELECT 1 FROM files WHERE directory_id = ?1)
            AND NOT EXISTS (SELECT 1 FROM directories WHERE parent_id = ?1)",
        [sql(directory)],
    )
}

/// Creates the nested directories `names` under `above`. Returns the id of the innermost one.
pub(in crate::model) fn create_directories(
    connection: &Connection,
    bucket: BucketId,
    above: DirectoryId,
    names: &[String],
    wall_millis: u64,
) -> rusqlite::Result<DirectoryId> {
    // The totals of each new directory are computed first, so that the directories above are updated only once.
    let mut inside = SubtreeTotals::NOTHING;
    let mut chain = Vec::with_capacity(names.len());
    for name in names.iter().rev() {
        chain.push((name, inside));
        inside = SubtreeTotals::for_directory(name, inside);
    }
    let mut current = above;
    for (name, inside) in chain.into_iter().rev() {
        let id = DirectoryId::new(counter::DIRECTORY.next(connection)?);
        insert(connection, id, bucket, current, name, wall_millis, inside)?;
        current = id;
    }
    if !names.is_empty() {
        subtree_totals::add(connection, above, inside)?;
        adjust_entry_count(connection, bucket, amount(names.len() as u64)?)?;
    }
    Ok(current)
}

/// Adds `entries` to the entry count of the bucket's owner.
fn adjust_entry_count(connection: &Connection, bucket: BucketId, entries: i64) -> rusqlite::Result<()> {
    let owner = bucket::owner(connection, bucket)?;
    user::adjust_usage(connection, owner, UsageDelta { entries, ..UsageDelta::default() })
}

/// Inserts the row of one directory, without metadata. Does not update the totals of its ancestors or its owner's entry
/// count.
pub(in crate::model) fn insert(
    connection: &Connection,
    id: DirectoryId,
    bucket: BucketId,
    parent: DirectoryId,
    name: &str,
    wall_millis: u64,
    inside: SubtreeTotals,
) -> rusqlite::Result<()> {
    save::name(connection, parent, name)?;
    row::execute(
        connection,
        "INSERT INTO directories (directory_id, bucket_id, parent_id, name, created_wall_millis, metadata,
         files_below, bytes_below, longest_below, deepest_below) VALUES (?1, ?2, ?3, ?4, ?5, x'', 0, 0, ?6, ?7)",
        (sql(id), sql(bucket), sql(parent), name, sql(wall_millis), sql(inside.longest), sql(inside.deepest)),
    )
}

pub(crate) fn metadata(connection: &Connection, directory: DirectoryId) -> rusqlite::Result<log::MetadataList> {
    let query = "SELECT metadata FROM directories WHERE directory_id = ?1";
    Ok(row::one::<Encoded<log::MetadataList>>(connection, query, [sql(directory)])?.0)
}

pub(in crate::model) fn set_metadata(
    connection: &Connection,
    directory: DirectoryId,
    metadata: log::MetadataList,
) -> rusqlite::Result<()> {
    save::directory(connection, directory)?;
    let (bucket, before) = bucket_and_weight(connection, directory)?;
    let weight = amount(entry_weight(metadata.encoded_len() as u64))?;
    adjust_entry_count(connection, bucket, weight - amount(before)?)?;
    let statement = "UPDATE directories SET metadata = ?2 WHERE directory_id = ?1";
    row::execute(connection, statement, (sql(directory), sql(Encoded(metadata))))
}

/// Whether a user has asked for the directory itself, or has given it metadata.
pub(crate) fn is_explicit(connection: &Connection, directory: DirectoryId) -> rusqlite::Result<bool> {
    row::one(connection, "SELECT length(metadata) > 0 FROM directories WHERE directory_id = ?1", [sql(directory)])
}

pub(in crate::model) fn make_explicit(connection: &Connection, directory: DirectoryId) -> rusqlite::Result<()> {
    save::directory(connection, directory)?;
    let statement = "UPDATE directories SET metadata = ?2 WHERE directory_id = ?1 AND metadata = x''";
    let metadata = log::MetadataList { explicit: true, ..log::MetadataList::default() };
    row::execute(connection, statement, (sql(directory), sql(Encoded(metadata))))
}

/// The bucket of a directory, and the directory's entry weight.
pub(crate) fn bucket_and_weight(connection: &Connection, directory: DirectoryId) -> rusqlite::Result<(BucketId, u64)> {
    let query = "SELECT bucket_id, length(metadata) FROM directories WHERE directory_id = ?1";
    let (bucket, metadata_bytes) = row::one(connection, query, [sql(directory)])?;
    Ok((bucket, entry_weight(metadata_bytes)))
}

pub(crate) fn parent_of(connection: &Connection, directory: DirectoryId) -> rusqlite::Result<DirectoryId> {
    row::one(connection, "SELECT parent_id FROM directories WHERE directory_id = ?1", [sql(directory)])
}

/// Moves a directory with everything in it: changes one row, and the totals of the directories above.
pub(in crate::model) fn move_directory(
    connection: &Connection,
    directory: DirectoryId,
    parent: DirectoryId,
    name: &str,
) -> rusqlite::Result<()> {
    save::before_move(connection, directory, Some((parent, name)))?;
    let inside = subtree_totals::of(connection, directory)?;
    subtree_totals::subtract(connection, parent_of(connection, directory)?, inside)?;
    row::execute(
        connection,
        "UPDATE directories SET parent_id = ?2, name = ?3 WHERE directory_id = ?1",
        (sql(directory), sql(parent), name),
    )?;
    subtree_totals::add(connection, parent, SubtreeTotals::for_directory(name, inside))
}

pub(in crate::model) fn remove(connection: &Connection, directory: DirectoryId) -> rusqlite::Result<()> {
    save::before_move(connection, directory, None)?;
    let statement = "DELETE FROM directories WHERE directory_id = ?1 RETURNING bucket_id, length(metadata)";
    let (bucket, metadata_bytes) = row::one(connection, statement, [sql(directory)])?;
    adjust_entry_count(connection, bucket, -amount(entry_weight(metadata_bytes))?)
}

/// Creates the file `name` in `directory`, pointing at `version`. The name must be unused.
pub(in crate::model) fn link(
    connection: &Connection,
    directory: DirectoryId,
    name: &str,
    version: VersionId,
) -> rusqlite::Result<()> {
    save::before_link(connection, directory, name, version)?;
    row::execute(
        connection,
        "INSERT INTO files (directory_id, name, version_id) VALUES (?1, ?2, ?3)",
        (sql(directory), name, sql(version)),
    )?;
    subtree_totals::add(connection, directory, SubtreeTotals::file(name, size(connection, version)?))
}

/// Removes the file `name` from `directory`. Its version must still have a row.
pub(in crate::model) fn unlink(connection: &Connection, directory: DirectoryId, name: &str) -> rusqlite::Result<()> {
    save::before_unlink(connection, directory, name)?;
    let version = row::one(
        connection,
        "DELETE FROM files WHERE directory_id = ?1 AND name = ?2 RETURNING version_id",
        (sql(directory), name),
    )?;
    subtree_totals::subtract(connection, directory, SubtreeTotals::file(name, size(connection, version)?))
}

/// Size of a version, in bytes.
fn size(connection: &Connection, version: VersionId) -> rusqlite::Result<u64> {
    row::one(connection, "SELECT size_bytes FROM versions WHERE version_id = ?1", [sql(version)])
}
