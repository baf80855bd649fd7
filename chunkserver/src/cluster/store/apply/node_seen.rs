//! Records a node that sent a heartbeat: admits the node if it is new, and updates its addresses and disks. When a dead
//! node returns, its copies do not count until its disks are compared with the log and the leader readmits the node. A
//! node in the `Gone` state is not changed.

use common::ids::{DiskId, NodeId};
use common::lifecycle::{Node, NodeEvent};
use proto::cluster_log::v1 as log;

use super::ApplyContext;
use crate::cluster::store::disk;
use crate::cluster::store::node::{self, NodeRow, UnplannedChunks};

pub(super) fn apply(at: ApplyContext<'_>, command: &log::NodeSeen) -> rusqlite::Result<()> {
    let node = NodeId::new(command.node_id);
    let known = node::find(at.tables, node)?;
    let state = match known.as_ref().map(|row| row.state) {
        // A new node has no recorded replicas to compare.
        None => Node::Joining.next(NodeEvent::Admit),
        Some(Node::Dead) => Node::Dead.next(NodeEvent::Return),
        Some(Node::Suspect) => Node::Suspect.next(NodeEvent::Clear),
        Some(state @ (Node::Joining | Node::Live | Node::Draining | Node::Drained)) => Ok(state),
        Some(Node::Gone) => return Ok(()),
    };
    let Ok(state) = state else {
        return Ok(());
    };
    let row = NodeRow {
        node,
        name: command.name.clone(),
        control: command.control.clone(),
        data: command.data.clone(),
        zone: command.zone.clone(),
        host: command.host.clone(),
        state: known.as_ref().map_or(Node::Joining, |row| row.state),
        changed: known.as_ref().map_or(at.now, |row| row.changed),
        drain_ordered: known.as_ref().is_some_and(|row| row.drain_ordered),
        unplanned: known.map_or(UnplannedChunks::Nothing, |row| row.unplanned),
    };
    node::put(at.tables, &row.with_state(state, at.now))?;
    let disks = command.disk_ids.iter().filter_map(|id| DiskId::try_from(id.as_ref()).ok());
    disk::record(at.tables, node, &disks.collect(), at.now)
}
