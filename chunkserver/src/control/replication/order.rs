//! The leader's end of a pull: orders it, and asks about it until it ends.
//!
//! The repeated calls do everything that the leader needs. They count the bytes, admit more of them under the bandwidth
//! limit, and notice a node that hangs. Once they stop, the node cancels the pull.
use std::time::Duration;

use common::ids::NodeId;
use common::tls::Role;
use proto::bulk::frame::DATA_BYTES_MAX;
use proto::bulk::receipt::Receipt;
use proto::control::{CallSpec, Patience, RemoteGroup, Rpc};
use proto::error::RpcError;
use proto::files::v1::ChunkPlan;
use proto::nodes::v1 as wire;
use raft_server::cluster_levels;

use super::puller::{Puller, WAIT_MAX};
use crate::cluster::Cluster;
use crate::control::upload::chunk::{ChunkFailure, StoredChunk};
use crate::control::upload::links::Links;
use crate::peers::transfer_error;

/// How long a node may be silent before its chunk goes to another one.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// False while the cluster may have nodes of 0.4.0. The leader then pulls every chunk itself.
pub(super) fn nodes_can_pull(cluster: &Cluster) -> bool {
    cluster.group.level() >= cluster_levels::PULLS
}

/// The chunk's primary, unless the leader is idle and a writer waits for a small file. The leader's connections are
/// then the likeliest to be open, and opening one takes three round trips between the sites. A retry has no location.
fn choose_node(puller: &Puller, order: &wire::PullOrder) -> NodeId {
    let cluster = &puller.links.cluster;
    let is_quick = order.urgent && order.size <= DATA_BYTES_MAX as u64 && order.location.is_some();
    let stays_on_leader = !nodes_can_pull(cluster) || (is_quick && puller.is_idle());
    let primary = order.plan.as_ref().and_then(|plan| plan.primary.as_ref()).map(|it| NodeId::new(it.node_id));
    primary.filter(|_| !stays_on_leader).unwrap_or(cluster.node_id())
}

/// Sends `order` to a node, and calls `on_arrival` whenever that node has received bytes from another cluster.
/// Dropping the future cancels the pull.
pub(super) async fn order_pull(
    puller: &Puller,
    order: wire::PullOrder,
    on_arrival: impl Fn(),
) -> Result<StoredChunk, ChunkFailure> {
    let links = &puller.links;
    let cluster = &links.cluster;
    let node = choose_node(puller, &order);
    let was_unreachable = cluster.context.is_unreachable(node);
    let mut request = wire::PullChunkRequest {
        leader_id: cluster.node_id().get(),
        order: Some(order),
        admitted_bytes: links.is_limited().then_some(0),
    };
    let mut counted_bytes = 0;
    let mut turn = cluster.clock.now();
    loop {
        let reply = match ask_about_pull(puller, node, &request).await {
            Ok(reply) => reply,
            Err(error) => return Err(blame(node, &error.message)),
        };
        request.order = request.order.map(name_only);
        let new_bytes = reply.received_bytes.saturating_sub(counted_bytes);
        if new_bytes > 0 {
            counted_bytes += new_bytes;
            links.count_received(new_bytes);
            on_arrival();
            // A limit does not apply to the bytes that arrived before it was set.
            if request.admitted_bytes.is_some() {
                turn = links.reserve(new_bytes);
            }
        }
        if let Some(receipt) = &reply.receipt {
            return Ok(Receipt::try_from(receipt).map_err(transfer_error)?.into());
        }
        if let Some(failure) = reply.failure {
            return Err(ChunkFailure { error: failure.into(), node: reply.failed_node_id.map(NodeId::new) });
        }
        // A node can answer these calls while the threads that move its chunks hang.
        if !was_unreachable && cluster.context.is_unreachable(node) {
            return Err(blame(node, "its data port does not answer"));
        }
        let wait = turn.since(cluster.clock.now());
        if !wait.is_zero() {
            cluster.clock.sleep(wait.min(WAIT_MAX)).await;
        }
        if wait <= WAIT_MAX {
            request.admitted_bytes = links.is_limited().then_some(counted_bytes);
        }
    }
}

/// Reduces `order` to the attempt, which names a running pull. The grants and addresses take about 1 KB in each call.
fn name_only(order: wire::PullOrder) -> wire::PullOrder {
    let plan = order.plan.map(|plan| ChunkPlan { attempt: plan.attempt, ..ChunkPlan::default() });
    wire::PullOrder { plan, ..wire::PullOrder::default() }
}

fn blame(node: NodeId, why: &str) -> ChunkFailure {
    ChunkFailure { error: transfer_error(format!("node {node} cannot pull a chunk: {why}")), node: Some(node) }
}

async fn ask_about_pull(
    puller: &Puller,
    node: NodeId,
    request: &wire::PullChunkRequest,
) -> Result<wire::PullChunkReply, RpcError> {
    if node == puller.links.cluster.node_id() {
        return Box::pin(puller.pull(request.clone())).await;
    }
    Box::pin(ask_node(&puller.links, node, SILENCE_MAX, request)).await
}

/// Calls another node of this cluster, which may take [`WAIT_MAX`] to answer. Retries for `patience`.
pub(super) async fn ask_node<Q: Rpc>(
    links: &Links,
    node: NodeId,
    patience: Duration,
    request: &Q,
) -> Result<Q::Reply, RpcError> {
    let cluster = &links.cluster;
    let addresses = Vec::from_iter(cluster.topology.view().await?.nodes.get(&node).map(|row| row.control.clone()));
    let alone = RemoteGroup::new("nodes of the cluster", Role::Chunkserver(cluster.config.cluster.clone()), addresses);
    let server_wait = WAIT_MAX * 2 + cluster.group.delay_allowance();
    let call = CallSpec { server_wait, ..CallSpec::member("pull", &alone) };
    links.peers.control.ask(call, Patience::of(patience), request).await
}
