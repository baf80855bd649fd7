//! Names the versions that snapshots have, for the reports of lost content, and removes written-off ones.

use std::collections::BTreeMap;

use common::ids::VersionId;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::node::NameIn;
use crate::model::names::subtree_totals::PATH_DEPTH_MAX;
use crate::model::snapshots::held;
use crate::model::snapshots::saved::{self, Saved};
use crate::model::snapshots::snapshot::{self, Snapshot, View};
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;
use crate::model::versions::version::Version;

const TABLES: AddedAt = AddedAt(old_levels::SNAPSHOTS);

/// Calls `select` for each saved entry of `version` and each snapshot that it serves, newest first, until it returns a
/// value.
fn find<T>(
    tables: &Connection,
    version: &Version,
    mut select: impl FnMut(&Saved, &Snapshot) -> rusqlite::Result<Option<T>>,
) -> rusqlite::Result<Option<T>> {
    let query = "SELECT * FROM saved_entries WHERE version_id = ?1 ORDER BY snapshot_id DESC";
    for saved in row::all::<Saved>(tables, query, [sql(version.id)])? {
        let after = saved::previous(tables, NameIn { directory: saved.directory, name: &saved.name }, saved.snapshot)?;
        let mut id_max = saved.snapshot;
        while let Some(snapshot) = snapshot::newest(tables, version.bucket, id_max)?.filter(|it| it.id > after) {
            if let Some(found) = select(&saved, &snapshot)? {
                return Ok(Some(found));
            }
            id_max = snapshot.id - 1;
        }
    }
    Ok(None)
}

/// The path `/BUCKET@NAME/PATH` of `version` in the newest snapshot that has a saved entry of it.
pub(crate) fn path_of(tables: &Connection, version: &Version) -> rusqlite::Result<Option<String>> {
    find(tables, version, |saved, snapshot| {
        let Some(directory) = View::of(snapshot).path_of(tables, saved.directory)? else { return Ok(None) };
        let path = format!("{directory}/{}", saved.name);
        let parts = path.trim_start_matches('/').split_once('/');
        Ok(parts.map(|(bucket, below)| format!("/{bucket}@{}/{below}", snapshot.name)))
    })
}

/// Whether a saved entry refers to `blob`, or to a version that shares its content.
pub(crate) fn is_needed(tables: &Connection, blob: VersionId) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM saved_entries WHERE version_id = ?1)
                     OR EXISTS (SELECT 1 FROM extents CROSS JOIN saved_entries USING (version_id) WHERE blob_id = ?1)";
    row::one::<bool>(tables, query, [sql(blob)])
}

/// Removes the saved entries of `version` from all snapshots, even from locked ones. Works at every feature level.
pub(crate) fn remove(tables: &Connection, version: &Version) -> rusqlite::Result<()> {
    if !TABLES.exist(tables)? {
        return Ok(());
    }
    // A directory's row can serve several snapshots, and counts the file once.
    let mut ancestors = BTreeMap::new();
    find(tables, version, |saved, snapshot| {
        let mut id = saved.directory;
        for _ in 0..=PATH_DEPTH_MAX {
            let Some(above) = saved::of_directory(tables, id, snapshot.id)? else { break };
            id = above.directory;
            ancestors.insert((above.directory, above.name, above.snapshot), above.attributes);
        }
        Ok(None::<()>)
    })?;
    for ((directory, name, snapshot), mut totals) in ancestors {
        totals.0.files_below = totals.0.files_below.saturating_sub(1);
        totals.0.bytes_below = totals.0.bytes_below.saturating_sub(version.size_bytes);
        let statement =
            "UPDATE saved_entries SET attributes = ?4 WHERE directory_id = ?1 AND name = ?2 AND snapshot_id = ?3";
        row::execute(tables, statement, (sql(directory), name, sql(snapshot), sql(totals)))?;
    }
    let statement =
        "UPDATE saved_entries SET version_id = NULL, rest = NULL, attributes = x'', moved_directory_id = NULL,
                     moved_name = NULL WHERE version_id = ?1";
    row::execute(tables, statement, [sql(version.id)])?;
    held::review(tables, version.id)
}
