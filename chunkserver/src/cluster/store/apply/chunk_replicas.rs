//! Changes to all replicas of one chunk, which reclamation, tiers and erasure coding share.

use common::ids::AttemptId;
use common::lifecycle::{ChunkEvent, Node, ReplicaEvent};
use common::time::ClusterTime;
use proto::cluster_log::v1 as log;
use proto::erasure::Fragment;
use raft_server::row::amount;
use rusqlite::Connection;

use super::ApplyContext;
use super::chunks_dropped::delete_if_no_replica;
use crate::cluster::core::redundancy::has_enough;
use crate::cluster::store::chunk::{self, ChunkRow};
use crate::cluster::store::drop_order::{self, Reason};
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::store::{counter, disk, manifest, replica, version};

/// Makes the deletion of a chunk or a fragment final. Its replicas are dropped at `due`.
pub(super) fn doom(
    at: ApplyContext<'_>,
    chunk: &ChunkRow,
    due: ClusterTime,
    done: &mut log::ReclaimedReply,
) -> rusqlite::Result<()> {
    let tables = at.tables;
    chunk::set_state(tables, chunk.attempt, ChunkEvent::Doom.target(), due)?;
    if chunk.is_under_replicated() {
        counter::SHORT_CHUNKS.add(tables, -1)?;
    }
    for copy in replica::of_attempt(tables, chunk.attempt)? {
        if let Ok(next) = copy.state.next(ReplicaEvent::Leave) {
            replica::set_state(tables, &copy, next)?;
            disk::adjust_counters(tables, copy.disk, -1, -amount(chunk.length)?)?;
        }
        // Each aborted conversion dooms the same fragments, which must not postpone the drops of the earlier ones.
        if Fragment::from_id(chunk.attempt).is_none() || !drop_order::is_useless(tables, &copy)? {
            drop_order::add(tables, &copy, Reason::Useless, due)?;
        }
    }
    delete_if_no_replica(at, chunk.attempt, done)
}

/// Sets the replication factor to 0, because a tier or fragments hold the chunk. Its replicas are dropped at `due`.
pub(super) fn retire(tables: &Connection, attempt: AttemptId, due: ClusterTime) -> rusqlite::Result<()> {
    chunk::find(tables, attempt)?.map_or(Ok(()), |chunk| chunk::set_copies(tables, &chunk, 0))?;
    // A replica that is still being written becomes surplus later.
    for row in replica::of_attempt(tables, attempt)?.iter().filter(|row| row.state.may_be_read()) {
        if chunk::transition_replica(tables, row, ReplicaEvent::Leave)?.is_some() {
            drop_order::add(tables, row, Reason::Surplus, due)?;
        }
    }
    Ok(())
}

/// Restores the replication factor, so that repair creates the replicas again.
pub(super) fn restore(tables: &Connection, attempt: AttemptId) -> rusqlite::Result<()> {
    let Some(chunk) = chunk::find(tables, attempt)? else { return Ok(()) };
    let original = version::find(tables, chunk.version)?.map(|version| version.copies);
    let copies = manifest::copies_wanted(tables, &chunk)?.or(original).unwrap_or(proto::COPIES_DEFAULT);
    chunk::set_copies(tables, &chunk, copies)
}

/// Whether the chunk has enough replicas to need neither a tier nor fragments.
pub(super) fn suffice(tables: &Connection, topology: &ClusterTopology, attempt: AttemptId) -> rusqlite::Result<bool> {
    let copies = topology.copies(&replica::of_attempt(tables, attempt)?);
    // A cluster with reduced durability may have a single node.
    let nodes = u32::try_from(topology.nodes.values().filter(|row| row.state != Node::Gone).count());
    let wanted = |chunk: ChunkRow| topology.attainable_copies(chunk.copies).min(nodes.unwrap_or(u32::MAX)).max(1);
    Ok(chunk::find(tables, attempt)?.is_some_and(|chunk| has_enough(&copies, wanted(chunk))))
}
