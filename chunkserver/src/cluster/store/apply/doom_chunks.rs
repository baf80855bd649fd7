//! Processes marked chunks whose undo window is over. Each chunk is either doomed, which orders its copies to be
//! dropped, or spared, which makes it live again.
//!
//! Invariant (P6): a chunk is never doomed while a sealed, published or trashed version names it. The manifests are
//! checked again here, regardless of the plan. Dooming is irreversible, and afterwards no seal may name the chunk. The
//! drop orders are sent only after the longest read grant has expired.

use common::lifecycle::{Chunk, ChunkEvent, ReplicaEvent};
use common::time::ClusterTime;
use proto::cluster_log::v1 as log;
use rusqlite::Connection;
use service::row::amount;

use super::ApplyContext;
use super::chunks_dropped::delete_if_no_replica;
use crate::cluster::store::chunk::{self, ChunkRow};
use crate::cluster::store::drop_order::Reason;
use crate::cluster::store::{counter, disk, drop_order, manifest, node, replica, tiering, version};
use crate::id_list;

pub(super) fn apply(at: ApplyContext<'_>, command: &log::DoomChunks) -> rusqlite::Result<log::ReclaimedReply> {
    let mut done = log::ReclaimedReply::default();
    if node::is_reclaim_held(at.tables, None)? {
        return Ok(done);
    }
    let due = at.deadline_after(command.drop_delay_millis);
    for attempt in id_list::decode(&command.attempts) {
        let chunk = chunk::find(at.tables, attempt)?;
        let Some(chunk) = chunk.filter(|chunk| chunk.state == Chunk::Marked && chunk.deadline <= at.now) else {
            continue;
        };
        if manifest::is_held(at.tables, &chunk)? {
            spare(at, &chunk, &mut done)?;
        } else if let Ok(next) = chunk.state.next(ChunkEvent::Doom) {
            chunk::set_state(at.tables, attempt, next, due)?;
            order_drops(at.tables, &chunk, due)?;
            tiering::chunks::forget(at.tables, attempt, at.now)?;
            counter::CHUNKS.add(at.tables, -1)?;
            counter::CHUNK_BYTES.add(at.tables, -amount(chunk.length)?)?;
            done.doomed += 1;
            delete_if_no_replica(at, attempt, &mut done)?;
        }
    }
    Ok(done)
}

/// Makes the chunk live again, and removes it from the manifests of refused and released versions.
fn spare(at: ApplyContext<'_>, chunk: &ChunkRow, done: &mut log::ReclaimedReply) -> rusqlite::Result<()> {
    if let Ok(next) = chunk.state.next(ChunkEvent::Spare) {
        chunk::set_state(at.tables, chunk.attempt, next, ClusterTime::default())?;
        done.spared += 1;
    }
    for (version, index) in manifest::references_to(at.tables, chunk)? {
        if !version::holds_chunks(at.tables, version)? {
            done.versions_gone += manifest::remove(at.tables, version, index, at.now)?;
        }
    }
    manifest::recompute_copies(at.tables, chunk)
}

fn order_drops(tables: &Connection, chunk: &ChunkRow, due: ClusterTime) -> rusqlite::Result<()> {
    if chunk.is_under_replicated() {
        counter::SHORT_CHUNKS.add(tables, -1)?;
    }
    for copy in replica::of_attempt(tables, chunk.attempt)? {
        if let Ok(next) = copy.state.next(ReplicaEvent::Leave) {
            replica::set_state(tables, &copy, next)?;
            disk::adjust_counters(tables, copy.disk, -1, -amount(chunk.length)?)?;
        }
        drop_order::add(tables, &copy, Reason::Useless, due)?;
    }
    Ok(())
}
