//! Directories and files: resolves, creates and moves paths.
//!
//! Invariant: a directory is one row (parent, name), so moving it moves everything below it. A name in a directory is a
//! file or a directory, never both. Callers must resolve a path with [`lookup`] before they use this module to change
//! it. Every change first saves what the snapshots still need.

use common::ids::{BucketId, DirectoryId, VersionId};
use common::path::RemotePath;
use prost::Message;
use proto::names_log::v1 as log;
use raft_server::row::{self, Encoded, amount, sql};
use rusqlite::Connection;

use crate::core::metadata::entry_weight;
use crate::core::node::NameIn;
use crate::core::publication::Target;
use crate::model::access::user::{self, UsageDelta};
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::names::subtree_totals::{self, SubtreeTotals};
use crate::model::snapshots::save;
use crate::model::snapshots::snapshot::View;
use crate::model::{command_cache, counter};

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

/// Like [`lookup`], for a path whose parent is known.
pub(crate) fn lookup_in(connection: &Connection, view: View, place: NameIn<'_>) -> rusqlite::Result<PathLookup> {
    let NameIn { directory, name } = place;
    if let Some(version) = view.file(connection, directory, name)? {
        return Ok(PathLookup::File { directory, version });
    }
    let nothing = || PathLookup::Nothing { above: directory, missing: vec![name.to_owned()] };
    Ok(view.child(connection, directory, name)?.map_or_else(nothing, PathLookup::Directory))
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
        insert(connection, NewDirectory { id, bucket, parent: current, name, wall_millis, inside, metadata: &[] })?;
        current = id;
    }
    if !names.is_empty() {
        subtree_totals::add(connection, above, inside)?;
        adjust_entry_count(connection, bucket, amount(names.len() as u64)?)?;
    }
    Ok(current)
}

/// Creates one directory with its encoded `metadata`. Needs feature level `SHARING`.
pub(in crate::model) fn create_directory(
    connection: &Connection,
    bucket: &Bucket,
    place: NameIn<'_>,
    wall_millis: u64,
    metadata: &[u8],
) -> rusqlite::Result<DirectoryId> {
    let NameIn { directory: parent, name } = place;
    let id = DirectoryId::new(counter::DIRECTORY.next(connection)?);
    let inside = SubtreeTotals::NOTHING;
    insert(connection, NewDirectory { id, bucket: bucket.id, parent, name, wall_millis, inside, metadata })?;
    subtree_totals::add(connection, parent, SubtreeTotals::for_directory(name, inside))?;
    user::adjust_usage(connection, bucket.owner, UsageDelta { entries: 1, ..UsageDelta::default() })?;
    // The bucket's trigger has counted the directory without its metadata.
    bucket::charge(connection, bucket.id, 0, amount(entry_weight(metadata.len() as u64) - 1)?)?;
    Ok(id)
}

/// Adds `entries` to the entry count of the bucket's owner.
fn adjust_entry_count(connection: &Connection, bucket: BucketId, entries: i64) -> rusqlite::Result<()> {
    if entries == 0 {
        return Ok(());
    }
    let owner = bucket::owner(connection, bucket)?;
    user::adjust_usage(connection, owner, UsageDelta { entries, ..UsageDelta::default() })
}

pub(in crate::model) struct NewDirectory<'a> {
    pub(in crate::model) id: DirectoryId,
    pub(in crate::model) bucket: BucketId,
    pub(in crate::model) parent: DirectoryId,
    pub(in crate::model) name: &'a str,
    pub(in crate::model) wall_millis: u64,
    pub(in crate::model) inside: SubtreeTotals,
    /// An encoded `MetadataList`.
    pub(in crate::model) metadata: &'a [u8],
}

/// Inserts the row of one directory. Does not update the totals of its ancestors or its owner's entry count.
pub(in crate::model) fn insert(connection: &Connection, new: NewDirectory<'_>) -> rusqlite::Result<()> {
    let NewDirectory { id, bucket, parent, name, wall_millis, inside, metadata } = new;
    save::name(connection, parent, name)?;
    command_cache::forget_directories(connection);
    row::execute(
        connection,
        "INSERT INTO directories (directory_id, bucket_id, parent_id, name, created_wall_millis, metadata,
         files_below, bytes_below, longest_below, deepest_below) VALUES (?1, ?2, ?3, ?4, ?5, ?6, 0, 0, ?7, ?8)",
        (sql(id), sql(bucket), sql(parent), name, sql(wall_millis), metadata, sql(inside.longest), sql(inside.deepest)),
    )
}

pub(crate) fn metadata(connection: &Connection, directory: DirectoryId) -> rusqlite::Result<log::MetadataList> {
    let query = "SELECT metadata FROM directories WHERE directory_id = ?1";
    let read = || Ok(row::one::<Encoded<log::MetadataList>>(connection, query, [sql(directory)])?.0);
    command_cache::get_or_read(connection, |cache| &mut cache.directories.metadata, &directory, read)
}

/// Keeps the directory's arrival.
pub(in crate::model) fn set_metadata(
    connection: &Connection,
    directory: DirectoryId,
    new: log::MetadataList,
) -> rusqlite::Result<()> {
    let arrival = metadata(connection, directory)?.arrival;
    store_metadata(connection, directory, log::MetadataList { arrival, ..new })
}

pub(super) fn store_metadata(
    connection: &Connection,
    directory: DirectoryId,
    metadata: log::MetadataList,
) -> rusqlite::Result<()> {
    save::directory(connection, directory)?;
    let (bucket, before) = bucket_and_weight(connection, directory)?;
    let weight = amount(entry_weight(metadata.encoded_len() as u64))?;
    adjust_entry_count(connection, bucket, weight - amount(before)?)?;
    command_cache::with(connection, |cache| cache.directories.metadata.remove(&directory));
    let statement = "UPDATE directories SET metadata = ?2 WHERE directory_id = ?1";
    row::execute(connection, statement, (sql(directory), sql(Encoded(metadata))))
}

/// Whether a user has asked for the directory itself, or has given it metadata.
pub(crate) fn is_explicit(connection: &Connection, directory: DirectoryId) -> rusqlite::Result<bool> {
    let stored = log::MetadataList { arrival: None, ..metadata(connection, directory)? };
    Ok(stored.explicit || (!stored.inherited && stored.encoded_len() > 0))
}

pub(in crate::model) fn make_explicit(connection: &Connection, directory: DirectoryId) -> rusqlite::Result<()> {
    save::directory(connection, directory)?;
    if is_explicit(connection, directory)? {
        return Ok(());
    }
    set_metadata(connection, directory, log::MetadataList { explicit: true, ..metadata(connection, directory)? })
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
    command_cache::forget_directories(connection);
    row::execute(
        connection,
        "UPDATE directories SET parent_id = ?2, name = ?3 WHERE directory_id = ?1",
        (sql(directory), sql(parent), name),
    )?;
    subtree_totals::add(connection, parent, SubtreeTotals::for_directory(name, inside))
}

pub(in crate::model) fn remove(connection: &Connection, directory: DirectoryId) -> rusqlite::Result<()> {
    save::before_move(connection, directory, None)?;
    let (bucket, weight) = bucket_and_weight(connection, directory)?;
    command_cache::forget_directories(connection);
    row::execute(connection, "DELETE FROM directories WHERE directory_id = ?1", [sql(directory)])?;
    adjust_entry_count(connection, bucket, -amount(weight)?)
}

/// Creates the file `name` in `directory`, pointing at `version`. The name must be unused.
pub(in crate::model) fn link(
    connection: &Connection,
    directory: DirectoryId,
    name: &str,
    version: VersionId,
) -> rusqlite::Result<()> {
    insert_file(connection, NameIn { directory, name }, version)?;
    subtree_totals::add(connection, directory, SubtreeTotals::file(name, size(connection, version)?))
}

/// Removes the file `name` from `directory`. Its version must still have a row.
pub(in crate::model) fn unlink(connection: &Connection, directory: DirectoryId, name: &str) -> rusqlite::Result<()> {
    let query =
        "SELECT size_bytes FROM files CROSS JOIN versions USING (version_id) WHERE directory_id = ?1 AND name = ?2";
    let size_bytes = row::one(connection, query, (sql(directory), name))?;
    delete_file(connection, NameIn { directory, name })?;
    subtree_totals::subtract(connection, directory, SubtreeTotals::file(name, size_bytes))
}

/// Moves the file `version` to the unused name `to`.
pub(super) fn move_file(
    connection: &Connection,
    from: NameIn<'_>,
    to: NameIn<'_>,
    version: VersionId,
) -> rusqlite::Result<()> {
    if from.directory != to.directory {
        unlink(connection, from.directory, from.name)?;
        return link(connection, to.directory, to.name, version);
    }
    delete_file(connection, from)?;
    insert_file(connection, to, version)?;
    // Only the length of the name can change the totals.
    subtree_totals::add(connection, to.directory, SubtreeTotals { files: 0, ..SubtreeTotals::file(to.name, 0) })
}

fn insert_file(connection: &Connection, place: NameIn<'_>, version: VersionId) -> rusqlite::Result<()> {
    save::before_link(connection, place.directory, place.name, version)?;
    let statement = "INSERT INTO files (directory_id, name, version_id) VALUES (?1, ?2, ?3)";
    row::execute(connection, statement, (sql(place.directory), place.name, sql(version)))
}

fn delete_file(connection: &Connection, place: NameIn<'_>) -> rusqlite::Result<()> {
    save::before_unlink(connection, place.directory, place.name)?;
    let statement = "DELETE FROM files WHERE directory_id = ?1 AND name = ?2";
    row::execute(connection, statement, (sql(place.directory), place.name))
}

/// Size of a version, in bytes.
fn size(connection: &Connection, version: VersionId) -> rusqlite::Result<u64> {
    row::one(connection, "SELECT size_bytes FROM versions WHERE version_id = ?1", [sql(version)])
}
