//! Floods the control ports with unfinished requests, requests that expand when decoded, and requests whose replies are
//! never read. Server memory stays within its limit, and a normal client is served.

use futures::stream::{self, StreamExt};
use proto::names::v1::{ListReply, ListRequest, MakeDirectoryRequest};
use proto::registry::v1 as registry;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

#[allow(clippy::wildcard_imports, reason = "the measurements include this file without its test")]
use super::*;

const SEAL: &str = "/dbfs.files.v1.Files/Seal";
const HEARTBEAT: &str = "/dbfs.registry.v1.Registry/Heartbeat";
const LIST: &str = "/dbfs.names.v1.Names/List";
/// Number of concurrent requests. Together they need far more memory than [`BUFFERS_KEPT_MAX`].
const REQUESTS: usize = 100;
const REQUEST_BYTES: usize = 8 << 20;
/// Listing this many directories gives a reply of more than 1 MiB.
const DIRECTORIES: usize = 150;
const UNREAD: usize = 600;

/// Sends `message`, and finishes the request stream only if `ends`. Does not read the reply.
async fn send<Q, R>(channel: &Channel, path: &str, message: Request<Q>, ends: bool) -> Result<Streaming<R>, Status>
where
    Q: prost::Message + 'static,
    R: prost::Message + Default + 'static,
{
    let mut grpc = tonic::client::Grpc::new(channel.clone());
    grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let rest = if ends { stream::empty().left_stream() } else { stream::pending().right_stream() };
    let message = message.map(|message| stream::iter([message]).chain(rest));
    let replies = grpc.streaming(message, path.parse().unwrap(), ProstCodec::<Q, R>::default()).await?;
    Ok(replies.into_inner())
}

/// Unauthenticated callers. Each sends a request that is either refused or never answered.
fn unauthenticated_floods(known: &Arc<FloodContext>) -> Vec<Flood> {
    let nodes = known.user.channel(&known.control[1], &Role::Chunkserver("alpha".to_owned()));
    let supernode = known.user.channel(&known.control[0], &Role::Supernode);
    let unfinished = nodes.clone();
    let heartbeats = supernode.clone();
    vec![
        flood("requests without their end", REQUESTS, move |_| {
            let (nodes, supernode) = (unfinished.clone(), supernode.clone());
            Box::pin(async move {
                let seal = || files::SealRequest { ticket: vec![1; REQUEST_BYTES].into(), ..Default::default() };
                let to_nodes = send::<_, files::SealReply>(&nodes, SEAL, Request::new(seal()), false);
                let login = login("mallory", &"x".repeat(60 << 10));
                let login = Request::new(login);
                let path = "/dbfs.names.v1.Names/Login";
                let to_names = send::<_, names::LoginReply>(&supernode, path, login, false);
                let _ = tokio::join!(to_nodes, to_names);
                pause().await;
            })
        }),
        flood("requests of empty items", CALLERS, move |_| {
            let (nodes, supernode) = (nodes.clone(), heartbeats.clone());
            Box::pin(async move {
                let receipts = vec![files::ChunkReceipt::default(); 1 << 20];
                let seal = Request::new(files::SealRequest { receipts, ..Default::default() });
                let _ = send::<_, files::SealReply>(&nodes, SEAL, seal, true).await;
                let nodes = vec![names::NodeStatus::default(); 1 << 17];
                let status = Some(names::ClusterStatus { nodes, ..Default::default() });
                let report = Request::new(registry::HeartbeatRequest { status, ..Default::default() });
                let _ = send::<_, registry::HeartbeatReply>(&supernode, HEARTBEAT, report, true).await;
                pause().await;
            })
        }),
    ]
}

/// Creates directories with the maximum amount of metadata.
async fn make_directories(known: &FloodContext) {
    let (mut to_names, metadata) = (known.names(), "m".repeat(8000));
    for number in 0..DIRECTORIES {
        let directory = MakeDirectoryRequest {
            path: format!("/mallory/{number}"),
            metadata: [("key".to_owned(), metadata.clone())].into(),
            ..Default::default()
        };
        to_names.make_directory(known.user.request(directory)).await.unwrap();
    }
}

/// Callers that request large replies and do not read them.
fn user_floods(known: &Arc<FloodContext>) -> Vec<Flood> {
    let (known, supernode) = (Arc::clone(known), known.user.channel(&known.control[0], &Role::Supernode));
    vec![flood("replies that nobody takes", UNREAD, move |_| {
        let (known, supernode) = (Arc::clone(&known), supernode.clone());
        Box::pin(async move {
            let list = ListRequest { path: "/mallory".to_owned(), ..ListRequest::default() };
            if let Ok(reply) = send::<_, ListReply>(&supernode, LIST, known.user.request(list), true).await {
                Clock::real().sleep(Duration::from_secs(3600)).await;
                drop(reply);
            }
            pause().await;
        })
    })]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn message_floods_do_not_exhaust_server_memory() {
    let _reservation = reserve(CROWD_PROCESSES);
    let installation = Arc::new(Installation::start(Shape { supernodes: 1, clusters: 1, nodes: 2 }));
    let known = Arc::new(prepare(&installation, "mallory").await);
    make_directories(&known).await;
    installation.generate(3 << 20, 1);
    let source = installation.source();
    let before = memory(&installation);
    let check = |flood: &str| {
        let now = memory(&installation);
        let grown: Vec<f64> = now.iter().zip(&before).map(|(now, before)| now - before).collect();
        assert!(grown.iter().all(|grown| *grown < BUFFERS_KEPT_MAX), "{flood}: {grown:?}");
    };
    for flood in unauthenticated_floods(&known) {
        let what = flood.what;
        run_during_floods(&installation, &source, vec![flood], || check(what), |_| true).await;
    }
    let has_refused = || installation.metric_with("supernode-1", "dbfs_refused_total", "memory") > 0.0;
    run_during_floods(&installation, &source, user_floods(&known), || check("unread replies"), |_| has_refused()).await;
    check("unread replies");
}
