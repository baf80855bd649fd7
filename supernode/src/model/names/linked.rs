//! Tells the files that have had hard links from those that were only renamed, by a bit in their ids. Only the former
//! are indexed by id, so a rename costs nothing here. Works at every feature level.

use common::ids::VersionId;
use raft_server::row::{NUMBER_MAX, sql};
use rusqlite::Connection;

use crate::core::node::NameIn;
use crate::model::levels;
use crate::model::upgrade::added::AddedAt;

const TABLES: AddedAt = AddedAt(levels::FULL_RESTORES);
/// No version id has this bit. The condition of the index `linked_names` repeats it.
const LINKED: u64 = 1 << 62;

/// Gives the file at `place`, whose id is `file`, the id of a linked file. Returns that id.
pub(in crate::model) fn mark(tables: &Connection, place: NameIn<'_>, file: VersionId) -> rusqlite::Result<VersionId> {
    if file.get() >= LINKED || !TABLES.exist(tables)? {
        return Ok(file);
    }
    let id = VersionId::new(file.get() | LINKED);
    let statement = "UPDATE file_names SET file_id = ?3 WHERE directory_id = ?1 AND name = ?2";
    TABLES.execute(tables, statement, (sql(place.directory), place.name, sql(id))).map(|()| id)
}

/// The id of the file at `place`, if it has had hard links. Otherwise 0.
pub(in crate::model) fn file_at(tables: &Connection, place: NameIn<'_>) -> rusqlite::Result<u64> {
    let query = "SELECT file_id FROM file_names WHERE directory_id = ?1 AND name = ?2";
    Ok(TABLES.first(tables, query, (sql(place.directory), place.name))?.filter(|id: &u64| *id >= LINKED).unwrap_or(0))
}

/// Like [`file_at`], for the name whose current version is `id` and has the inode `number`.
pub(crate) fn file_of(tables: &Connection, id: VersionId, number: u64) -> rusqlite::Result<u64> {
    let query = "SELECT file_id FROM file_names CROSS JOIN files USING (directory_id, name)
                 WHERE number = ?1 AND version_id = ?2";
    Ok(TABLES
        .first(tables, query, (sql(number.min(NUMBER_MAX)), sql(id)))?
        .filter(|id: &u64| *id >= LINKED)
        .unwrap_or(0))
}

/// The id that the copies of the names of `file` share, if the operation `copy_id` makes them.
pub(crate) fn id_of_copy(file: u64, copy_id: u64) -> u64 {
    let mut bytes = [0; 8];
    blake3::Hasher::new().update(&file.to_le_bytes()).update(&copy_id.to_le_bytes()).finalize_xof().fill(&mut bytes);
    LINKED + u64::from_le_bytes(bytes) % LINKED
}
