//! The change time (ctime) that a mount sees. Versions, directories and the names of linked files each store the time
//! that their writer gave to the last change, and the [`Commit`] of that change.
//!
//! Invariant: a change is never dated before a mount could see it, because incremental backups would skip it. The
//! writing mount sees its change at once, and keeps its own time. For all others, the change dates from its commit.

use common::ids::DirectoryId;
use consensus::level_of_tables;
use proto::names_log::v1::Commit;
use raft_server::row::{self, Encoded, sql};
use rusqlite::Connection;

use crate::model::apply_context::ApplyContext;
use crate::model::levels;
use crate::model::versions::version::Version;

/// A viewer that has written nothing.
pub(crate) const OTHER_MOUNT: u64 = 0;

/// Returns `None` for a command from before [`levels::CHANGE_TIMES`].
pub(crate) fn commit_of(at: ApplyContext<'_>) -> Option<Commit> {
    at.proposed_nanos.map(|nanos| Commit { nanos, mount_id: at.mount.id.unwrap_or(OTHER_MOUNT) })
}

/// The time at which the mount `viewer` sees a change that its writer has dated `written_nanos`.
pub(crate) fn seen_by(viewer: u64, written_nanos: i64, commit: Commit) -> i64 {
    let is_own = viewer != OTHER_MOUNT && viewer == commit.mount_id;
    if is_own || commit == Commit::default() { written_nanos } else { written_nanos.max(commit.nanos) }
}

/// The writer's time for a change of `current`. A delayed change must not date back the later one of another writer.
pub(crate) fn after(at: ApplyContext<'_>, current: &Version, written_nanos: i64) -> i64 {
    let of_other = current.metadata.0.commit.filter(|commit| Some(commit.mount_id) != at.mount.id);
    of_other.map_or(written_nanos, |commit| written_nanos.max(commit.nanos))
}

/// A row of `directory_inodes`.
pub(in crate::model) struct DirectoryInode {
    /// Set if a mount has chosen the number.
    pub(in crate::model) number: Option<u64>,
    pub(in crate::model) modified_nanos: i64,
    pub(in crate::model) changed_nanos: i64,
    pub(in crate::model) commit: Commit,
}

impl DirectoryInode {
    pub(in crate::model) fn find(tables: &Connection, id: DirectoryId) -> rusqlite::Result<Option<Self>> {
        let commit = column(tables)?;
        let query = format!(
            "SELECT number, modified_nanos, changed_nanos, {commit} FROM directory_inodes WHERE directory_id = ?1"
        );
        row::first(tables, &query, [sql(id)])
    }
}

impl row::FromRow for DirectoryInode {
    fn from_row(row: &rusqlite::Row<'_>) -> rusqlite::Result<Self> {
        let mut at = 0;
        Ok(Self {
            number: row::next(row, &mut at)?,
            modified_nanos: row::next(row, &mut at)?,
            changed_nanos: row::next(row, &mut at)?,
            commit: row::next::<Encoded<Commit>>(row, &mut at)?.0,
        })
    }
}

/// Selects the commit of a row of `directory_inodes` or `file_names`.
pub(in crate::model) fn column(tables: &Connection) -> rusqlite::Result<&'static str> {
    Ok(if level_of_tables(tables)? >= levels::CHANGE_TIMES { "last_commit" } else { "x''" })
}
