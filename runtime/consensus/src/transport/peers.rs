//! The addresses of members: from the committed member records, and from hints that peers gave.
//!
//! Invariant: a member is called only over connections to a process that has the member's key, so that no other process
//! can impersonate the member.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use common::ids::Digest;
use common::net::Network;
use common::time::Clock;
use common::tls::{ALPN_CONTROL, Identity as TlsIdentity, Reloadable, Role};
use parking_lot::Mutex;
use proto::control::{ServerCheck, connect_to_key};
use proto::raft::v1 as pb;
use proto::raft::v1::raft_client::RaftClient;
use proto::server::v1::server_client::ServerClient;
use proto::server::v1::{InspectReply, InspectRequest};
use rustls::ClientConfig;
use tokio::sync::watch;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::error::Error;
use crate::liveness::Liveness;
use crate::settings::Settings;
use crate::state::MemberRow;
use crate::transport::MESSAGE_BYTES_MAX;
use crate::transport::heartbeats::is_in_first_quorum;
use crate::transport::label::LabelHeader;
use crate::transport::member_keys::{MemberKeys, PeerDescription};
use crate::transport::wire::Identity;

/// How long to wait for a peer's reply to `describe`.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an election, or a leader's message, waits for the other voters' replies.
const POLL_TIMEOUT: Duration = Duration::from_millis(300);
/// How long to wait for a process to state its release. It may delay a start.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of cached member connections. Beyond it, one is evicted.
const CLIENTS_MAX: usize = 512;

pub(crate) type Client = RaftClient<InterceptedService<Channel, LabelHeader>>;

/// Calls processes by address. Needs no membership, so it works before this process has joined.
#[derive(Clone)]
pub(crate) struct SeedClient {
    network: Network,
    clock: Clock,
    /// The TLS configuration for outgoing calls.
    pub(crate) tls: Reloadable<ClientConfig>,
    role: Role,
    label: String,
}

/// Calls members by id.
pub(crate) struct Peers {
    seed: SeedClient,
    pub(crate) identity: Identity,
    pub(crate) keys: Arc<MemberKeys>,
    pub(crate) liveness: Arc<Liveness>,
    members: watch::Receiver<Arc<[MemberRow]>>,
    known: Mutex<PeerCache>,
    /// Whether an unknown process has called, which is a sign that this member may lag behind the group.
    has_unknown_callers: AtomicBool,
    /// Whether this member refuses the joins of processes without a master key.
    pub(crate) requires_encryption: AtomicBool,
}

#[derive(Default)]
struct PeerCache {
    /// The clients of each member, with the address that they call.
    clients: BTreeMap<(u64, Lane), (String, Client)>,
    /// Addresses at which members answered, where these differ from the recorded addresses.
    hints: BTreeMap<u64, AddressHint>,
    /// Members that did not answer this member's last call.
    silent: BTreeSet<u64>,
}

/// The connections to a member. On a slow link, a heartbeat must not wait behind the bytes of the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    Control,
    Log,
}

struct AddressHint {
    address: String,
    /// The member's recorded address when the hint was made. If the record changes, the hint is void.
    instead_of: Option<String>,
}

/// A process's claim to be a member, and its address.
#[derive(Clone, Copy)]
pub(crate) struct Claim<'a> {
    /// The caller. It may ask on behalf of another process of its group.
    pub(crate) identity: &'a Identity,
    pub(crate) node: u64,
    pub(crate) incarnation: &'a [u8],
    /// The join nonce; empty to skip its check.
    pub(crate) nonce: &'a [u8],
    pub(crate) control: &'a str,
}

impl SeedClient {
    pub(crate) fn new(settings: &Settings, identity: &TlsIdentity) -> Result<Self, Error> {
        let tls = identity.client_config(ALPN_CONTROL).map_err(settings_error)?;
        Ok(Self {
            network: settings.network.clone(),
            clock: settings.clock.clone(),
            tls: Reloadable::new(tls),
            role: settings.role.clone(),
            label: settings.label.clone(),
        })
    }

    /// Returns a client for the process at `address`, whose key must pass `check`. The connection closes when the
    /// client is dropped.
    fn client_with_check(&self, address: &str, check: ServerCheck) -> Result<Client, Error> {
        let tls = self.tls.clone();
        let channel = connect_to_key(&self.network, address, &self.role, tls, check).map_err(settings_error)?;
        Ok(RaftClient::with_interceptor(channel, LabelHeader::of(&self.label))
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// Like [`SeedClient::client_with_check`], but accepts any key.
    pub(crate) fn client(&self, address: &str) -> Result<Client, Error> {
        self.client_with_check(address, Arc::new(|_| true))
    }

    /// Asks the process at `address`, whose key must pass `check`, for its release and its feature levels.
    pub(crate) async fn inspect_program(&self, address: &str, check: ServerCheck) -> Option<InspectReply> {
        let channel = connect_to_key(&self.network, address, &self.role, self.tls.clone(), check).ok()?;
        let mut client = ServerClient::new(channel);
        Some(self.clock.timeout(INSPECT_TIMEOUT, client.inspect(InspectRequest {})).await?.ok()?.into_inner())
    }

    /// The envelope of a process that is not a member yet.
    pub(crate) fn envelope(&self) -> Option<pb::Envelope> {
        Some(pb::Envelope {
            protocol_version: proto::PROTOCOL_VERSION,
            group: self.label.clone(),
            ..pb::Envelope::default()
        })
    }

    /// Asks the process at `address` which group it belongs to.
    pub(crate) async fn describe(&self, address: &str) -> Result<PeerDescription, Status> {
        let envelope = self.envelope();
        self.ask(address, pb::DescribeRequest { envelope, ..pb::DescribeRequest::default() }).await
    }

    /// Like [`SeedClient::describe`], but identifies the claimant. If the called process has the same identity, it
    /// logs the conflict.
    pub(crate) async fn describe_as(&self, address: &str, claim: Claim<'_>) -> Result<PeerDescription, Status> {
        let envelope = claim.identity.envelope(0);
        let request = pb::DescribeRequest {
            envelope: envelope.map(|envelope| pb::Envelope { from_node: claim.node, ..envelope }),
            incarnation: claim.incarnation.to_vec().into(),
            control_address: claim.control.to_owned(),
            nonce: claim.nonce.to_vec().into(),
        };
        self.ask(address, request).await
    }

    async fn ask(&self, address: &str, request: pb::DescribeRequest) -> Result<PeerDescription, Status> {
        let shown = Arc::new(Mutex::new(None));
        let noted = Arc::clone(&shown);
        let note = move |public_key: Digest| {
            *noted.lock() = Some(public_key);
            true
        };
        let client = self.client_with_check(address, Arc::new(note));
        let mut client = client.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let mut request = Request::new(request);
        request.set_timeout(DESCRIBE_TIMEOUT);
        let reply = client.describe(request).await?.into_inner();
        let public_key = *shown.lock();
        let public_key = public_key.ok_or_else(|| Status::internal("a reply came without a connection"))?;
        Ok(PeerDescription { reply, public_key })
    }
}

impl Peers {
    pub(crate) fn new(
        seed: SeedClient,
        identity: Identity,
        keys: MemberKeys,
        liveness: Liveness,
        members: watch::Receiver<Arc<[MemberRow]>>,
    ) -> Self {
        let (keys, known) = (Arc::new(keys), Mutex::new(PeerCache::default()));
        Self {
            seed,
            identity,
            keys,
            liveness: Arc::new(liveness),
            members,
            known,
            has_unknown_callers: AtomicBool::new(false),
            requires_encryption: AtomicBool::new(false),
        }
    }

    pub(crate) fn seed(&self) -> &SeedClient {
        &self.seed
    }

    /// Asks member `node` to describe itself; `None` if it does not respond.
    pub(crate) async fn describe(&self, node: u64) -> Option<pb::DescribeReply> {
        let request = pb::DescribeRequest { envelope: self.identity.envelope(node), ..pb::DescribeRequest::default() };
        let said = self.client(node).ok()?.describe(request).await.ok()?.into_inner();
        (said.node == node && said.timeline == self.identity.timeline.get()).then_some(said)
    }

    /// Like [`Peers::describe`], but waits at most [`POLL_TIMEOUT`].
    pub(crate) async fn poll_voter(&self, node: u64) -> Option<pb::DescribeReply> {
        self.seed.clock.timeout(POLL_TIMEOUT, self.describe(node)).await.flatten()
    }

    /// Whether a new connection to member `node` can be opened.
    pub(crate) async fn accepts_connections(&self, node: u64) -> bool {
        match self.address(node) {
            Ok(address) => self.seed.network.connect(&address).await.is_ok(),
            Err(_) => false,
        }
    }

    /// Asks member `node` for its history, and for its digest at `digest_index`.
    pub(crate) async fn inspect(&self, node: u64, digest_index: u64) -> Result<pb::InspectReply, Status> {
        let mut client = self.client(node).map_err(|error| Status::unavailable(error.to_string()))?;
        let request = pb::InspectRequest { envelope: self.identity.envelope(node), digest_index };
        Ok(client.inspect(request).await?.into_inner())
    }

    /// Calls member `node` over the connection that all small calls share.
    pub(crate) fn client(&self, node: u64) -> Result<Client, Error> {
        self.client_of_lane(node, Lane::Control)
    }

    pub(super) fn client_of_lane(&self, node: u64, lane: Lane) -> Result<Client, Error> {
        let address = self.address(node)?;
        let clients = &mut self.known.lock().clients;
        if let Some((known, client)) = clients.get(&(node, lane))
            && *known == address
        {
            return Ok(client.clone());
        }
        let client = self.seed.client_with_check(&address, self.key_check(node))?;
        if clients.len() >= CLIENTS_MAX {
            clients.pop_first();
        }
        clients.insert((node, lane), (address, client.clone()));
        Ok(client)
    }

    /// A check that accepts only the keys of member `node`.
    fn key_check(&self, node: u64) -> ServerCheck {
        let keys = Arc::clone(&self.keys);
        Arc::new(move |public_key| keys.has_key(node, public_key))
    }

    /// Like [`Peers::client`], but over a dedicated connection, so that a snapshot does not delay the log.
    pub(crate) fn snapshot_client(&self, node: u64) -> Result<Client, Error> {
        self.seed.client_with_check(&self.address(node)?, self.key_check(node))
    }

    pub(crate) fn record_unknown_caller(&self) {
        self.has_unknown_callers.store(true, Ordering::Relaxed);
    }

    /// Returns and clears the flag that [`Peers::record_unknown_caller`] sets.
    pub(crate) fn take_unknown_callers(&self) -> bool {
        self.has_unknown_callers.swap(false, Ordering::Relaxed)
    }

    /// The address of member `node`: its recorded address, unless a hint overrides it.
    fn address(&self, node: u64) -> Result<String, Error> {
        let recorded = self.recorded_address(node);
        let known = self.known.lock();
        let hint = known.hints.get(&node).filter(|hint| hint.instead_of == recorded);
        let address = hint.map(|hint| hint.address.clone()).or(recorded);
        address.ok_or_else(|| Error::retry(format!("the address of node {node} is unknown")))
    }

    /// Whether this member, as the leader, needs the heartbeat replies of `node` to confirm a read.
    pub(crate) fn confirms_reads(&self, node: u64) -> bool {
        let mut others: Vec<u64> = self.members.borrow().iter().map(|row| row.node).collect();
        others.retain(|other| *other != self.identity.node.get() && self.keys.is_voter(*other));
        let silent = &self.known.lock().silent;
        is_in_first_quorum(&others.iter().map(|other| (*other, silent.contains(other))).collect::<Vec<_>>(), node)
    }

    /// Records that member `node` answered a call, or why it did not. Logs changes only.
    pub(crate) fn record_contact(&self, node: u64, failure: Option<&str>) {
        let silent = &mut self.known.lock().silent;
        match failure {
            Some(error) if silent.insert(node) => {
                tracing::warn!(group = self.seed.label, node, error, "cannot reach a member of the group");
            }
            None if silent.remove(&node) => {
                tracing::info!(group = self.seed.label, node, "reached a member of the group again");
            }
            _ => {}
        }
    }

    /// The committed control address of `node`.
    pub(crate) fn recorded_address(&self, node: u64) -> Option<String> {
        let members = self.members.borrow();
        let member = members.iter().find(|member| member.node == node);
        member.map(|member| member.record.control.clone())
    }

    /// Records that member `node` answered at `address`. The hint is valid until the member's record changes.
    pub(crate) fn record_hint(&self, node: u64, address: &str) {
        let recorded = self.recorded_address(node);
        let mut known = self.known.lock();
        if recorded.as_deref() == Some(address) {
            known.hints.remove(&node);
            return;
        }
        let hint = AddressHint { address: address.to_owned(), instead_of: recorded };
        known.hints.insert(node, hint);
    }
}

fn settings_error(error: common::tls::Error) -> Error {
    Error::Settings { reason: error.to_string() }
}
