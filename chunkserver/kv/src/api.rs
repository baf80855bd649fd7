//! The gRPC services `Kv` and `Shards`.

use std::sync::Arc;

use bytes::Bytes;
use common::error::Kind;
use common::tls::Role;
use futures::FutureExt;
use prost::Message;
use proto::backup::v1::SnapshotPiece;
use proto::control::Rpc;
use proto::error::{ErrorCode, RpcError};
use proto::kv::v1::kv_server::{Kv, KvServer};
use proto::kv::v1::shards_server::{Shards, ShardsServer};
use proto::kv::v1::{
    Batch, CountReply, CountRequest, ExecuteBatchesReply, ExecuteBatchesRequest, ExecuteReply, ExecuteRequest,
    ReadShardRequest, RunScriptsReply, RunScriptsRequest, ScanReply, ScanRequest, Target, WriteId,
};
use server::control::{Peer, Routes};
use server::dispatch::Answer;
use tonic::Request;

use crate::node::Node;

struct Service(Arc<Node>);

/// Adds the services of `node` to `routes`.
pub fn routes(node: &Arc<Node>, routes: Routes) -> Routes {
    let kv = KvServer::new(Service(Arc::clone(node)));
    routes.with(kv).with_internal(ShardsServer::new(Service(Arc::clone(node))))
}

server::calls! { Kv for Service(Node) {
    execute(ExecuteRequest) -> ExecuteReply = |node, request| {
        serve(node, "KvExecute", request, |it| &it.target, |it| Some(&it.operations.first()?.key), execute)
    };
    execute_batches(ExecuteBatchesRequest) -> ExecuteBatchesReply = |node, request| {
        serve(node, "KvExecuteBatches", request, |it| &it.target, first_key, execute_batches)
    };
    run_scripts(RunScriptsRequest) -> RunScriptsReply = |node, request| {
        serve(node, "KvRunScripts", request, |it| &it.target, |_| None, run_scripts)
    };
    scan(ScanRequest) -> ScanReply = |node, request| {
        let scan = |node: Arc<Node>, request| async move { node.scan(request).await };
        serve(node, "KvScan", request, |it| &it.target, |it| Some(&it.prefix), scan)
    };
    count(CountRequest) -> CountReply = |node, request| {
        serve(node, "KvCount", request, |it| &it.target, |_| None, |node, it| async move { node.count(it).await })
    };
}}

server::calls! { Shards for Service(Node) {
    read_shard(ReadShardRequest) -> SnapshotPiece = |node, request| {
        let is_supernode = Peer::of(&request).is_some_and(|peer| peer.has_role(&Role::Supernode));
        let handler = |request| read_shard(Arc::clone(node), is_supernode, request);
        node.dispatcher.serve(&node.requests, "ReadShard", request, handler)
    };
}}

/// Attributes the connection to the ticket's user before admission, so that users share the node fairly (P10).
fn serve<'a, Q, R, F>(
    node: &'a Arc<Node>,
    call: &'static str,
    request: Request<Q>,
    target: fn(&Q) -> &Option<Target>,
    first_key: fn(&Q) -> Option<&Bytes>,
    handler: impl FnOnce(Arc<Node>, Q) -> F,
) -> Answer<'a, R>
where
    Q: Rpc,
    R: Message + 'static,
    F: Future<Output = Result<R, RpcError>> + Send + 'static,
{
    let access = target(request.get_ref()).as_ref().and_then(|target| node.authorize(&target.ticket).ok());
    if let Some((peer, access)) = Peer::of(&request).zip(access.as_ref()) {
        peer.authenticated(access.user);
    }
    let load_key = access.as_ref().map(|access| access.load_key).unwrap_or_default();
    let (access, clock) = (access.filter(|_| node.config.log_requests), node.seams.clock.clone());
    node.dispatcher.serve_for(&node.requests, call, request, load_key, |request| {
        let (begun, key) = (clock.now(), access.as_ref().and_then(|_| first_key(&request)).cloned());
        handler(Arc::clone(node), request).inspect(move |outcome| {
            if let Some(access) = access {
                let outcome = outcome.as_ref().map_or_else(|error| error.code.to_string(), |_| "ok".to_owned());
                access.log_request(call, key.as_deref(), &outcome, clock.now().since(begun));
            }
        })
    })
}

async fn execute(node: Arc<Node>, request: ExecuteRequest) -> Result<ExecuteReply, RpcError> {
    require_id(request.write_id.as_ref(), request.operations.iter().any(|operation| operation.change.is_some()))?;
    node.execute(request).await
}

async fn execute_batches(node: Arc<Node>, request: ExecuteBatchesRequest) -> Result<ExecuteBatchesReply, RpcError> {
    require_id(request.write_id.as_ref(), request.batches.iter().any(Batch::is_write))?;
    node.execute_batches(request).await
}

async fn run_scripts(node: Arc<Node>, request: RunScriptsRequest) -> Result<RunScriptsReply, RpcError> {
    require_id(request.write_id.as_ref(), true)?;
    node.run_scripts(request).await
}

fn first_key(request: &ExecuteBatchesRequest) -> Option<&Bytes> {
    Some(&request.batches.first()?.operations().next()?.key)
}

fn require_id(id: Option<&WriteId>, is_write: bool) -> Result<(), RpcError> {
    if is_write && id.is_none() {
        return Err(RpcError::new(Kind::Invalid, ErrorCode::Key, "a write needs a `write_id`"));
    }
    Ok(())
}

async fn read_shard(node: Arc<Node>, is_supernode: bool, request: ReadShardRequest) -> Result<SnapshotPiece, RpcError> {
    if !is_supernode {
        return Err(RpcError::new(Kind::Denied, ErrorCode::Certificate, "only supernodes may call this"));
    }
    let store = node.store(request.store_id)?;
    let view = store.shard(request.shard)?;
    let shard = view.local_shard(false).ok_or_else(|| node.redirect(view))?;
    node.exports.read(&shard, &node.seams.clock, &request.snapshot.unwrap_or_default()).await
}
