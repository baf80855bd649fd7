//! The check that every path asks before it destroys content in a cluster (P6). The supernodes have their own.
//!
//! It says whether the tables can be trusted about the content. Each path must still check that they show it to be
//! unnecessary. The state machine calls this code, so a change in its results needs a new feature level.

use common::ids::{AttemptId, DiskId, NodeId};
use raft_server::recovery::{TIMELINE, is_reclaim_paused, is_unconfirmed};
use raft_server::row::{self, sql};
use rusqlite::Connection;

use super::{node, upgrade};

/// The content that is about to be destroyed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target {
    /// Released and refused versions.
    Versions,
    /// A chunk that no manifest lists any more.
    Chunk(AttemptId),
    /// Replicas on a node that are surplus or useless.
    Replicas(NodeId),
    /// The replicas on a disk that are older than the last rebuild, and have no row. `None` is an unknown disk.
    Strays(Option<DiskId>),
    /// One form of a chunk that has another: replicas, fragments, a tier's object, or the rows of an absent disk.
    RedundantForm,
    /// The files of key-value replicas that their placements have removed.
    Shards,
}

pub(crate) fn allows(tables: &Connection, target: Target) -> rusqlite::Result<bool> {
    let unplanned = node::with_unplanned_chunks(tables)?;
    let is_suspended = is_reclaim_paused(tables)? || unplanned.len() > 1;
    Ok(match target {
        Target::Versions => !is_suspended,
        Target::Chunk(attempt) => !is_suspended && !may_have_lost_holder(tables, attempt)?,
        Target::Replicas(node) => !is_suspended && !unplanned.contains(&node),
        Target::Strays(disk) => !is_unconfirmed(tables)? && is_examined(tables, disk)?,
        Target::RedundantForm | Target::Shards => !is_suspended && !is_unconfirmed(tables)?,
    })
}

/// Whether an update whose seal was lost in a rebuild may have kept the chunk.
fn may_have_lost_holder(tables: &Connection, attempt: AttemptId) -> rusqlite::Result<bool> {
    Ok(!upgrade::is_below(tables, upgrade::SAFEGUARDS)?
        && is_unconfirmed(tables)?
        && attempt.epoch().get() < TIMELINE.get(tables)?)
}

fn is_examined(tables: &Connection, disk: Option<DiskId>) -> rusqlite::Result<bool> {
    let Some(disk) = disk else { return Ok(false) };
    let query = "SELECT EXISTS (SELECT 1 FROM examined_disks WHERE disk_id = ?1)";
    row::one(tables, query, [sql(disk)])
}

pub(super) fn record_examined(tables: &Connection, disk: DiskId) -> rusqlite::Result<()> {
    row::execute(tables, "INSERT OR IGNORE INTO examined_disks (disk_id) VALUES (?1)", [sql(disk)])
}

pub(super) fn forget_examined(tables: &Connection) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM examined_disks", [])
}
