//! Lists a directory with everything in it, for the feed's records of its move, deletion or restore.

use common::ids::{DirectoryId, VersionId};
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::model::names::subtree_totals;

/// The most entries that one operation records. Other writes wait meanwhile (P10).
pub(crate) const ENTRIES_MAX: u64 = if cfg!(test) { 20 } else { 100_000 };
/// The limit on the paths of these entries together.
const PATH_BYTES_MAX: u64 = 32 << 20;

/// Paths and keys are relative to the directory, and begin with a slash. The directory itself has the empty path.
#[derive(Default)]
pub(crate) struct Subtree {
    /// Parents first.
    pub(crate) directories: Vec<String>,
    pub(crate) files: Vec<File>,
}

pub(crate) struct File {
    pub(crate) path: String,
    pub(crate) key: String,
    pub(crate) version: VersionId,
}

/// Whether the directory `top` is within the limits, if its own path has `path_bytes`.
pub(crate) fn fits(tables: &Connection, top: DirectoryId, path_bytes: usize) -> rusqlite::Result<bool> {
    let totals = subtree_totals::of(tables, top)?;
    let entries_max = ENTRIES_MAX.min(PATH_BYTES_MAX / (path_bytes as u64 + totals.longest).max(1));
    let mut entries = totals.files;
    let mut pending = vec![top];
    while entries <= entries_max
        && let Some(directory) = pending.pop()
    {
        let below = subdirectories(tables, directory, entries_max - entries + 1)?;
        entries += below.len() as u64;
        pending.extend(below.into_iter().map(|(_, id)| id));
    }
    Ok(entries <= entries_max)
}

/// Call this only for a directory that [`fits`].
pub(crate) fn read(tables: &Connection, top: DirectoryId) -> rusqlite::Result<Subtree> {
    let query = "SELECT name, coalesce(rest, name), version_id FROM files LEFT JOIN aliases USING (directory_id, name)
                 WHERE directory_id = ?1 ORDER BY name";
    let mut tree = Subtree::default();
    let mut pending = vec![(String::new(), top)];
    while let Some((path, directory)) = pending.pop() {
        for (name, rest, version) in row::all::<(String, String, VersionId)>(tables, query, [sql(directory)])? {
            tree.files.push(File { path: format!("{path}/{name}"), key: format!("{path}/{rest}"), version });
        }
        let below = subdirectories(tables, directory, row::NUMBER_MAX)?;
        pending.extend(below.into_iter().rev().map(|(name, id)| (format!("{path}/{name}"), id)));
        tree.directories.push(path);
    }
    Ok(tree)
}

fn subdirectories(
    tables: &Connection,
    parent: DirectoryId,
    limit: u64,
) -> rusqlite::Result<Vec<(String, DirectoryId)>> {
    let query = "SELECT name, directory_id FROM directories WHERE parent_id = ?1 ORDER BY name LIMIT ?2";
    row::all(tables, query, (sql(parent), sql(limit)))
}
