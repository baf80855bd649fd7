//! The clusters that store each version.

use common::ids::VersionId;
use raft_server::row::{self, TableRow, sql};
use rusqlite::Connection;

use crate::model::clusters::cluster::{self, ClusterNumber};
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;
use crate::model::uploads::moves;

const TABLES: AddedAt = AddedAt(old_levels::REPLICATION);

raft_server::row! {
    #[derive(Clone, Copy, Debug)]
    pub(crate) struct Location in locations {
        pub(crate) version: VersionId = version_id,
        pub(crate) cluster: ClusterNumber,
        /// The version's id in that cluster.
        pub(crate) stored_as: VersionId,
        /// The cluster has reported an unreadable chunk.
        pub(crate) damaged: bool,
    }
}

/// Returns the locations of `version`. `first` is the cluster recorded in the version's own row. Works at every feature
/// level.
pub(crate) fn of(tables: &Connection, version: VersionId, first: ClusterNumber) -> rusqlite::Result<Vec<Location>> {
    let rows = rows(tables, version)?;
    if !rows.is_empty() || first == ClusterNumber::NONE {
        return Ok(rows);
    }
    let stored_as = moves::stored_as(tables, version)?.unwrap_or(version);
    Ok(vec![Location { version, cluster: first, stored_as, damaged: false }])
}

/// Empty for a version that was never copied.
pub(crate) fn rows(tables: &Connection, version: VersionId) -> rusqlite::Result<Vec<Location>> {
    TABLES.all(tables, "SELECT * FROM locations WHERE version_id = ?1 ORDER BY cluster", [sql(version)])
}

/// The version that a cluster stores under the id `stored_as`. Works at every feature level.
pub(crate) fn version_of(tables: &Connection, stored_as: VersionId) -> rusqlite::Result<VersionId> {
    if let Some(found) = by_stored_as(tables, stored_as)? {
        return Ok(found.version);
    }
    Ok(moves::version_of(tables, stored_as.upload())?.unwrap_or(stored_as))
}

fn by_stored_as(tables: &Connection, stored_as: VersionId) -> rusqlite::Result<Option<Location>> {
    TABLES.first(tables, "SELECT * FROM locations WHERE stored_as = ?1", [sql(stored_as)])
}

/// Returns the location for which `cluster` reports damage, if the damage is new and the version has another location
/// to repair from.
pub(crate) fn newly_damaged(
    tables: &Connection,
    cluster: ClusterNumber,
    stored_as: u64,
) -> rusqlite::Result<Option<Location>> {
    if stored_as > row::NUMBER_MAX {
        return Ok(None);
    }
    match by_stored_as(tables, VersionId::new(stored_as))? {
        Some(found) if found.cluster == cluster && !found.damaged && rows(tables, found.version)?.len() > 1 => {
            Ok(Some(found))
        }
        _ => Ok(None),
    }
}

/// Adds the location, or replaces its row.
pub(crate) fn set(tables: &Connection, location: Location) -> rusqlite::Result<()> {
    remove(tables, location)?;
    location.insert(tables)
}

/// Deletes the row, and queues the release of the content for its cluster. Works at every feature level.
pub(crate) fn release(tables: &Connection, location: Location) -> rusqlite::Result<()> {
    remove(tables, location)?;
    cluster::add_release(tables, location.cluster, location.stored_as)
}

/// Deletes only the row.
pub(crate) fn remove(tables: &Connection, location: Location) -> rusqlite::Result<()> {
    let statement = "DELETE FROM locations WHERE version_id = ?1 AND cluster = ?2";
    TABLES.execute(tables, statement, (sql(location.version), sql(location.cluster)))
}
