//! Rows of saved entries.
//!
//! Invariant: a row belongs to the newest snapshot at the time of the change, and also serves the earlier ones back to
//! the previous row of its name.

use common::ids::{DirectoryId, VersionId};
use proto::names_log::v1::SavedAttributes;
use raft_server::row::{self, Encoded, sql};
use rusqlite::Connection;

use crate::core::node::NameIn;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::SNAPSHOTS);

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Saved in saved_entries {
        pub(crate) directory: DirectoryId = directory_id,
        pub(crate) name: String,
        pub(crate) snapshot: u64 = snapshot_id,
        pub(crate) version: Option<VersionId> = version_id,
        pub(crate) rest: Option<String>,
        pub(crate) child: Option<DirectoryId> = child_id,
        pub(crate) attributes: Encoded<SavedAttributes>,
        pub(crate) moved_directory: Option<DirectoryId> = moved_directory_id,
        pub(crate) moved_name: Option<String>,
    }
}

/// The first row of the version from the snapshot `first` on.
pub(crate) fn of_version(tables: &Connection, id: VersionId, first: u64) -> rusqlite::Result<Option<Saved>> {
    let query = "SELECT * FROM saved_entries WHERE version_id = ?1 AND snapshot_id >= ?2 ORDER BY snapshot_id LIMIT 1";
    TABLES.first(tables, query, (sql(id), sql(first)))
}

pub(crate) fn last_of_version(tables: &Connection, id: VersionId) -> rusqlite::Result<Option<Saved>> {
    row::first(tables, "SELECT * FROM saved_entries WHERE version_id = ?1 ORDER BY snapshot_id DESC LIMIT 1", [sql(id)])
}

/// The first row of the directory from the snapshot `first` on.
pub(crate) fn of_directory(tables: &Connection, id: DirectoryId, first: u64) -> rusqlite::Result<Option<Saved>> {
    let query = "SELECT * FROM saved_entries WHERE child_id = ?1 AND snapshot_id >= ?2 ORDER BY snapshot_id LIMIT 1";
    row::first(tables, query, (sql(id), sql(first)))
}

/// The snapshot of the last row of a name before the snapshot `end`, or 0.
pub(super) fn previous(tables: &Connection, NameIn { directory, name }: NameIn<'_>, end: u64) -> rusqlite::Result<u64> {
    let query = "SELECT snapshot_id FROM saved_entries WHERE directory_id = ?1 AND name = ?2 AND snapshot_id < ?3
                 ORDER BY snapshot_id DESC LIMIT 1";
    Ok(row::first(tables, query, (sql(directory), name, sql(end)))?.unwrap_or(0))
}
