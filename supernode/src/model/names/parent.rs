//! One step up the live tree.

use common::ids::DirectoryId;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::model::command_cache;

/// The parent and the name of the directory `id`, if it has a row.
pub(in crate::model) fn with_name(
    tables: &Connection,
    id: DirectoryId,
) -> rusqlite::Result<Option<(DirectoryId, String)>> {
    let read = || row::first(tables, "SELECT parent_id, name FROM directories WHERE directory_id = ?1", [sql(id)]);
    command_cache::get_or_read(tables, |cache| &mut cache.directories.places, &id, read)
}
