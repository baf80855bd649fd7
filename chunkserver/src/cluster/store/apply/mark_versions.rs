//! Marks the chunks of refused and released versions for deletion, a bounded number at a time. After the undo window, a
//! marked chunk is either doomed, which makes its deletion final, or spared ([`super::doom_chunks`]).

use common::ids::VersionId;
use common::lifecycle::{Chunk, ChunkEvent};
use common::time::ClusterTime;
use proto::cluster_log::v1 as log;
use raft_server::row::{self, sql};
use rusqlite::params;

use super::ApplyContext;
use super::convert_chunks::follow_mark;
use crate::cluster::store::safeguard::{self, Target};
use crate::cluster::store::{chunk, manifest, version};

pub(super) fn apply(at: ApplyContext<'_>, command: &log::MarkVersions) -> rusqlite::Result<log::ReclaimedReply> {
    let mut done = log::ReclaimedReply::default();
    if !safeguard::allows(at.tables, Target::Versions)? {
        return Ok(done);
    }
    let deadline = at.deadline_after(command.undo_window_millis);
    let mut left = command.chunks_max;
    for version in command.versions.iter().copied().map(VersionId::new) {
        if left == 0 {
            break;
        }
        // A version without chunks also takes work, so it counts as one chunk.
        left = left.saturating_sub(mark(at, version, left, deadline, &mut done)?.max(1));
    }
    Ok(done)
}

/// Marks up to `limit` chunks of a version. Returns how many manifest rows it has read.
fn mark(
    at: ApplyContext<'_>,
    version: VersionId,
    limit: u32,
    deadline: ClusterTime,
    done: &mut log::ReclaimedReply,
) -> rusqlite::Result<u32> {
    let Some(row) = version::find(at.tables, version)?.filter(|row| row.marking) else {
        return Ok(0);
    };
    let attempts = manifest::attempts(at.tables, version, row.marked_to, limit)?;
    let count = u32::try_from(attempts.len()).unwrap_or(u32::MAX);
    let marked_to = attempts.last().map_or(row.marked_to, |(index, _)| index + 1);
    for (index, attempt) in attempts {
        match chunk::find(at.tables, attempt)? {
            // The chunk was already marked for another version that shares it. Before the chunk is doomed, the state
            // machine checks again that no version holds it.
            Some(chunk) if chunk.state == Chunk::Marked => {}
            Some(chunk) if !manifest::is_held(at.tables, &chunk)? => {
                if let Ok(next) = chunk.state.next(ChunkEvent::Mark) {
                    chunk::set_state(at.tables, attempt, next, deadline)?;
                    follow_mark(at.tables, &chunk, next)?;
                    done.marked += 1;
                }
            }
            found => {
                done.versions_gone += manifest::remove(at.tables, version, index, at.now)?;
                if let Some(chunk) = found {
                    manifest::recompute_copies(at.tables, &chunk)?;
                }
            }
        }
    }
    let progress = "UPDATE versions SET marking = ?1, marked_to = ?2 WHERE version = ?3";
    row::execute(at.tables, progress, params![count == limit, marked_to, sql(version)])?;
    done.versions_gone += version::end_if_empty(at.tables, version, at.now)?;
    Ok(count)
}
