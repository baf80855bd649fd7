//! Saves entries before they change. These functions do nothing in a bucket without snapshots.
//!
//! Invariant: a directory is saved with every change below it, because its totals change. A comparison therefore finds
//! all changes by following saved names from the top.

use common::ids::{BucketId, DirectoryId, VersionId};
use proto::names_log::v1::{MetadataList, SavedAttributes};
use raft_server::row::{self, Encoded, TableRow, sql};
use rusqlite::Connection;

use crate::core::node::{Content, NameIn};
use crate::model::command_cache;
use crate::model::names::linked;
use crate::model::schema::TRASH;
use crate::model::snapshots::saved::{Saved, previous};
use crate::model::snapshots::snapshot::{self, View};
use crate::model::snapshots::view::Named;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;
use crate::model::versions::version;

const TABLES: AddedAt = AddedAt(old_levels::SNAPSHOTS);

/// Saves a directory and its ancestors. Returns its bucket and that bucket's newest snapshot.
pub(crate) fn directory(tables: &Connection, mut id: DirectoryId) -> rusqlite::Result<Option<(BucketId, u64)>> {
    let query = "SELECT bucket_id, snapshot_id FROM directories CROSS JOIN snapshots s USING (bucket_id)
                 WHERE directory_id = ?1 AND s.name IS NOT NULL ORDER BY snapshot_id DESC LIMIT 1";
    let read = || TABLES.first(tables, query, [sql(id)]);
    let found = command_cache::get_or_read(tables, |cache| &mut cache.directories.newest_snapshots, &id, read)?;
    let Some((bucket, newest)) = found else { return Ok(None) };
    while let Some((parent, name)) = View::LIVE.place_of(tables, id)?
        && save(tables, newest, parent, &name)?
    {
        id = parent;
    }
    Ok(Some((bucket, newest)))
}

/// Call this before the directory `name` is created in `parent`, or the metadata of the file `name` changes.
pub(crate) fn name(tables: &Connection, parent: DirectoryId, name: &str) -> rusqlite::Result<()> {
    directory(tables, parent)?.map_or(Ok(()), |(_, newest)| save(tables, newest, parent, name).map(drop))
}

/// Call this before the directory `id` is removed, or moved to the place `to`.
pub(crate) fn before_move(
    tables: &Connection,
    id: DirectoryId,
    to: Option<(DirectoryId, &str)>,
) -> rusqlite::Result<()> {
    let Some((_, newest)) = directory(tables, id)? else { return Ok(()) };
    if let Some((parent, name)) = to {
        directory(tables, parent)?;
        save(tables, newest, parent, name)?;
    }
    let from = View::LIVE.place_of(tables, id)?.filter(|(parent, name)| to != Some((*parent, name)));
    from.map_or(Ok(()), |(parent, name)| forget_absence(tables, parent, &name))
}

/// Call this before the file `name` is created in `parent`.
pub(crate) fn before_link(tables: &Connection, parent: DirectoryId, name: &str, id: VersionId) -> rusqlite::Result<()> {
    let Some((_, newest)) = directory(tables, parent)? else { return Ok(()) };
    save(tables, newest, parent, name)?;
    // The new file takes the key of an aliased file.
    if let Some((alias, _)) = View::LIVE.find_alias(tables, parent, name)? {
        save(tables, newest, parent, &alias)?;
    }
    let statement = "UPDATE saved_entries SET moved_directory_id = ?2, moved_name = ?3 WHERE version_id = ?1";
    row::execute(tables, statement, (sql(id), sql(parent), name))
}

/// Call this before the file `name` is removed from `parent`.
pub(crate) fn before_unlink(tables: &Connection, parent: DirectoryId, name: &str) -> rusqlite::Result<()> {
    let Some((bucket, mut id_max)) = directory(tables, parent)? else { return Ok(()) };
    // A snapshot in which the directory was already in the trash must not hold the file.
    while let Some(snapshot) = snapshot::newest(tables, bucket, id_max)?
        && previous(tables, NameIn { directory: parent, name }, row::NUMBER_MAX)? < snapshot.id
    {
        match View::of(&snapshot).top_of(tables, parent)? {
            Some((above, item)) if above.get() == TRASH => {
                id_max = previous(tables, NameIn { directory: above, name: &item }, snapshot.id)?
            }
            _ => return save(tables, snapshot.id, parent, name).map(drop),
        }
    }
    forget_absence(tables, parent, name)
}

/// Saves the live entry of a name for the snapshot `id`. Returns false if the name is already saved.
fn save(tables: &Connection, id: u64, directory: DirectoryId, name: &str) -> rusqlite::Result<bool> {
    if previous(tables, NameIn { directory, name }, row::NUMBER_MAX)? >= id {
        return Ok(false);
    }
    let (mut version, mut rest, mut child, mut attributes) = (None, None, None, SavedAttributes::default());
    match View::LIVE.entry(tables, directory, name)? {
        Some(Named { content: Content::Version(id), rest: of_alias }) => {
            let row = version::referenced(tables, id)?;
            let linked_file = linked::file_at(tables, NameIn { directory, name })?;
            attributes.metadata = Some(MetadataList { linked_file, ..row.metadata.0 });
            (version, rest) = (Some(id), of_alias);
        }
        Some(Named { content: Content::Directory(id), .. }) => {
            (child, attributes) = (Some(id), View::LIVE.directory(tables, id)?);
        }
        None => {}
    }
    let (name, attributes) = (name.to_owned(), Encoded(attributes));
    Saved { directory, name, snapshot: id, version, rest, child, attributes, moved_directory: None, moved_name: None }
        .insert(tables)
        .map(|()| true)
}

/// A name that is about to be free needs no row that says so. Temporary files therefore leave nothing behind.
fn forget_absence(tables: &Connection, directory: DirectoryId, name: &str) -> rusqlite::Result<()> {
    let statement = "DELETE FROM saved_entries
                     WHERE directory_id = ?1 AND name = ?2 AND snapshot_id = ?3 AND version_id IS NULL AND child_id IS NULL";
    row::execute(
        tables,
        statement,
        (sql(directory), name, sql(previous(tables, NameIn { directory, name }, row::NUMBER_MAX)?)),
    )
}
