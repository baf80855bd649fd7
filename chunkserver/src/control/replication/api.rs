//! The `Pulls` service.
//!
//! Invariants: only the member that this node knows as its leader may call it (P9). If that member has been deposed,
//! its pulls are as harmless as any put with its grants: a chunk belongs to no version until the current leader seals
//! it (P7).
use std::sync::Arc;

use common::error::Kind;
use common::ids::NodeId;
use common::tls::Role;
use proto::error::{ErrorCode, RpcError};
use proto::nodes::v1 as wire;
use proto::nodes::v1::pulls_server::Pulls;
use server::control::Peer;
use tonic::Request;

use super::puller::Puller;
use crate::cluster::Cluster;

#[derive(Clone)]
pub(crate) struct PullsService(pub(crate) Arc<Puller>);

server::calls! { Pulls for PullsService(Puller) {
    pull_chunk(wire::PullChunkRequest) -> wire::PullChunkReply = |puller, request| {
        let cluster = &puller.links.cluster;
        if let Err(refusal) = check_leader(cluster, &request, request.get_ref().leader_id) {
            return Box::pin(std::future::ready(Err(refusal.into())));
        }
        let handler = |request| pull(Arc::clone(puller), request);
        cluster.dispatcher.serve(&cluster.node_requests, "PullChunk", request, handler)
    };
    find_pulled(wire::FindPulledRequest) -> wire::FindPulledReply = |puller, request| {
        let cluster = &puller.links.cluster;
        if let Err(refusal) = check_leader(cluster, &request, request.get_ref().leader_id) {
            return Box::pin(std::future::ready(Err(refusal.into())));
        }
        let handler = |request| find(Arc::clone(puller), request);
        cluster.dispatcher.serve(&cluster.node_requests, "FindPulled", request, handler)
    };
}}

async fn pull(puller: Arc<Puller>, request: wire::PullChunkRequest) -> Result<wire::PullChunkReply, RpcError> {
    puller.pull(request).await
}

async fn find(puller: Arc<Puller>, request: wire::FindPulledRequest) -> Result<wire::FindPulledReply, RpcError> {
    puller.find(&request).await
}

/// Refuses a caller that lacks the key of the node `leader_id`, and a node that does not lead.
fn check_leader<T>(cluster: &Cluster, request: &Request<T>, leader_id: u64) -> Result<(), RpcError> {
    let claimed = NodeId::new(leader_id);
    let role = Role::Chunkserver(cluster.config.cluster.clone());
    let peer = Peer::of(request).filter(|peer| peer.has_role(&role));
    if !peer.is_some_and(|peer| cluster.group.is_member(claimed, peer.public_key(), peer.address())) {
        let message = format!("only the leader of cluster '{}' may call this", cluster.config.cluster);
        return Err(RpcError::new(Kind::Denied, ErrorCode::NotANode, message));
    }
    let leader = match cluster.group.epoch() {
        Some(_) => Some(cluster.node_id()),
        None => cluster.group.other_leader().map(|leader| leader.node_id),
    };
    if leader != Some(claimed) {
        let message = format!("this node does not know node {claimed} as its leader");
        return Err(RpcError::new(Kind::Retry, ErrorCode::NoLeader, message));
    }
    Ok(())
}
