//! The gRPC services. `server::dispatch` admits each call, counts it and runs it in a task.

use std::future::Future;
use std::sync::Arc;

use common::error::Kind;
use common::ids::NodeId;
use common::tls::Role;
use prost::Message;
use proto::ITEMS_PER_REQUEST_MAX;
use proto::control::Rpc;
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as files;
use proto::files::v1::files_server::Files;
use proto::nodes::v1 as nodes;
use proto::nodes::v1::nodes_server::Nodes;
use proto::ticket::Body;
use server::admission::Admission;
use server::control::Peer;
use server::dispatch::Answer;
use tonic::Request;

use super::{
    abandon, batches, get_manifest, get_outcome, heartbeat, lease_copies, locate_chunk, plan_chunks, report_copies,
    report_inventory, seal,
};
use crate::cluster::Cluster;

#[derive(Clone)]
pub(crate) struct FilesService(pub Arc<Cluster>);

/// The service for the cluster's own nodes. A node may not call it on behalf of another node.
#[derive(Clone)]
pub(crate) struct NodesService(pub Arc<Cluster>);

impl Cluster {
    /// Answers `request` with `handler`. Fails with `E_BUSY` if too many requests of `lane` are in progress.
    fn serve<'a, Q, R, F>(
        self: &'a Arc<Self>,
        lane: &'a Admission,
        call: &'static str,
        request: Request<Q>,
        handler: impl FnOnce(Arc<Self>, Q) -> F,
    ) -> Answer<'a, R>
    where
        Q: Rpc,
        R: Message + 'static,
        F: Future<Output = Result<R, RpcError>> + Send + 'static,
    {
        self.dispatcher.serve(lane, call, request, |request| handler(Arc::clone(self), request))
    }

    /// Verifies the `ticket` of a client's request and answers the request with `handler`. A valid ticket moves the
    /// connection to a connection slot of the ticket's user.
    pub(crate) fn serve_client<'a, Q, R, F>(
        self: &'a Arc<Self>,
        lane: &'a Admission,
        call: &'static str,
        request: Request<Q>,
        ticket: impl Fn(&Q) -> &[u8],
        handler: impl FnOnce(Arc<Self>, Q, Body) -> F,
    ) -> Answer<'a, R>
    where
        Q: Rpc,
        R: Message + 'static,
        F: Future<Output = Result<R, RpcError>> + Send + 'static,
    {
        let ticket = self.verify_ticket(ticket(request.get_ref()));
        if let (Some(peer), Ok(ticket)) = (Peer::of(&request), &ticket) {
            peer.authenticated(ticket.principal().user);
        }
        let load_key = ticket.as_ref().map(Body::charged_key).unwrap_or_default();
        let handler = |request| {
            let answer = ticket.map(|ticket| Box::pin(handler(Arc::clone(self), request, ticket)));
            async move { answer?.await }
        };
        self.dispatcher.serve_for(lane, call, request, load_key, handler)
    }

    /// Answers a node's request with `handler`. `node` extracts the node id that the request claims.
    fn serve_node<'a, Q, R, F>(
        self: &'a Arc<Self>,
        call: &'static str,
        request: Request<Q>,
        node: impl Fn(&Q) -> u64,
        handler: impl FnOnce(Arc<Self>, Q) -> F,
    ) -> Answer<'a, R>
    where
        Q: Rpc,
        R: Message + 'static,
        F: Future<Output = Result<R, RpcError>> + Send + 'static,
    {
        match self.check_node(&request, node(request.get_ref())) {
            Ok(()) => self.serve(&self.node_requests, call, request, handler),
            Err(refusal) => Box::pin(std::future::ready(Err(refusal.into()))),
        }
    }

    /// Refuses a caller that has no node certificate of this cluster, or whose key does not belong to `node`. Only the
    /// leader checks the key, because only the leader knows the keys of all nodes. Followers refuse the call anyway.
    fn check_node<T>(&self, request: &Request<T>, node: u64) -> Result<(), RpcError> {
        let role = Role::Chunkserver(self.config.cluster.clone());
        let denied = |message| Err(RpcError::new(Kind::Denied, ErrorCode::NotANode, message));
        let Some(peer) = Peer::of(request).filter(|peer| peer.has_role(&role)) else {
            return denied(format!("only nodes of cluster '{}' may call this", self.config.cluster));
        };
        let leads = self.group.epoch().is_some();
        if leads && !self.group.is_member(NodeId::new(node), peer.public_key(), peer.address()) {
            return denied(format!("the caller does not have the key of node {node} of this cluster"));
        }
        Ok(())
    }
}

server::calls! { Files for FilesService(Cluster) {
    plan_chunks(files::PlanChunksRequest) -> files::PlanChunksReply = |cluster, request|
        cluster.serve_client(&cluster.lookups, "PlanChunks", request, |request| &request.ticket, plan_chunks::plan_chunks);
    seal(files::SealRequest) -> files::SealReply = |cluster, request|
        cluster.serve_client(&cluster.requests, "Seal", request, |request| &request.ticket, seal::seal);
    locate_chunk(files::LocateChunkRequest) -> files::ChunkLocation = |cluster, request|
        cluster.serve_client(&cluster.lookups, "LocateChunk", request, |request| &request.ticket, locate_chunk::locate_chunk);
    get_outcome(files::GetOutcomeRequest) -> files::SealReply = |cluster, request|
        cluster.serve_client(&cluster.requests, "GetOutcome", request, |request| &request.ticket, get_outcome::get_outcome);
    abandon(files::AbandonRequest) -> files::AbandonReply = |cluster, request|
        cluster.serve_client(&cluster.requests, "Abandon", request, |request| &request.ticket, abandon::abandon);
    get_manifest(files::GetManifestRequest) -> files::GetManifestReply = |cluster, request|
        cluster.serve_client(&cluster.lookups, "GetManifest", request, |request| &request.ticket, get_manifest::get_manifest);
    report_copies(files::ReportCopiesRequest) -> files::ReportCopiesReply = |cluster, request|
        cluster.serve(&cluster.requests, "ReportCopies", request, report_copies::report_copies);
    batch_plan_chunks(files::BatchPlanChunksRequest) -> files::BatchPlanChunksReply = |cluster, request|
        cluster.serve_client(&cluster.lookups, "BatchPlanChunks", request, |request| batches::first_ticket(&request.items), batches::plan_chunks);
    batch_seal(files::BatchSealRequest) -> files::BatchSealReply = |cluster, request| Box::pin(async move {
        let lane = cluster.requests.weighted(request.get_ref().items.len().min(ITEMS_PER_REQUEST_MAX) as u64);
        cluster.serve_client(&lane, "BatchSeal", request, |request| batches::first_ticket(&request.items), batches::seal).await
    });
    batch_get_manifest(files::BatchGetManifestRequest) -> files::BatchGetManifestReply = |cluster, request|
        cluster.serve_client(&cluster.lookups, "BatchGetManifest", request, |request| batches::first_ticket(&request.items), batches::get_manifest);
}}

server::calls! { Nodes for NodesService(Cluster) {
    heartbeat(nodes::HeartbeatRequest) -> nodes::HeartbeatReply = |cluster, request|
        cluster.serve_node("Heartbeat", request, |request| request.node_id, heartbeat::heartbeat);
    lease_copies(nodes::LeaseCopiesRequest) -> nodes::LeaseCopiesReply = |cluster, request|
        cluster.serve_node("LeaseCopies", request, |request| request.node_id, lease_copies::lease_copies);
    report_inventory(nodes::InventoryRequest) -> nodes::InventoryReply = |cluster, request|
        cluster.serve_node("ReportInventory", request, |request| request.node_id, report_inventory::report_inventory);
}}
