//! Deletes the rows of lost replicas, a bounded number at a time.
//!
//! For a node that is gone, the command deletes all replica rows and finally the disk rows. The node's row stays, so
//! that the node is recognised if it returns. For a disk that has been absent for a long time, the command deletes only
//! replicas that their chunks do not need. If that disk returns, the node reports the disk's content in an inventory.
//!
//! Invariant (P6): this command checks against the current state that a chunk has enough other copies.

use common::ids::NodeId;
use common::lifecycle::{Node, ReplicaEvent};
use proto::cluster_log::v1 as log;
use rusqlite::Connection;

use super::ApplyContext;
use super::chunks_dropped::delete_if_no_replica;
use crate::cluster::core::redundancy::{Copy, ReplicaAvailability, has_enough};
use crate::cluster::store::replica::ReplicaRow;
use crate::cluster::store::stripe::lacks_fragments;
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::store::{chunk, disk, node, replica};
use crate::id_list;

pub(super) fn apply(at: ApplyContext<'_>, command: &log::ForgetReplicas) -> rusqlite::Result<log::ReclaimedReply> {
    let mut done = log::ReclaimedReply::default();
    let node = NodeId::new(command.node_id);
    let Some(state) = node::find(at.tables, node)?.map(|row| row.state) else {
        return Ok(done);
    };
    if state != Node::Gone {
        forget_unneeded(at, node, command, &mut done)?;
        return Ok(done);
    }
    let mut left = command.replicas_max;
    for disk in disk::of_node(at.tables, node)? {
        for row in replica::on_disk(at.tables, disk, left)? {
            forget(at, &row, &mut done)?;
            left -= 1;
        }
        if left == 0 {
            return Ok(done);
        }
    }
    disk::delete_for_node(at.tables, node)?;
    Ok(done)
}

fn forget_unneeded(
    at: ApplyContext<'_>,
    node: NodeId,
    command: &log::ForgetReplicas,
    done: &mut log::ReclaimedReply,
) -> rusqlite::Result<()> {
    let topology = ClusterTopology::read(at.tables)?;
    for id in id_list::decode(&command.replicas) {
        if let Some(row) = replica::at_node(at.tables, node, id)?
            && is_unneeded(at.tables, &topology, &row)?
        {
            forget(at, &row, done)?;
        }
    }
    for disk in disk::of_node(at.tables, node)? {
        disk::delete_if_forgotten(at.tables, disk)?;
    }
    Ok(())
}

/// Whether the replica `row` is on an absent disk, and its chunk either has enough other copies or is in no version.
pub(crate) fn is_unneeded(tables: &Connection, topology: &ClusterTopology, row: &ReplicaRow) -> rusqlite::Result<bool> {
    let copies = topology.copies(&replica::of_attempt(tables, row.attempt)?);
    let is_away = |copy: &Copy| copy.disk == row.disk && copy.availability == ReplicaAvailability::Away;
    let chunk = chunk::find(tables, row.attempt)?.filter(|chunk| chunk.state.may_be_named());
    Ok(copies.iter().any(is_away)
        && !lacks_fragments(tables, topology, row.attempt)?
        && chunk.is_none_or(|chunk| has_enough(&copies, topology.attainable_copies(chunk.copies))))
}

fn forget(at: ApplyContext<'_>, row: &ReplicaRow, done: &mut log::ReclaimedReply) -> rusqlite::Result<()> {
    // Update the counters as if the replica had been dropped.
    chunk::transition_replica(at.tables, row, ReplicaEvent::Leave)?;
    replica::delete(at.tables, row)?;
    delete_if_no_replica(at, row.attempt, done)
}
