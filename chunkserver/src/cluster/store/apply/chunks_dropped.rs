//! Records the tombstones that a node reported. Ignores the tombstone of a replica that the node was not ordered to
//! drop.

use common::ids::{AttemptId, NodeId};
use common::lifecycle::{ChunkEvent, ReplicaEvent};
use proto::cluster_log::v1 as log;
use raft_server::row::{self, sql};

use super::ApplyContext;
use crate::cluster::store::{chunk, manifest, replica};
use crate::id_list;

pub(super) fn apply(at: ApplyContext<'_>, command: &log::ChunksDropped) -> rusqlite::Result<log::ReclaimedReply> {
    let node = NodeId::new(command.node_id);
    let mut done = log::ReclaimedReply::default();
    for id in id_list::decode(&command.replicas) {
        if let Some(row) = replica::at_node(at.tables, node, id)?
            && row.state.next(ReplicaEvent::Tombstone).is_ok()
        {
            replica::delete(at.tables, &row)?;
            delete_if_no_replica(at, row.attempt, &mut done)?;
        }
    }
    Ok(done)
}

/// Deletes a doomed chunk (one whose deletion is final) if it has no copy left. Also deletes every manifest row that
/// references the chunk.
pub(super) fn delete_if_no_replica(
    at: ApplyContext<'_>,
    attempt: AttemptId,
    done: &mut log::ReclaimedReply,
) -> rusqlite::Result<()> {
    if !replica::of_attempt(at.tables, attempt)?.is_empty() {
        return Ok(());
    }
    let chunk = chunk::find(at.tables, attempt)?;
    let Some(chunk) = chunk.filter(|chunk| chunk.state.next(ChunkEvent::Drop).is_ok()) else {
        return Ok(());
    };
    row::execute(at.tables, "DELETE FROM chunks WHERE attempt = ?1", [sql(attempt)])?;
    done.dropped += 1;
    for (version, index) in manifest::references_to(at.tables, &chunk)? {
        done.versions_gone += manifest::remove(at.tables, version, index, at.now)?;
    }
    Ok(())
}
