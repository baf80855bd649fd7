//! The gRPC services. `service::dispatch` admits each call, counts it and runs it in a task.

use std::future::Future;
use std::sync::Arc;

use common::error::Kind;
use common::ids::NodeId;
use common::tls::Role;
use futures::future::BoxFuture;
use prost::Message;
use proto::Idempotency;
use proto::control::Peer;
use proto::error::RpcError;
use proto::files::v1 as files;
use proto::files::v1::files_server::Files;
use proto::nodes::v1 as nodes;
use proto::nodes::v1::nodes_server::Nodes;
use proto::ticket::Body;
use service::admission::Admission;
use tonic::{Request, Response, Status};

use super::{
    abandon, get_manifest, get_outcome, heartbeat, lease_copies, locate_chunk, plan_chunks, report_copies,
    report_inventory, seal,
};
use crate::cluster::Cluster;

#[derive(Clone, Debug)]
pub(crate) struct FilesService(pub Arc<Cluster>);

/// Only nodes of the cluster may call it, each for itself.
#[derive(Clone, Debug)]
pub(crate) struct NodesService(pub Arc<Cluster>);

impl Cluster {
    /// Answers `request` with `handler`. Fails with `E_BUSY` if too many requests of `lane` are in progress.
    fn serve<'a, Q, R, F>(
        self: &'a Arc<Self>,
        lane: &'a Admission,
        call: &'static str,
        request: Request<Q>,
        handler: impl FnOnce(Arc<Self>, Q) -> F,
    ) -> BoxFuture<'a, Result<Response<R>, Status>>
    where
        Q: Message + Idempotency,
        R: Message + 'static,
        F: Future<Output = Result<R, RpcError>> + Send + 'static,
    {
        self.dispatcher.serve(lane, call, request, |request| handler(Arc::clone(self), request))
    }

    /// Verifies the `ticket` of a client's request, and answers it with `handler`. A valid ticket gives the client's
    /// connection a place of the ticket's user.
    fn serve_client<'a, Q, R, F>(
        self: &'a Arc<Self>,
        lane: &'a Admission,
        call: &'static str,
        request: Request<Q>,
        ticket: impl Fn(&Q) -> &[u8],
        handler: impl FnOnce(Arc<Self>, Q, Body) -> F,
    ) -> BoxFuture<'a, Result<Response<R>, Status>>
    where
        Q: Message + Idempotency,
        R: Message + 'static,
        F: Future<Output = Result<R, RpcError>> + Send + 'static,
    {
        let ticket = self.verify_ticket(ticket(request.get_ref()));
        if let (Some(peer), Ok(ticket)) = (Peer::of(&request), &ticket) {
            peer.authenticated(ticket.principal().user);
        }
        let handler = |cluster, request| {
            let answer = ticket.map(|ticket| Box::pin(handler(cluster, request, ticket)));
            async move { answer?.await }
        };
        self.serve(lane, call, request, handler)
    }

    /// Refuses callers that have no certificate of a node of this cluster, or not the key of `node`, which they say they
    /// are. Only the leader knows the keys of all nodes; the others refuse the call anyway.
    #[allow(clippy::result_large_err, reason = "tonic's own error type")]
    fn check_node<T>(&self, request: &Request<T>, node: u64) -> Result<(), Status> {
        let role = Role::Chunkserver(self.config.cluster.clone());
        let denied = |message| Err(RpcError::new(Kind::Denied, "E_NOT_A_NODE", message).into());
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

#[tonic::async_trait]
impl Files for FilesService {
    async fn plan_chunks(
        &self,
        request: Request<files::PlanChunksRequest>,
    ) -> Result<Response<files::PlanChunksReply>, Status> {
        self.0
            .serve_client(&self.0.lookups, "PlanChunks", request, |request| &request.ticket, plan_chunks::plan_chunks)
            .await
    }

    async fn seal(&self, request: Request<files::SealRequest>) -> Result<Response<files::SealReply>, Status> {
        self.0.serve_client(&self.0.requests, "Seal", request, |request| &request.ticket, seal::seal).await
    }

    async fn locate_chunk(
        &self,
        request: Request<files::LocateChunkRequest>,
    ) -> Result<Response<files::ChunkLocation>, Status> {
        self.0
            .serve_client(
                &self.0.lookups,
                "LocateChunk",
                request,
                |request| &request.ticket,
                locate_chunk::locate_chunk,
            )
            .await
    }

    async fn get_outcome(
        &self,
        request: Request<files::GetOutcomeRequest>,
    ) -> Result<Response<files::SealReply>, Status> {
        self.0
            .serve_client(&self.0.requests, "GetOutcome", request, |request| &request.ticket, get_outcome::get_outcome)
            .await
    }

    async fn abandon(&self, request: Request<files::AbandonRequest>) -> Result<Response<files::AbandonReply>, Status> {
        self.0.serve_client(&self.0.requests, "Abandon", request, |request| &request.ticket, abandon::abandon).await
    }

    async fn get_manifest(
        &self,
        request: Request<files::GetManifestRequest>,
    ) -> Result<Response<files::GetManifestReply>, Status> {
        self.0
            .serve_client(
                &self.0.lookups,
                "GetManifest",
                request,
                |request| &request.ticket,
                get_manifest::get_manifest,
            )
            .await
    }

    async fn report_copies(
        &self,
        request: Request<files::ReportCopiesRequest>,
    ) -> Result<Response<files::ReportCopiesReply>, Status> {
        self.0.serve(&self.0.requests, "ReportCopies", request, report_copies::report_copies).await
    }
}

#[tonic::async_trait]
impl Nodes for NodesService {
    async fn heartbeat(
        &self,
        request: Request<nodes::HeartbeatRequest>,
    ) -> Result<Response<nodes::HeartbeatReply>, Status> {
        self.0.check_node(&request, request.get_ref().node_id)?;
        self.0.serve(&self.0.node_requests, "Heartbeat", request, heartbeat::heartbeat).await
    }

    async fn lease_copies(
        &self,
        request: Request<nodes::LeaseCopiesRequest>,
    ) -> Result<Response<nodes::LeaseCopiesReply>, Status> {
        self.0.check_node(&request, request.get_ref().node_id)?;
        self.0.serve(&self.0.node_requests, "LeaseCopies", request, lease_copies::lease_copies).await
    }

    async fn report_inventory(
        &self,
        request: Request<nodes::InventoryRequest>,
    ) -> Result<Response<nodes::InventoryReply>, Status> {
        self.0.check_node(&request, request.get_ref().node_id)?;
        self.0.serve(&self.0.node_requests, "ReportInventory", request, report_inventory::report_inventory).await
    }
}
