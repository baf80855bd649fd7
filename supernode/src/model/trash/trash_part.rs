//! Parts of a deleted directory: the files and directories below it, which have no trash rows of their own.

use common::ids::{DirectoryId, VersionId};
use common::path::RemotePath;
use consensus::level_of_tables;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::node::Content;
use crate::model::names::tree;
use crate::model::trash::trash_item::Item;
use crate::model::upgrade::old_levels;

/// A file or directory inside a deleted directory.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub(crate) parent: DirectoryId,
    pub(crate) name: String,
    pub(crate) content: Content,
}

/// Returns the part of `item` that was at `path`. Returns `None` unless `item` is a directory that was an ancestor of
/// `path` and contains that entry.
pub(crate) fn find(connection: &Connection, item: &Item, path: &RemotePath) -> rusqlite::Result<Option<Part>> {
    if level_of_tables(connection)? < old_levels::TRASH_PARTS {
        return Ok(None);
    }
    let Content::Directory(mut parent) = item.content()? else {
        return Ok(None);
    };
    let top = item.original_path()?;
    let mut names: Vec<&str> = path.components().skip(top.components().count()).collect();
    let Some(name) = names.pop().filter(|_| top.contains(path)) else {
        return Ok(None);
    };
    for name in names {
        match tree::child(connection, parent, name)? {
            Some(child) => parent = child,
            None => return Ok(None),
        }
    }
    Ok(entry(connection, parent, name)?.map(|content| Part { parent, name: name.to_owned(), content }))
}

/// The file or directory `name` in `parent`.
pub(crate) fn entry(connection: &Connection, parent: DirectoryId, name: &str) -> rusqlite::Result<Option<Content>> {
    match tree::child(connection, parent, name)? {
        Some(directory) => Ok(Some(Content::Directory(directory))),
        None => Ok(tree::file(connection, parent, name)?.map(Content::Version)),
    }
}

/// The first `limit` files and directories in `parent` whose names sort after `after`.
pub(crate) fn children(
    connection: &Connection,
    parent: DirectoryId,
    after: &str,
    limit: usize,
) -> rusqlite::Result<Vec<Part>> {
    let parameters = || (sql(parent), after, sql(limit as u64));
    let query = "SELECT name, version_id FROM files WHERE directory_id = ?1 AND name > ?2 ORDER BY name LIMIT ?3";
    let files: Vec<(String, VersionId)> = row::all(connection, query, parameters())?;
    let query = "SELECT name, directory_id FROM directories WHERE parent_id = ?1 AND name > ?2 ORDER BY name LIMIT ?3";
    let directories: Vec<(String, DirectoryId)> = row::all(connection, query, parameters())?;

    let files = files.into_iter().map(|(name, id)| (name, Content::Version(id)));
    let directories = directories.into_iter().map(|(name, id)| (name, Content::Directory(id)));
    let mut parts: Vec<Part> = files.chain(directories).map(|(name, content)| Part { parent, name, content }).collect();
    parts.sort_by(|one, other| one.name.cmp(&other.name));
    parts.truncate(limit);
    Ok(parts)
}
