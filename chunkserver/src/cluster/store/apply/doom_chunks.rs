//! Processes marked chunks whose undo window is over. Each chunk is either doomed, which orders its copies to be
//! dropped, or spared, which makes it live again.
//!
//! Invariant (P6): a chunk is never doomed while a sealed, published or trashed version names it. The manifests are
//! checked again here, regardless of the plan. Dooming is irreversible, and afterwards no seal may name the chunk. The
//! drop orders are sent only after the longest read grant has expired.

use common::lifecycle::{Chunk, ChunkEvent};
use common::time::ClusterTime;
use proto::cluster_log::v1 as log;
use raft_server::row::amount;

use super::ApplyContext;
use super::{chunk_replicas, convert_chunks};
use crate::cluster::store::chunk::{self, ChunkRow};
use crate::cluster::store::safeguard::{self, Target};
use crate::cluster::store::{counter, manifest, tiering, version};
use crate::id_list;

pub(super) fn apply(at: ApplyContext<'_>, command: &log::DoomChunks) -> rusqlite::Result<log::ReclaimedReply> {
    let mut done = log::ReclaimedReply::default();
    if !safeguard::allows(at.tables, Target::Versions)? {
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
        } else if !safeguard::allows(at.tables, Target::Chunk(attempt))? {
            // A later deadline keeps the chunk from blocking those after it.
            chunk::set_state(at.tables, attempt, chunk.state, due)?;
        } else {
            convert_chunks::follow_doom(at, attempt, due)?;
            tiering::chunks::forget(at.tables, attempt, at.now)?;
            counter::CHUNKS.add(at.tables, -1)?;
            counter::CHUNK_BYTES.add(at.tables, -amount(chunk.length)?)?;
            done.doomed += 1;
            chunk_replicas::doom(at, &chunk, due, &mut done)?;
        }
    }
    Ok(done)
}

/// Makes the chunk live again, and removes it from the manifests of refused and released versions.
fn spare(at: ApplyContext<'_>, chunk: &ChunkRow, done: &mut log::ReclaimedReply) -> rusqlite::Result<()> {
    if let Ok(next) = chunk.state.next(ChunkEvent::Spare) {
        chunk::set_state(at.tables, chunk.attempt, next, ClusterTime::default())?;
        convert_chunks::follow_mark(at.tables, chunk, next)?;
        done.spared += 1;
    }
    for (version, index) in manifest::references_to(at.tables, chunk)? {
        if !version::holds_chunks(at.tables, version)? {
            done.versions_gone += manifest::remove(at.tables, version, index, at.now)?;
        }
    }
    manifest::recompute_copies(at.tables, chunk)
}
