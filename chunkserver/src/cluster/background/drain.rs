//! Tells the Raft group which nodes are leaving, and marks a draining node as drained once it is empty.
//!
//! A draining node gives up its leadership and its vote early, so that an unreliable machine does not lead for hours.

use std::collections::BTreeSet;

use common::ids::NodeId;
use common::lifecycle::Node;
use proto::cluster_log::v1::{MoveNode, MoveNodes, NodeMove, command::Command as C};
use proto::error::RpcError;
use server::background::Step;

use crate::cluster::Leader;
use crate::cluster::store::node::NodeRow;

pub(super) async fn advance_drains(Leader { cluster, leadership }: Leader) -> Result<Step, RpcError> {
    let topology = cluster.topology.view().await?;
    let nodes = |is_one: fn(&NodeRow) -> bool| -> BTreeSet<NodeId> {
        topology.nodes.values().filter(|row| is_one(row)).map(|row| row.node).collect()
    };
    // A dead node may be retired without a drain.
    let leaving = nodes(|row| row.drain_ordered || row.state == Node::Gone);
    cluster.group.set_departures(&leaving, &nodes(|row| row.state == Node::Gone));
    let mut empty = nodes(|row| row.state == Node::Draining);
    empty.retain(|node| topology.assigned_replicas(*node) == 0 && topology.stores_needing(*node).next().is_none());
    if empty.is_empty() {
        return Ok(Step::Idle);
    }
    let to_empty = |node: &NodeId| MoveNode { node_id: node.get(), r#move: NodeMove::Empty.into() };
    let moves = empty.iter().map(to_empty).collect();
    cluster.commit(leadership.epoch, C::MoveNodes(MoveNodes { moves })).await?;
    tracing::info!(nodes = ?empty, "drained: every chunk has its copies elsewhere");
    Ok(Step::Idle)
}
