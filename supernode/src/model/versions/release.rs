//! Releases a version: the last step of its lifecycle.

use common::ids::VersionId;
use common::lifecycle::VersionEvent;
use raft_server::row::{self, sql, unreadable};
use rusqlite::Connection;

use crate::model::access::user::{self, UsageDelta};
use crate::model::buckets::bucket;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::{backlog, departure, location};
use crate::model::patches::trim;
use crate::model::snapshots::held;
use crate::model::uploads::moves;
use crate::model::versions::version::referenced;
use crate::model::versions::{content, edited, extents};

/// Releases a version from the trash and deletes its row. Inline content is deleted too. Otherwise, each cluster that
/// stores the version gets a release, which stays in the outbox until that cluster has recorded it. A release cannot be
/// undone (P6: the deletion was committed earlier, and the version has waited in the trash). Returns the version's size
/// in bytes.
///
/// If other versions share this version's content, or a snapshot has it, the version is kept instead.
pub(crate) fn release(connection: &Connection, id: VersionId) -> rusqlite::Result<u64> {
    let version = referenced(connection, id)?;
    version.state.next(VersionEvent::Release).map_err(unreadable)?;
    if extents::is_shared(connection, id)? {
        edited::unlink(connection, id)?;
        return extents::retain(connection, &version).map(|()| version.size_bytes);
    }
    if held::hold(connection, &version)? {
        return Ok(version.size_bytes);
    }
    edited::unlink(connection, id)?;
    row::execute(connection, "DELETE FROM versions WHERE version_id = ?1", [sql(id)])?;
    if version.extent_count() > 0 {
        extents::release(connection, id)?;
        trim::release(connection, &version)?;
    } else if version.cluster == ClusterNumber::NONE {
        content::remove(connection, id)?;
    }
    for found in location::of(connection, id, version.cluster)? {
        location::release(connection, found)?;
    }
    backlog::remove(connection, id)?;
    departure::remove(connection, id)?;
    moves::remove(connection, id)?;
    let UsageDelta { used, entries, .. } = version.totals()?;
    let owner = bucket::owner(connection, version.bucket)?;
    user::adjust_usage(connection, owner, UsageDelta { used: -used, entries: -entries, ..UsageDelta::default() })?;
    Ok(version.size_bytes)
}
