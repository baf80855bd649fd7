//! Orders a node to drop copies that their chunks do not need.
//!
//! Invariant (P6): this command checks again, against the current state, that the chunk has enough other copies.

use common::ids::NodeId;
use common::lifecycle::ReplicaEvent;
use proto::cluster_log::v1 as log;

use super::ApplyContext;
use crate::cluster::core::redundancy::{Copy, may_drop};
use crate::cluster::store::drop_order::Reason;
use crate::cluster::store::safeguard::{self, Target};
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::store::{chunk, drop_order, replica};
use crate::id_list;

/// Returns the number of copies ordered to be dropped.
pub(super) fn apply(at: ApplyContext<'_>, command: &log::DropSurplus) -> rusqlite::Result<u32> {
    let (node, due) = (NodeId::new(command.node_id), at.deadline_after(command.drop_delay_millis));
    if !safeguard::allows(at.tables, Target::Replicas(node))? {
        return Ok(0);
    }
    let topology = ClusterTopology::read(at.tables)?;
    let mut dropped = 0;
    for id in id_list::decode(&command.replicas) {
        let Some(row) = replica::at_node(at.tables, node, id)? else {
            continue;
        };
        let chunk = chunk::find(at.tables, row.attempt)?.filter(|chunk| chunk.state.may_be_named());
        let copies = topology.copies(&replica::of_attempt(at.tables, row.attempt)?);
        let is_named = |copy: &&Copy| copy.disk == row.disk && copy.generation == row.generation;
        let named = copies.iter().find(is_named);
        let may_drop = chunk
            .zip(named)
            .is_some_and(|(chunk, copy)| may_drop(&copies, copy, topology.attainable_copies(chunk.copies)));
        if may_drop && chunk::transition_replica(at.tables, &row, ReplicaEvent::Leave)?.is_some() {
            drop_order::add(at.tables, &row, Reason::Surplus, due)?;
            dropped += 1;
        }
    }
    Ok(dropped)
}
