//! Estimates the files of a walk from the totals of directories.
//!
//! Invariant (P9): only the totals of trees that are visible as a whole count.

use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::model::names::walk::Start;
use crate::model::schema::ROOT;

/// A walk over more visible subtrees has no estimate, because each page would look them all up.
const SUBTREES_MAX: usize = 1000;

/// The number of visible files below `start`. For an administrator in `/`, it includes directory markers.
pub(super) fn count_files(connection: &Connection, start: &Start) -> rusqlite::Result<Option<u64>> {
    if start.visible.subtrees().nth(SUBTREES_MAX).is_some() {
        return Ok(None);
    }
    let mut files = 0;
    let mut counted: Option<&str> = None;
    for subtree in start.visible.subtrees() {
        // The subtrees are sorted, so those inside another one follow it.
        if counted.is_none_or(|outer| !subtree.starts_with(outer)) {
            files += count_subtree(connection, start, subtree)?;
            counted = Some(subtree.as_str());
        }
    }
    Ok(Some(files))
}

/// `subtree` is the relative path of a directory or a file, with a trailing slash. It need not exist.
fn count_subtree(connection: &Connection, start: &Start, subtree: &str) -> rusqlite::Result<u64> {
    let mut directory = start.directory;
    let mut names = subtree.split_terminator('/');
    while let Some(name) = names.next() {
        let Some(child) = start.view.child(connection, directory, name)? else {
            let is_file = names.next().is_none() && start.view.file(connection, directory, name)?.is_some();
            return Ok(u64::from(is_file));
        };
        directory = child;
    }
    if directory.get() == ROOT {
        let query = "SELECT coalesce(sum(files_below), 0) FROM directories WHERE parent_id = ?1";
        return row::one(connection, query, [sql(directory)]);
    }
    let totals = start.view.directory(connection, directory)?;
    Ok(totals.files_below.saturating_sub(totals.markers_below))
}
