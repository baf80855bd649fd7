//! Checks access by certificate, limits of connections and messages, and shutdown, over loopback with real
//! certificates.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::slots::{ConnectionLimits, Holder};
use common::error::Kind;
use common::ids::UserId;
use common::net::Network;
use common::shutdown::Shutdown;
use common::task;
use common::time::Clock;
use common::tls::{self, ALPN_CONTROL, Authority, Identity, Reloadable, Role};
use dbfs_tests::eventually;
use futures::stream::{self, StreamExt};
use proto::control::connect;
use proto::error::RpcError;
use proto::files::v1::{ChunkReceipt, SealRequest};
use tokio::runtime::Handle;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::codegen::{BoxFuture, Service};
use tonic::server::NamedService;
use tonic::transport::Channel;
use tonic_prost::ProstCodec;

use super::messages::Route;
use super::{Limits, Peer, Routes, serve};

/// Answers every call with the role that the peer's certificate proves. For a gateway, the answer instead lists the
/// request's holder before and after authentication.
#[derive(Clone)]
struct WhoAmI<const INTERNAL: bool>;

impl<const INTERNAL: bool> NamedService for WhoAmI<INTERNAL> {
    const NAME: &'static str = if INTERNAL { "test.Internal" } else { "test.WhoAmI" };
}

impl<const INTERNAL: bool> Service<Request<Body>> for WhoAmI<INTERNAL> {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Response<Body>, Infallible>;
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }
    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let peer = request.extensions().get::<Peer>().cloned();
        Box::pin(async move {
            if let Some(peer) = peer.as_ref().filter(|peer| peer.is_gateway()) {
                let before = peer.holder();
                peer.authenticated(UserId::new(7));
                return Ok(tonic::Status::already_exists(format!("{:?}", [before, peer.holder()])).into_http());
            }
            let who = match peer {
                Some(peer) if peer.has_role(&Role::Supernode) => "supernode",
                Some(_) => "client",
                None => "nobody",
            };
            Ok(tonic::Status::already_exists(who).into_http())
        })
    }
}

/// Answers every call with the message that the caller sent.
async fn echo(request: Request<Body>) -> Result<Response<Body>, Infallible> {
    let echo = tower::service_fn(async |request: tonic::Request<SealRequest>| {
        Ok::<_, tonic::Status>(tonic::Response::new(request.into_inner()))
    });
    Ok(tonic::server::Grpc::new(ProstCodec::<SealRequest, SealRequest>::default()).unary(echo, request).await)
}

struct Fixture {
    directory: tempfile::TempDir,
    address: String,
    shutdown: Shutdown,
    server: tokio::task::JoinHandle<()>,
}

impl Fixture {
    async fn start(limits: Limits) -> Self {
        Self::start_with(limits, Handle::current()).await
    }

    async fn start_with(limits: Limits, clients: Handle) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::open_or_create(directory.path()).unwrap();
        authority.issue(&Role::Supernode, &[], &directory.path().join("s")).unwrap();
        let identity = Identity::load(&directory.path().join("s")).unwrap();
        let listener = Network::tcp(None).bind("127.0.0.1:0").await.unwrap();
        let address = listener.address();
        let shutdown = Shutdown::new();
        let routes = Routes::new().with(WhoAmI::<false>).with_internal(WhoAmI::<true>);
        let routes = routes.with_route("dbfs.files.v1.Files", Route::new(false, echo));
        let tls = Reloadable::new(identity.server_config(ALPN_CONTROL).unwrap());
        let serving = serve(listener, tls, routes, clients, shutdown.clone(), Clock::real(), limits);
        let server = task::spawn(async move { serving.await.unwrap() });
        Self { directory, address, shutdown, server }
    }

    fn anonymous(&self) -> rustls::ClientConfig {
        let ca = std::fs::read_to_string(self.directory.path().join("ca.pem")).unwrap();
        tls::client_config(&ca, ALPN_CONTROL).unwrap()
    }

    fn channel(&self, with_certificate: bool, role: &Role) -> Channel {
        let config = if with_certificate {
            let identity = Identity::load(&self.directory.path().join("s")).unwrap();
            identity.client_config(ALPN_CONTROL).unwrap()
        } else {
            self.anonymous()
        };
        connect(&Network::tcp(None), &self.address, role, Arc::new(config)).unwrap()
    }
}

async fn call(channel: &Channel, path: &str) -> tonic::Status {
    call_with(channel, path, tonic::Request::new(())).await
}

async fn call_with(channel: &Channel, path: &str, request: tonic::Request<()>) -> tonic::Status {
    let mut grpc = tonic::client::Grpc::new(channel.clone());
    if let Err(error) = grpc.ready().await {
        return tonic::Status::from_error(error.into());
    }
    let codec = tonic_prost::ProstCodec::<(), ()>::default();
    let path = path.parse().unwrap();
    let answer = grpc.unary(request, path, codec).await;
    answer.map(|_| ()).unwrap_err()
}

#[tokio::test]
async fn members_are_served_while_the_threads_of_clients_are_busy() {
    let clients = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let fixture = Fixture::start_with(Limits::default(), clients.handle().clone()).await;
    let (member, client) = (fixture.channel(true, &Role::Supernode), fixture.channel(false, &Role::Supernode));
    assert_eq!(call(&member, "/test.WhoAmI/Ask").await.message(), "supernode");
    assert_eq!(call(&client, "/test.WhoAmI/Ask").await.message(), "client");

    let (release, released) = std::sync::mpsc::sync_channel::<()>(0);
    let (blocks, is_blocked) = tokio::sync::oneshot::channel();
    clients.spawn(task::boxed(async move { (blocks.send(()), released.recv()) }));
    is_blocked.await.unwrap();
    let waiting = task::spawn(async move { call(&client, "/test.WhoAmI/Ask").await });
    let answer_to_member = Clock::real().timeout(Duration::from_secs(20), call(&member, "/test.WhoAmI/Ask")).await;
    let client_waited = !waiting.is_finished();
    drop(release);
    let answer = waiting.await.unwrap();
    clients.shutdown_background();
    assert_eq!(answer_to_member.as_ref().map(tonic::Status::message), Some("supernode"));
    assert_eq!((client_waited, answer.message()), (true, "client"));
}

#[tokio::test]
async fn callers_are_identified_and_requests_routed_by_service_name() {
    let fixture = Fixture::start(Limits::default()).await;
    let peer = fixture.channel(true, &Role::Supernode);
    let client = fixture.channel(false, &Role::Supernode);
    assert_eq!(call(&peer, "/test.WhoAmI/Ask").await.message(), "supernode");
    assert_eq!(call(&client, "/test.WhoAmI/Ask").await.message(), "client");
    let unknown = call(&peer, "/test.Nobody/Ask").await;
    assert_eq!(unknown.code(), tonic::Code::Unimplemented);
    let impostor = fixture.channel(true, &Role::Chunkserver("alpha".to_owned()));
    assert_eq!(call(&impostor, "/test.WhoAmI/Ask").await.code(), tonic::Code::Unavailable);
}

fn with_slots(unauthenticated_max: usize) -> Limits {
    let limits = Limits::default();
    Limits { connections: ConnectionLimits { unauthenticated_max, ..limits.connections }, ..limits }
}

#[tokio::test]
async fn untrusted_certificate_is_distinguished_from_an_unreachable_server() {
    let (fixture, other) = (Fixture::start(Limits::default()).await, Fixture::start(Limits::default()).await);
    let config = Arc::new(fixture.anonymous());
    let network = Network::tcp(None);
    let foreign = connect(&network, &other.address, &Role::Supernode, Arc::clone(&config)).unwrap();
    let wrong_role = fixture.channel(false, &Role::Chunkserver("alpha".to_owned()));
    for channel in [foreign, wrong_role] {
        let error = RpcError::from(call(&channel, "/test.WhoAmI/Ask").await);
        assert_eq!((error.kind, error.code.as_str()), (Kind::Denied, "E_UNTRUSTED"), "{error}");
    }
    let unused = network.bind("127.0.0.1:0").await.unwrap().address();
    let nobody = connect(&network, &unused, &Role::Supernode, config).unwrap();
    assert_eq!(RpcError::from(call(&nobody, "/test.WhoAmI/Ask").await).kind, Kind::Retry);
}

#[tokio::test]
async fn new_clients_are_served_and_members_keep_their_slots() {
    let limits = with_slots(1);
    let counts = limits.counts.clone();
    let fixture = Fixture::start(limits).await;
    let peer = fixture.channel(true, &Role::Supernode);
    assert_eq!(call(&peer, "/test.WhoAmI/Ask").await.message(), "supernode");
    let clients: Vec<Channel> = (0..3).map(|_| fixture.channel(false, &Role::Supernode)).collect();
    for client in &clients {
        assert_eq!(call(client, "/test.WhoAmI/Ask").await.message(), "client");
    }
    assert_eq!((counts.evicted(), counts.open()[2]), (2, ("member", 1)));
}

const SEAL: &str = "/dbfs.files.v1.Files/Seal";

/// Sends `message` to `path`, and ends the request stream if `ends`. Reads nothing of the reply.
async fn send(
    channel: &Channel,
    path: &str,
    message: SealRequest,
    ends: bool,
) -> Result<tonic::Streaming<SealRequest>, tonic::Status> {
    let mut grpc = tonic::client::Grpc::new(channel.clone());
    grpc.ready().await.unwrap();
    let rest = if ends { stream::empty().left_stream() } else { stream::pending().right_stream() };
    let messages = tonic::Request::new(stream::iter([message]).chain(rest));
    let codec = ProstCodec::<SealRequest, SealRequest>::default();
    grpc.streaming(messages, path.parse().unwrap(), codec).await.map(tonic::Response::into_inner)
}

fn request_of_size(bytes: usize) -> SealRequest {
    SealRequest { ticket: vec![1; bytes].into(), ..SealRequest::default() }
}

fn with_memory(held_bytes_max: u64) -> Limits {
    let limits = Limits::default();
    Limits { connections: ConnectionLimits { held_bytes_max, ..limits.connections }, ..limits }
}

#[tokio::test]
async fn a_service_for_members_reads_nothing_from_others() {
    let fixture = Fixture::start(Limits::default()).await;
    let (peer, client) = (fixture.channel(true, &Role::Supernode), fixture.channel(false, &Role::Supernode));
    assert_eq!(call(&peer, "/test.Internal/Ask").await.message(), "supernode");
    let refused = send(&client, "/test.Internal/Ask", request_of_size(9), false).await.unwrap_err();
    assert_eq!(RpcError::from(refused).code, "E_CERTIFICATE");
}

#[tokio::test]
async fn encoded_and_decoded_request_sizes_are_limited() {
    let fixture = Fixture::start(Limits::default()).await;
    let client = fixture.channel(false, &Role::Supernode);
    let locate = "/dbfs.files.v1.Files/LocateChunk";
    assert!(send(&client, locate, request_of_size(60 << 10), true).await.is_ok());
    assert!(send(&client, SEAL, request_of_size(100 << 10), true).await.is_ok());
    // 2 MB on the wire, and 120 MB in memory.
    let hollow = SealRequest { receipts: vec![ChunkReceipt::default(); 1 << 20], ..SealRequest::default() };
    // The first request is refused before all of it has arrived.
    for (path, message, ends) in [(locate, request_of_size(70 << 10), false), (SEAL, hollow, true)] {
        let refused = RpcError::from(send(&client, path, message, ends).await.unwrap_err());
        assert_eq!((refused.kind, refused.code.as_str()), (Kind::Invalid, "E_TOO_LARGE"));
    }
}

#[tokio::test]
async fn unfinished_requests_and_unread_replies_use_bounded_memory() {
    let limits = with_memory(8 << 20);
    let counts = limits.counts.clone();
    let fixture = Fixture::start(limits).await;
    let unfinished = fixture.channel(false, &Role::Supernode);
    let sending = (0..40).map(|_| {
        let channel = unfinished.clone();
        task::spawn(async move { send(&channel, SEAL, request_of_size(1 << 20), false).await.map(drop) })
    });
    let sending: Vec<_> = sending.collect();
    let refused = || counts.refused().into_iter().any(|(why, count)| why == "memory" && count >= 30);
    eventually("most requests are refused", async || refused()).await;
    assert!((4 << 20..=8 << 20).contains(&counts.held_bytes()), "{}", counts.held_bytes());
    for request in &sending {
        request.abort();
    }
    eventually("all held memory is released", async || counts.held_bytes() == 0).await;
    // A client buffers 8 MiB of replies without reading them.
    let unread = fixture.channel(false, &Role::Supernode);
    let mut replies = Vec::new();
    let busy = loop {
        match send(&unread, SEAL, request_of_size(1 << 20), true).await {
            Ok(reply) => replies.push(reply),
            Err(error) => break RpcError::from(error),
        }
    };
    assert_eq!((busy.kind, busy.code.as_str()), (Kind::Busy, "E_BUSY"));
    assert!((8..20).contains(&replies.len()), "{}", replies.len());
    drop(replies);
    eventually("all held memory is released", async || counts.held_bytes() == 0).await;
}

#[tokio::test]
async fn silent_connections_block_neither_peers_nor_shutdown() {
    let limits = Limits {
        handshake_timeout: Duration::from_secs(600),
        shutdown_grace: Duration::from_millis(50),
        ..with_slots(2)
    };
    let fixture = Fixture::start(limits).await;
    let mut silent = Vec::new();
    for _ in 0..40 {
        silent.push(tokio::net::TcpStream::connect(&fixture.address).await.unwrap());
    }
    let peer = fixture.channel(true, &Role::Supernode);
    assert_eq!(call(&peer, "/test.WhoAmI/Ask").await.message(), "supernode");
    fixture.shutdown.trigger();
    fixture.server.await.unwrap();
    assert_eq!(call(&peer, "/test.WhoAmI/Ask").await.code(), tonic::Code::Unavailable);
}

#[tokio::test]
async fn old_connection_is_replaced_with_one_that_uses_the_current_trust() {
    let limits = Limits { connection_age_max: Duration::from_millis(50), ..Limits::default() };
    let (fixture, other) = (Fixture::start(limits).await, Fixture::start(Limits::default()).await);
    let trust = Reloadable::new(fixture.anonymous());
    let channel = connect(&Network::tcp(None), &fixture.address, &Role::Supernode, trust.clone()).unwrap();
    assert_eq!(call(&channel, "/test.WhoAmI/Ask").await.message(), "client");
    trust.replace(other.anonymous());
    while RpcError::from(call(&channel, "/test.WhoAmI/Ask").await).code != "E_UNTRUSTED" {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn gateway_is_not_a_member_and_each_request_has_its_own_holder() {
    let limits = Limits::default();
    let fixture = Fixture::start(limits.clone()).await;
    let directory = fixture.directory.path();
    Authority::open(directory).unwrap().issue(&Role::Gateway, &[], &directory.join("s")).unwrap();
    let gateway = fixture.channel(true, &Role::Supernode);
    assert_eq!(RpcError::from(call(&gateway, "/test.Internal/Ask").await).code, "E_CERTIFICATE");
    assert_eq!(limits.counts.open(), [("unauthenticated", 0), ("principal", 1), ("member", 0)]);

    let forward = async |address: &str| {
        let mut request = tonic::Request::new(());
        request.metadata_mut().insert(proto::FORWARDED_FOR_HEADER, address.parse().unwrap());
        call_with(&gateway, "/test.WhoAmI/Ask", request).await.message().to_owned()
    };
    for (address, network) in [("127.0.0.7", "127.0.0.7"), ("::ffff:127.0.0.8", "127.0.0.8")] {
        let expected = [Holder::Source(network.parse().unwrap()), Holder::Principal(UserId::new(7))];
        assert_eq!(forward(address).await, format!("{expected:?}"));
    }
    assert_eq!(forward("not an address").await.matches("Gateway").count(), 2);
}
