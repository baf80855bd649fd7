//! Executes administrator orders that arrive through the names group.
//!
//! Invariants: orders are idempotent, because an order may arrive again at this leader or the next (P4). An order is
//! either refused with a reason, or committed before its success is reported to the names group.

use common::error::Kind;
use common::ids::{Digest, DiskId, NodeId};
use common::lifecycle::Node;
use consensus::MemberOrder;
use proto::COPIES_DEFAULT;
use proto::cluster_log::v1 as log;
use proto::cluster_log::v1::{NodeMove, command::Command as C};
use proto::erasure::Code;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1::{DiskStatus, NodeVerb};
use proto::registry::v1 as wire;
use proto::registry::v1::cluster_order::Order;
use raft_server::group_error::group_error;

use super::core::drain;
use super::core::placement::Candidate;
use super::duties;
use super::handle::Cluster;
use super::leadership::Leadership;
use super::repair::chunk_copies::end_copies;
use super::store::node::NodeRow;
use super::store::topology::ClusterTopology;

/// Executes `order`, or returns the reason for refusing it.
/// Errors: a transient failure, after which the order must be retried.
pub(crate) async fn execute(
    cluster: &Cluster,
    leadership: &Leadership,
    order: wire::ClusterOrder,
) -> Result<wire::OrderOutcome, RpcError> {
    let done = match order.order {
        Some(Order::Repair(repair)) => set_repair(cluster, leadership, repair).await.map(|()| String::new()),
        Some(Order::Node(node)) => execute_node_order(cluster, leadership, node).await,
        None => Err(unsupported_error()),
    };
    let (plan, refused) = match done {
        Ok(plan) => (plan, None),
        Err(error) if error.kind.is_passing() => return Err(error),
        Err(error) => (String::new(), Some(error.into())),
    };
    Ok(wire::OrderOutcome { number: order.number, refused, plan })
}

async fn set_repair(cluster: &Cluster, leadership: &Leadership, order: wire::RepairOrder) -> Result<(), RpcError> {
    let command = log::SetRepair {
        paused: order.paused,
        accept_losses: order.accept_losses,
        rebalance_paused: order.rebalance_paused,
        scrub_paused: order.scrub_paused,
        scrub_now: order.scrub_now,
        scrub_cancel: order.scrub_cancel,
        accept_unplanned: order.accept_unplanned,
    };
    cluster.commit(leadership.epoch, C::SetRepair(command)).await?;
    if order.cancel_copies {
        let only_moves = order.paused != Some(true);
        // Every `LeaseCopies` request that picks its work after this sees the pause.
        leadership.repairs.between_picks(cancel_copies(cluster, leadership, only_moves)).await?;
    }
    tracing::info!(?order, "an administrator changed the repair settings");
    Ok(())
}

/// Ends the copy operations as if their leases had expired. The nodes must then drop the unfinished replicas. The
/// resulting tombstones make the nodes reject writes that arrive late.
async fn cancel_copies(cluster: &Cluster, leadership: &Leadership, only_moves: bool) -> Result<(), RpcError> {
    for (node, copies) in leadership.repairs.leases(only_moves) {
        end_copies(cluster, leadership, node, &[], &copies).await?;
    }
    Ok(())
}

/// Executes an order for a node. For an order about votes or leadership, returns a description of the change.
async fn execute_node_order(
    cluster: &Cluster,
    leadership: &Leadership,
    order: wire::NodeOrder,
) -> Result<String, RpcError> {
    let topology = cluster.topology.view().await?;
    let node = NodeId::new(order.node_id);
    let unknown = || {
        let message = format!("the cluster has no node {node}");
        RpcError::new(Kind::NotFound, ErrorCode::NodeNotFound, message)
    };
    let row = topology.nodes.get(&node).ok_or_else(unknown)?;
    if !order.disk_id.is_empty() {
        return execute_disk_order(cluster, leadership, &topology, row, order).await.map(|()| String::new());
    }
    let order_member = async |member: MemberOrder| {
        let ordered = cluster.group.order_member(node, member, order.dry_run).await;
        ordered.map_err(|error| group_error(&error))
    };
    let mut plan = String::new();
    let to = match order.verb() {
        NodeVerb::AddVoter | NodeVerb::RemoveVoter | NodeVerb::Lead | NodeVerb::AcceptKey
            if row.state == Node::Gone =>
        {
            return Err(retired_error(row));
        }
        NodeVerb::AcceptKey => {
            let key = Digest::try_from(order.public_key.as_ref());
            let key = key.map_err(|error| RpcError::new(Kind::Invalid, ErrorCode::Invalid, error.to_string()))?;
            return order_member(MemberOrder::AcceptKey(key)).await;
        }
        NodeVerb::AddVoter => return order_member(MemberOrder::AddVoter).await,
        NodeVerb::RemoveVoter => return order_member(MemberOrder::RemoveVoter).await,
        NodeVerb::Lead => return order_member(MemberOrder::Lead).await,
        NodeVerb::Drain => {
            check_drain(leadership, &topology, row, None, cluster.overview.current().await?.stripes.widest())?;
            check_stores_can_move(&topology, row)?;
            NodeMove::Drain
        }
        NodeVerb::Undrain if row.state == Node::Gone => return Err(retired_error(row)),
        NodeVerb::Undrain => {
            if cluster.group.status().member(node).is_some() {
                plan = order_member(MemberOrder::Undrain).await?;
            }
            NodeMove::Keep
        }
        NodeVerb::Decommission if row.state == Node::Gone => return Ok(String::new()),
        NodeVerb::Decommission => {
            check_decommission(cluster, &topology, row, order.accept_loss)?;
            // Revoke first, because the group forgets the keys of a node that is gone.
            if order.revoke {
                order_member(MemberOrder::Retire { accept_loss: true, revoke: true }).await?;
            }
            NodeMove::Leave
        }
        NodeVerb::Unspecified => return Err(unsupported_error()),
    };
    if order.dry_run {
        return Ok(plan);
    }
    let moves = vec![log::MoveNode { node_id: node.get(), r#move: to.into() }];
    cluster.commit(leadership.epoch, C::MoveNodes(log::MoveNodes { moves })).await?;
    let state = cluster.topology.view().await?.nodes.get(&node).map(|row| row.state);
    if to == NodeMove::Leave && state != Some(Node::Gone) {
        return Err(RpcError::new(
            Kind::Retry,
            ErrorCode::ClusterSilent,
            format!("node {node} was not retired, because its state changed during the request"),
        ));
    }
    tracing::info!(%node, name = row.name, order = ?order.verb(), state = ?state, "executed an administrator's order for a node");
    Ok(plan)
}

async fn execute_disk_order(
    cluster: &Cluster,
    leadership: &Leadership,
    topology: &ClusterTopology,
    row: &NodeRow,
    order: wire::NodeOrder,
) -> Result<(), RpcError> {
    let disk = topology.disks_of(row.node).find(|disk| order.disk_id == disk.id.bytes()[..]);
    let unknown = || {
        let message = format!("node {} has no such disk", row.name);
        RpcError::new(Kind::NotFound, ErrorCode::DiskNotFound, message)
    };
    let disk = disk.ok_or_else(unknown)?;
    let ordered = match order.verb() {
        NodeVerb::Drain => {
            check_drain(leadership, topology, row, Some(disk.id), cluster.overview.current().await?.stripes.widest())?;
            true
        }
        NodeVerb::Undrain => false,
        _ => return Err(unsupported_error()),
    };
    if order.dry_run {
        return Ok(());
    }
    let command = log::DrainDisk { node_id: order.node_id, disk_id: order.disk_id, ordered };
    cluster.commit(leadership.epoch, C::DrainDisk(command)).await?;
    tracing::info!(node = %row.node, disk = %disk.id, ordered, "an administrator started or cancelled a disk drain");
    Ok(())
}

/// Checks that the data on the node, or on one of its disks, fits elsewhere with two replicas of each chunk. If a
/// chunk's replication factor exceeds the number of remaining nodes, each of those nodes gets one replica.
fn check_drain(
    leadership: &Leadership,
    topology: &ClusterTopology,
    row: &NodeRow,
    disk: Option<DiskId>,
    widest: Option<Code>,
) -> Result<(), RpcError> {
    match row.state {
        Node::Gone => return Err(retired_error(row)),
        Node::Dead => {
            let message = format!("node {} is dead: its chunks are copied from other nodes anyway", row.name);
            return Err(RpcError::new(Kind::Conflict, ErrorCode::NodeDead, message)
                .hint("`dbfs heal status` shows the progress; `dbfs node decommission` retires the node"));
        }
        Node::Drained => return Ok(()),
        _ if !topology.has_disks(row.node) => return Ok(()),
        Node::Joining | Node::Live | Node::Suspect | Node::Draining => {}
    }
    let reports = leadership.nodes.reports();
    // This error is short-lived: a new leader soon hears from each live node or marks that node as suspect.
    if let Some(unheard) =
        topology.nodes.values().find(|one| one.state == Node::Live && !reports.contains_key(&one.node))
    {
        return Err(RpcError::new(
            Kind::Retry,
            ErrorCode::Starting,
            format!("the leader has not received a heartbeat from node {} yet", unheard.name),
        ));
    }
    let load = |node| reports.get(&node).map(|report| report.load).unwrap_or_default();
    // A disk's data may move to other disks of the same node.
    let beside = |id: DiskId| {
        let disks = reports.get(&row.node).map_or(&[][..], |report| &report.disks);
        let takes = |disk: &&DiskStatus| disk.disk_id != id.bytes()[..] && disk.refuses_because.is_empty();
        let parts: Vec<_> = disks.iter().filter(takes).map(crate::disk_totals::from_status).collect();
        (!parts.is_empty()).then(|| crate::disk_totals::sum(parts).free_bytes)
    };
    let free_of = |one: Candidate| match one.domain.node == row.node {
        true => disk.and_then(beside),
        false => Some(load(one.domain.node).free_bytes),
    };
    let free: Vec<u64> = leadership.nodes.candidates(topology).into_iter().filter_map(free_of).collect();
    let disk_used = |id| reports.get(&row.node).and_then(|report| report.disk(id)).map_or(0, |disk| disk.used_bytes);
    let used_bytes = disk.map_or(load(row.node).used_bytes, disk_used);
    drain::check(&free, COPIES_DEFAULT as usize, used_bytes).and(drain::check_code(free.len(), widest)).map_err(
        |refusal| {
            let message = format!("node {} cannot be drained: {refusal}", row.name);
            RpcError::new(Kind::Conflict, ErrorCode::NodesNeeded, message).hint("add a node first")
        },
    )
}

/// Checks that enough other nodes remain for each key-value store that has a replica on the node.
fn check_stores_can_move(topology: &ClusterTopology, row: &NodeRow) -> Result<(), RpcError> {
    let remains = |other: &&NodeRow| other.node != row.node && other.state == Node::Live && !other.drain_ordered;
    let others = topology.nodes.values().filter(remains).count();
    let Some(store) = topology.stores_needing(row.node).find(|store| store.replicas as usize > others) else {
        return Ok(());
    };
    let message = format!(
        "node {} cannot be drained: only {others} live nodes would remain, but store '{}' needs {} replicas",
        row.name, store.name, store.replicas
    );
    let hint = match store.dropped_millis {
        Some(_) => format!("add a node first, or delete the dropped store with `dbfs kv purge {}`", store.name),
        None => "add a node first".to_owned(),
    };
    Err(RpcError::new(Kind::Conflict, ErrorCode::NodesNeeded, message).hint(hint))
}

/// Allows retiring a node only if the cluster no longer needs it, or if the administrator accepts the loss.
fn check_decommission(
    cluster: &Cluster,
    topology: &ClusterTopology,
    row: &NodeRow,
    accept_loss: bool,
) -> Result<(), RpcError> {
    let needed = |why: &str| {
        let message = format!("node {} cannot be retired: {why}", row.name);
        RpcError::new(Kind::Conflict, ErrorCode::NodeNeeded, message)
    };
    let duties = duties::of_node(cluster, topology, row.node);
    match row.state {
        Node::Drained => {}
        Node::Dead if accept_loss || (duties.copies == 0 && duties.stores == 0) => {}
        Node::Dead if duties.copies == 0 => {
            let why = format!("it is dead, and its replicas of {} key-value stores are not replaced", duties.stores);
            return Err(needed(&why).hint("add a node, or use --force to accept the loss"));
        }
        Node::Dead => {
            let why = format!("it is dead, and {} copies on it would be lost", duties.copies);
            return Err(needed(&why).hint("use --force to accept the loss"));
        }
        state => {
            return Err(needed(&format!("it is {state}")).hint("drain it first: `dbfs node drain --wait`"));
        }
    }
    match duties.vote_needed_because() {
        Some(why) => Err(needed(&why).hint("`dbfs status` shows the state of the others")),
        None => Ok(()),
    }
}

fn unsupported_error() -> RpcError {
    RpcError::new(Kind::Invalid, ErrorCode::Invalid, "this build does not support the order")
}

fn retired_error(row: &NodeRow) -> RpcError {
    RpcError::new(Kind::Conflict, ErrorCode::NodeRetired, format!("node {} was permanently retired", row.name))
        .hint("to use its machine again, start a new node with empty directories")
}
