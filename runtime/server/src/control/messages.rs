//! Bounds the memory used by requests and replies.
//!
//! tonic receives and decodes a whole request before it calls a handler, and thus before any ticket is checked. A reply
//! stays in memory until the peer reads it. This module therefore receives each request before tonic does, and sends
//! each reply in pieces.
//!
//! Invariants (P10): an internal service reads nothing from callers without a certificate. A request has a maximum
//! size, both encoded and decoded, and a minimum transfer rate. All bytes of requests and replies are charged to their
//! connection ([`ConnectionSlot::hold`](crate::slots::ConnectionSlot::hold)) until they are sent or dropped.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::slots::{HeldBytes, Refused};
use bytes::{Bytes, BytesMut};
use common::error::Kind;
use hyper::body::Frame;
use proto::CONTROL_MESSAGE_BYTES_MAX;
use proto::control::{decoded_bytes, is_single};
use proto::error::{ErrorCode, RpcError};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::BoxFuture;
use tonic::codegen::http::{Request, Response};

use super::peer::Peer;

/// The maximum size of a client request, unless [`request_bytes_max`] names another. A test requires a decision for
/// each request that has a list, a map or bytes.
const CLIENT_REQUEST_BYTES_MAX: usize = 64 << 10;
/// The maximum size of a request to [`REGISTRY`]: a full batch of publications, or a report of many nodes.
const CLUSTER_REQUEST_BYTES_MAX: usize = 8 << 20;
/// The service that clusters call at the supernodes.
const REGISTRY: &str = "/dbfs.registry.v1.Registry/";
/// The request that lists all chunks of a file. It has the same size limit as requests to internal services.
const SEAL: &str = "/dbfs.files.v1.Files/Seal";
/// The requests that carry the values of a key-value store. A node forwards Redis commands with the last two.
const KV_VALUES: [&str; 3] = ["/dbfs.kv.v1.Kv/Execute", "/dbfs.kv.v1.Kv/ExecuteBatches", "/dbfs.kv.v1.Kv/RunScripts"];
/// The request that lists the parts of a multipart upload.
const CHANGE_OBJECTS: &str = "/dbfs.objects.v1.Objects/ChangeObjects";
/// The requests that carry the small files of a mount, the names that it refreshes, and the paths of its queue.
const MOUNT_LISTS: [&str; 3] = [
    "/dbfs.mounts.v1.Mounts/ChangeFiles",
    "/dbfs.mounts.v1.Mounts/ReadDirectory",
    "/dbfs.mounts.v1.Mounts/ReturnDelegations",
];
/// The report of a machine. It has a certificate for each disk, and each certificate has all names of the machine.
const CHECK_IN: &str = "/dbfs.machines.v1.Machines/CheckIn";
const CHECK_IN_BYTES_MAX: usize = 512 << 10;
/// The limit on a request's decoded size, as a multiple of the limit on its encoded size. It has room for an update
/// that has the most metadata entries possible, and has seen as many.
const DECODED_MAX: usize = 5;
/// Memory overhead of a request, excluding its message.
const CALL_BYTES: u64 = 8 << 10;
/// Receiving a request may take this long, plus the time that its bytes need at [`BYTES_PER_SECOND_MIN`].
const RECEIVE_GRACE: Duration = Duration::from_secs(30);
const BYTES_PER_SECOND_MIN: u64 = 8 << 10;
/// The size of the gRPC message prefix: a compression flag and the length.
const PREFIX_BYTES: usize = 5;
/// A reply's memory is released in pieces of this size as the peer reads it.
const PIECE_BYTES: usize = 64 << 10;
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// Starts one call. Each call clones the service, as tonic's own router does.
type Call = dyn Fn(Request<Body>) -> BoxFuture<Response<Body>, Infallible> + Send + Sync;

/// One service of a server.
pub(super) struct Route {
    /// Whether callers need a certificate of the installation.
    for_members: bool,
    call: Box<Call>,
}

impl Route {
    pub(super) fn new<F>(for_members: bool, call: impl Fn(Request<Body>) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Response<Body>, Infallible>> + Send + 'static,
    {
        Self { for_members, call: Box::new(move |request| Box::pin(call(request))) }
    }

    async fn call(&self, request: Request<Body>) -> Response<Body> {
        let Ok(response) = (self.call)(request).await;
        response
    }
}

pub(super) async fn answer(route: Arc<Route>, mut request: Request<Body>) -> Response<Body> {
    // Every request has a peer, unless a test calls the routes without a connection.
    let Some(peer) = request.extensions().get::<Peer>().cloned() else {
        return route.call(request).await;
    };
    if let Some(forwarding) = peer.forwarded_peer(request.headers()) {
        request.extensions_mut().insert(forwarding);
    }
    let answered = call_with_limits(&route, &peer, request).await;
    answered.unwrap_or_else(Status::into_http)
}

async fn call_with_limits(route: &Route, peer: &Peer, request: Request<Body>) -> Result<Response<Body>, Status> {
    if route.for_members && !peer.is_internal() {
        let message = "only processes with a supernode or chunkserver certificate may call this";
        return Err(refuse(peer, Refused::Certificate, RpcError::new(Kind::Denied, ErrorCode::Certificate, message)));
    }
    let path = request.uri().path().to_owned();
    if !is_single(&path) {
        return Ok(route.call(request).await);
    }
    let bytes_max = request_bytes_max(&path, route.for_members);
    let mut memory = peer.slot().hold(CALL_BYTES).ok_or_else(|| no_memory(peer))?;
    let (mut head, body) = request.into_parts();
    let message = receive(peer, body, bytes_max, &mut memory).await?;
    let decoded = decoded_bytes(&path, message.get(PREFIX_BYTES..).unwrap_or_default());
    let decoded = decoded.ok_or_else(|| malformed("the request is malformed"))?;
    if decoded > bytes_max.saturating_mul(DECODED_MAX) {
        return Err(too_large(peer, bytes_max));
    }
    if !memory.grow(decoded as u64) {
        return Err(no_memory(peer));
    }
    // The handler owns the memory charge for the request, because the handler runs to completion even if the caller
    // disconnects.
    head.extensions.insert(Arc::new(memory.split((message.len() + decoded) as u64)));
    let body = Body::new(MessageBody { message, memory: None, next: None, rest: Body::empty() });
    let (head, mut body) = route.call(Request::from_parts(head, body)).await.into_parts();
    let first = match next_frame(&mut body).await {
        Some(first) => first?,
        None => return Ok(Response::from_parts(head, Body::empty())),
    };
    let (message, next) = match first.into_data() {
        Ok(message) => (message, None),
        Err(trailers) => (Bytes::new(), Some(trailers)),
    };
    // A short reply fits into the overhead already charged for the request. A lack of memory therefore never prevents a
    // caller from learning the outcome of a change.
    if !memory.grow((message.len() as u64).saturating_sub(CALL_BYTES)) {
        return Err(no_memory(peer));
    }
    let body = MessageBody { message, memory: Some(memory), next, rest: body };
    Ok(Response::from_parts(head, Body::new(body)))
}

fn request_bytes_max(path: &str, for_members: bool) -> usize {
    match path {
        SEAL => CONTROL_MESSAGE_BYTES_MAX,
        CHANGE_OBJECTS => proto::objects::REQUEST_BYTES_MAX,
        CHECK_IN => CHECK_IN_BYTES_MAX,
        _ if MOUNT_LISTS.contains(&path) => proto::mounts::REQUEST_BYTES_MAX,
        _ if KV_VALUES.contains(&path) => proto::kv::MESSAGE_BYTES_MAX,
        _ if path.starts_with(REGISTRY) => CLUSTER_REQUEST_BYTES_MAX,
        _ if for_members => CONTROL_MESSAGE_BYTES_MAX,
        _ => CLIENT_REQUEST_BYTES_MAX,
    }
}

/// Receives a whole request: its prefix and one message.
async fn receive(peer: &Peer, mut body: Body, bytes_max: usize, memory: &mut HeldBytes) -> Result<Bytes, Status> {
    let clock = peer.slot().clock();
    let (begun, mut received) = (clock.now(), BytesMut::new());
    loop {
        let needed = Duration::from_secs(received.len() as u64 / BYTES_PER_SECOND_MIN);
        let left = (RECEIVE_GRACE + needed).saturating_sub(clock.now().since(begun));
        let Some(next) = clock.timeout(left, next_frame(&mut body)).await else {
            let error = RpcError::new(Kind::Retry, ErrorCode::TooSlow, "the request arrived too slowly");
            return Err(refuse(peer, Refused::Slow, error));
        };
        let Some(next) = next else { break };
        let Ok(data) = next?.into_data() else { continue };
        if !memory.grow(data.len() as u64) {
            return Err(no_memory(peer));
        }
        received.extend_from_slice(&data);
        let length = received.len().saturating_sub(PREFIX_BYTES);
        if stated_length(&received).is_some_and(|stated| stated.max(length) > bytes_max) {
            return Err(too_large(peer, bytes_max));
        }
    }
    // An empty request is passed on, because tonic reports the missing message itself.
    if !received.is_empty() && stated_length(&received) != received.len().checked_sub(PREFIX_BYTES) {
        return Err(malformed("the request must be exactly one complete message"));
    }
    Ok(received.freeze())
}

/// The length that the prefix states; `None` until the whole prefix has arrived.
fn stated_length(received: &[u8]) -> Option<usize> {
    let (_flag, length) = received.get(..PREFIX_BYTES)?.split_first()?;
    usize::try_from(u32::from_be_bytes(length.try_into().ok()?)).ok()
}

async fn next_frame(body: &mut Body) -> Option<Result<Frame<Bytes>, Status>> {
    poll_fn(|context| hyper::body::Body::poll_frame(Pin::new(&mut *body), context)).await
}

fn refuse(peer: &Peer, why: Refused, error: RpcError) -> Status {
    peer.slot().count_refused(why);
    tracing::debug!(from = peer.address(), code = error.code, "refused a request: {error}");
    error.into()
}

fn too_large(peer: &Peer, bytes_max: usize) -> Status {
    let message = format!("the request is larger than {bytes_max} bytes, or has too many items");
    refuse(peer, Refused::Size, RpcError::new(Kind::Invalid, ErrorCode::TooLarge, message))
}

fn no_memory(peer: &Peer) -> Status {
    let message = "this user's requests and replies have reached their memory limit on this server";
    refuse(peer, Refused::Memory, RpcError::new(Kind::Busy, ErrorCode::Busy, message).retry_after(RETRY_AFTER))
}

fn malformed(message: &str) -> Status {
    RpcError::new(Kind::Invalid, ErrorCode::Malformed, message).into()
}

/// A request or reply body whose first message is already in memory.
struct MessageBody {
    message: Bytes,
    /// The memory charge for the message, released piece by piece; `None` if the charge is held elsewhere.
    memory: Option<HeldBytes>,
    /// The frame that follows the message.
    next: Option<Frame<Bytes>>,
    rest: Body,
}

/// A part of a reply. HTTP/2 drops it once it is sent.
struct Piece {
    bytes: Bytes,
    _memory: HeldBytes,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl hyper::body::Body for MessageBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if !self.message.is_empty() {
            let length = self.message.len().min(PIECE_BYTES);
            let bytes = self.message.split_to(length);
            let piece = match &mut self.memory {
                Some(memory) => Bytes::from_owner(Piece { bytes, _memory: memory.split(length as u64) }),
                None => bytes,
            };
            return Poll::Ready(Some(Ok(Frame::data(piece))));
        }
        if let Some(next) = self.next.take() {
            return Poll::Ready(Some(Ok(next)));
        }
        Pin::new(&mut self.rest).poll_frame(context)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use common::path::COMPONENT_BYTES_MAX;
    use proto::control::Rpc;
    use proto::files::v1 as files;
    use proto::machines::v1 as machines;
    use proto::mounts::v1 as mounts;
    use protox::prost_reflect::{DescriptorPool, Kind as FieldKind, MessageDescriptor};

    use super::*;

    /// The services that are added with `Routes::with_internal`.
    const INTERNAL_SERVICES: [&str; 8] =
        ["Audit", "ClusterMetadata", "Meters", "Nodes", "Pulls", "Raft", "Registry", "Shards"];

    /// The client RPCs whose lists, maps and bytes are meant to fit into [`CLIENT_REQUEST_BYTES_MAX`].
    const SMALL_RPCS: &[&str] = &[
        // The client splits these batches by size.
        "Files/BatchGetManifest",
        "Files/BatchPlanChunks",
        "Files/BatchSeal",
        "Names/BatchDelete",
        "Names/BatchOpenUpload",
        "Names/BatchResolve",
        "Names/BatchStat",
        "Names/PutFiles",
        "Objects/BatchGetObject",
        // These have short lists, or the metadata of one entry.
        "Access/ChangeMembers",
        "Access/SaveUploadProgress",
        "Buckets/ConfigureBucket",
        "Files/LocateChunk",
        "Files/PlanChunks",
        "Files/ReportCopies",
        "Gateways/Heartbeat",
        "Load/ReportUnixUsers",
        "Losses/ListReferences",
        "Losses/WriteOff",
        "Machines/Invite",
        "Machines/JoinMachine",
        "Machines/SetMachine",
        "Mounts/Lookup",
        "Mounts/PollDelegations",
        "Mounts/Register",
        "Names/MakeDirectory",
        "Names/OpenUpload",
        "Overlay/FindCached",
        "Stores/RecoverStore",
        // These have only ids, keys, digests, signatures and tickets.
        "Access/CreateShare",
        "Files/Abandon",
        "Files/GetManifest",
        "Files/GetOutcome",
        "Kv/Count",
        "Kv/Scan",
        "Names/OrderNode",
        "Names/Resolve",
        "Objects/Authenticate",
        "Objects/FindImport",
        "Objects/GetObject",
        "Overlay/GetRoute",
    ];

    fn has_lists_or_bytes(message: &MessageDescriptor) -> bool {
        message.fields().any(|field| match field.kind() {
            _ if field.is_list() || field.is_map() => true,
            FieldKind::Message(inner) => has_lists_or_bytes(&inner),
            kind => kind == FieldKind::Bytes,
        })
    }

    #[test]
    fn client_request_with_lists_or_bytes_has_its_own_limit_or_is_declared_small() {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../proto/proto");
        let files = std::fs::read_dir(&source).unwrap().map(|entry| entry.unwrap().path());
        let pool = DescriptorPool::from_file_descriptor_set(protox::compile(files, [&source]).unwrap()).unwrap();
        let mut with_default = BTreeSet::new();
        for service in pool.services().filter(|service| !INTERNAL_SERVICES.contains(&service.name())) {
            for method in service.methods().filter(|method| has_lists_or_bytes(&method.input())) {
                let path = format!("/{}/{}", service.full_name(), method.name());
                if request_bytes_max(&path, false) == CLIENT_REQUEST_BYTES_MAX {
                    with_default.insert(format!("{}/{}", service.name(), method.name()));
                }
            }
        }
        let declared: BTreeSet<String> = SMALL_RPCS.iter().map(|name| (*name).to_owned()).collect();
        let undeclared = Vec::from_iter(with_default.difference(&declared));
        assert!(undeclared.is_empty(), "add {undeclared:?} to `request_bytes_max` or to `SMALL_RPCS`");
        let outdated = Vec::from_iter(declared.difference(&with_default));
        assert!(outdated.is_empty(), "remove {outdated:?} from `SMALL_RPCS`");
    }

    #[track_caller]
    fn assert_fits<Q: Rpc>(request: &Q) {
        let message = request.encode_request();
        let bytes_max = request_bytes_max(Q::PATH, false);
        assert!(message.len() <= bytes_max, "{} encoded bytes", message.len());
        let decoded = decoded_bytes(Q::PATH, &message).unwrap();
        assert!(decoded <= bytes_max * DECODED_MAX, "{decoded} decoded bytes");
    }

    #[test]
    fn longest_lists_of_a_mount_fit() {
        let names = vec!["n".repeat(COMPONENT_BYTES_MAX); 1000];
        assert_fits(&mounts::ReadDirectoryRequest { names, ..Default::default() });
        let path = mounts::UnsentPath { path: "p".repeat(4000), scope: mounts::UnsentScope::Tree.into() };
        let linked_files = vec![proto::mounts::CHOSEN_NUMBER_MIN; 4096];
        let unsent = Some(mounts::UnsentChanges { delegation_id: 1, paths: vec![path; 96], linked_files });
        assert_fits(&mounts::ReturnDelegationsRequest { unsent, ..Default::default() });
    }

    #[test]
    fn plan_that_avoids_all_nodes_of_a_rebuilt_cluster_fits() {
        let node = 1 << 52;
        let chunk =
            files::ChunkRequest { avoid_nodes: vec![node; 16], avoid_primaries: vec![node; 64], ..Default::default() };
        assert_fits(&files::PlanChunksRequest { chunks: vec![chunk; 64], ..Default::default() });
    }

    #[test]
    fn report_of_a_machine_with_many_disks_and_names_fits() {
        let request = machines::CertificateRequest { certificate: vec![0; 3 << 10].into(), ..Default::default() };
        assert_fits(&machines::CheckInRequest { certificates: vec![request; 128], ..Default::default() });
    }
}
