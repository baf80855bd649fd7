//! Changes the states of nodes. Ignores a change that the node's current state does not allow. An order to start or
//! cancel a drain is recorded in any state, so that a drain continues if its node dies and later returns.
//!
//! Invariant (P6): a node becomes drained only if the log assigns no copy to it, which is checked here.

use common::ids::NodeId;
use common::lifecycle::NodeEvent;
use proto::cluster_log::v1::{MoveNodes, NodeMove};
use raft_server::row::unreadable;

use super::ApplyContext;
use crate::cluster::store::disk;
use crate::cluster::store::node::{self, NodeRow};

pub(super) fn apply(at: ApplyContext<'_>, command: &MoveNodes) -> rusqlite::Result<()> {
    for one in &command.moves {
        // Decoding accepts any number here. Skipping an unknown state change would make the members diverge (P12).
        let to = NodeMove::try_from(one.r#move).map_err(|_| {
            unreadable("the cluster's log contains a node state change of a newer build: upgrade this member")
        })?;
        let (Some(event), Some(row)) = (event_of(to), node::find(at.tables, NodeId::new(one.node_id))?) else {
            continue;
        };
        if event == NodeEvent::Empty && disk::count_replicas_on(at.tables, row.node)? > 0 {
            continue;
        }
        let drain_ordered = match event {
            NodeEvent::Drain => true,
            NodeEvent::Keep => false,
            _ => row.drain_ordered,
        };
        let state = row.state.next(event).unwrap_or(row.state);
        let next = NodeRow { drain_ordered, ..row.clone() }.with_state(state, at.now);
        if next != row {
            node::put(at.tables, &next)?;
        }
    }
    Ok(())
}

/// The event that changes the node's state; `None` if the command names none.
pub(crate) const fn event_of(to: NodeMove) -> Option<NodeEvent> {
    match to {
        NodeMove::Unspecified => None,
        NodeMove::Suspect => Some(NodeEvent::Suspect),
        NodeMove::Clear => Some(NodeEvent::Clear),
        NodeMove::Die => Some(NodeEvent::Die),
        NodeMove::Drain => Some(NodeEvent::Drain),
        NodeMove::Keep => Some(NodeEvent::Keep),
        NodeMove::Leave => Some(NodeEvent::Leave),
        NodeMove::Empty => Some(NodeEvent::Empty),
        NodeMove::Admit => Some(NodeEvent::Admit),
    }
}
