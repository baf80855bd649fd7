//! Several nodes in one process that communicate over loopback and TLS, and a client for them.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use chunkstore::Store;
use chunkstore::config::{DirectoryConfig, StoreConfig};
use common::digest::ChunkHasher;
use common::ids::{AttemptId, ClusterId, ClusterUploadSeq, Digest, Epoch, KeyId, NodeId, UserId, VersionId};
use common::net::{self, Listen, Network, Pending, Transport};
use common::random::Random;
use common::shutdown::Shutdown;
use common::task;
use common::time::{Clock, ClusterTime};
use common::tls::{self, ALPN_BULK, Authority, Identity, Reloadable, Role};
use common::units::CHUNK_BYTES_MAX;
use dbfs_chunkserver::data_plane::server::counters::DataPlaneCounters;
use dbfs_chunkserver::data_plane::server::settings::DataPlaneSettings;
use dbfs_chunkserver::data_plane::server::{DataPlane, Parts, serve};
use dbfs_chunkserver::node::{HeartbeatUpdate, NamesView, NodeContext};
use dbfs_tests::simulated_disk::SimulatedDisk;
use parking_lot::Mutex;
use proto::bulk::blocks;
use proto::bulk::dial::{Connection, Dialer, Target};
use proto::bulk::error::Error;
use proto::bulk::frame::DATA_BYTES_MAX;
use proto::bulk::get::Get;
use proto::bulk::grant::{DataPlaneKey, DataPlaneKeys, Grant, Operation};
use proto::bulk::message::{GetRequest, PutBegin};
use proto::bulk::pipeline::SmallPut;
use proto::bulk::put::Put;
use proto::bulk::receipt::Receipt;
use proto::registry::v1::TicketRules;
use proto::ticket::Principal;
use server::load::meter::LoadMeter;
use server::metrics::{MetricTable, RequestMetrics};

pub(crate) const CLUSTER: &str = "alpha";
pub(crate) const CLUSTER_ID: ClusterId = ClusterId::new([0xc1; 16]);

/// TCP whose clients have a receive buffer of 1 MiB. The kernel may otherwise grow the buffer until it holds a whole
/// chunk, and a node would then finish a get that the test has stopped reading.
struct SmallBuffers;

impl Transport for SmallBuffers {
    fn bind<'a>(&'a self, address: &'a str) -> Pending<'a, io::Result<Box<dyn Listen>>> {
        Box::pin(async move { Network::tcp(None).bind(address).await })
    }

    fn connect<'a>(&'a self, address: &'a str) -> Pending<'a, io::Result<net::Connection>> {
        Box::pin(async move {
            let socket = tokio::net::TcpSocket::new_v4()?;
            socket.set_recv_buffer_size(1 << 20)?;
            let stream = socket.connect(address.parse().map_err(io::Error::other)?).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as net::Connection)
        })
    }
}

pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) key: DataPlaneKey,
    pub(crate) clock: Clock,
    pub(crate) network: Network,
    directory: tempfile::TempDir,
    /// The nodes' public keys, as every node knows them.
    pub(crate) node_keys: Arc<Mutex<BTreeMap<NodeId, Digest>>>,
    ca_pem: String,
}

pub(crate) struct Node {
    pub(crate) id: NodeId,
    pub(crate) address: String,
    pub(crate) context: NodeContext,
    pub(crate) names: NamesView,
    pub(crate) store: Store,
    pub(crate) plane: DataPlane,
    pub(crate) requests: RequestMetrics,
    pub(crate) shutdown: Shutdown,
    pub(crate) serving: tokio::task::JoinHandle<()>,
}

impl Node {
    pub(crate) fn target(&self) -> Target {
        Target { node: self.id, address: self.address.clone() }
    }

    pub(crate) fn counters(&self) -> &DataPlaneCounters {
        self.plane.counters()
    }
}

impl Cluster {
    /// Starts `count` nodes, numbered from 1, each with an empty store.
    pub(crate) async fn start(count: u64, settings: DataPlaneSettings) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut stores = Vec::new();
        for number in 1..=count {
            let path = directory.path().join(format!("n{number}/chunks-{number}"));
            let directories = vec![DirectoryConfig { path, capacity_bytes: None }];
            let config = StoreConfig { directories, ..StoreConfig::default() };
            let owner = chunkstore::disk_identity::Identity { cluster: CLUSTER_ID, node: NodeId::new(number) };
            stores.push(Store::open(&config, owner, Clock::real(), Random::system()).await.unwrap().0);
        }
        Self::from_stores(directory, stores, settings).await
    }

    /// Starts one node for each of `disks`.
    pub(crate) async fn start_on(disks: &[SimulatedDisk], settings: DataPlaneSettings) -> Self {
        let mut stores = Vec::new();
        for (number, disk) in (1..).zip(disks) {
            let config = StoreConfig {
                reserve_bytes: common::units::ByteCount::mib(2),
                segment_bytes: common::units::ByteCount::mib(64),
                ..StoreConfig::default()
            };
            let owner = chunkstore::disk_identity::Identity { cluster: CLUSTER_ID, node: NodeId::new(number) };
            let disks = vec![(disk.disk(), None)];
            let opened = Store::open_on(&config, owner, Clock::real(), Random::seeded(number), disks);
            stores.push(opened.await.0);
        }
        let directory = tempfile::tempdir().unwrap();
        Self::from_stores(directory, stores, settings).await
    }

    async fn from_stores(directory: tempfile::TempDir, stores: Vec<Store>, settings: DataPlaneSettings) -> Self {
        let network = Network::from_transport(Arc::new(SmallBuffers));
        let authority = Authority::open_or_create(directory.path()).unwrap();
        let clock = Clock::real();
        let key = DataPlaneKey::new(KeyId::new(1), &[7; 32]);
        let mut nodes = Vec::new();
        let identity = |number: u64| {
            let own = directory.path().join(format!("identity{number}"));
            let role = Role::Chunkserver(CLUSTER.to_owned());
            authority.issue(&role, &["127.0.0.1".to_owned()], &own).unwrap();
            Identity::load(&own).unwrap()
        };
        let identities: Vec<Identity> = (1..).zip(&stores).map(|(number, _)| identity(number)).collect();
        let keys: BTreeMap<NodeId, Digest> =
            (1..).zip(&identities).map(|(number, own)| (NodeId::new(number), own.public_key())).collect();
        let node_keys = Arc::new(Mutex::new(keys));
        for ((number, store), identity) in (1..).zip(stores).zip(&identities) {
            let id = NodeId::new(number);
            let keys = Arc::clone(&node_keys);
            let context = NodeContext::new(id, CLUSTER_ID, clock.clone());
            let names = NamesView::new(clock.clone());
            // Keep the node's view of the names group valid for longer than any test runs.
            names.learn(clock.now() + Duration::from_secs(3600), TicketRules::default());
            let requests = RequestMetrics::create(&[]).unwrap();
            let plane = DataPlane::new(Parts {
                store: store.clone(),
                context: context.clone(),
                is_node: Arc::new(move |node, key, _: &str| key.is_some() && keys.lock().get(&node).copied() == key),
                names: names.clone(),
                cluster: CLUSTER.to_owned(),
                network: network.clone(),
                client_tls: Reloadable::new(identity.client_config(ALPN_BULK).unwrap()),
                clock: clock.clone(),
                random: Random::seeded(number),
                settings: settings.clone(),
                counters: DataPlaneCounters::create(&[]).unwrap(),
                load: LoadMeter::new(clock.clone(), requests.clone()),
            })
            .unwrap();
            let listener = network.bind("127.0.0.1:0").await.unwrap();
            let address = listener.address();
            let shutdown = Shutdown::new();
            let tls = Reloadable::new(identity.server_config(ALPN_BULK).unwrap());
            let serving = task::spawn(serve(listener, tls, plane.clone(), shutdown.clone()));
            nodes.push(Node { id, address, context, names, store, plane, requests, shutdown, serving });
        }
        let ca_pem = authority.certificate_pem().to_owned();
        let cluster = Self { nodes, key, clock, network, ca_pem, node_keys, directory };
        cluster.announce_addresses(&cluster.addresses());
        cluster
    }

    pub(crate) fn addresses(&self) -> BTreeMap<NodeId, String> {
        self.nodes.iter().map(|node| (node.id, node.address.clone())).collect()
    }

    /// Tells every node the addresses of all nodes, like a heartbeat does.
    pub(crate) fn announce_addresses(&self, addresses: &BTreeMap<NodeId, String>) {
        for node in &self.nodes {
            node.context.learn(HeartbeatUpdate {
                unresponsive: Default::default(),
                time: ClusterTime::from_millis(1_000_000),
                epoch: Epoch::new(5),
                keys: DataPlaneKeys::new(vec![self.key.clone()]),
                peers: addresses.clone(),
            });
        }
    }

    /// Trusts the CA, but has no certificate.
    pub(crate) fn client_tls(&self) -> Arc<rustls::ClientConfig> {
        Arc::new(tls::client_config(&self.ca_pem, ALPN_BULK).unwrap())
    }

    pub(crate) fn dialer(&self) -> Dialer {
        Dialer::new(self.network.clone(), self.client_tls(), CLUSTER, CLUSTER_ID, None, self.clock.clone()).unwrap()
    }

    pub(crate) async fn connect(&self, node: usize) -> Connection {
        self.dialer().connect(&self.nodes[node].target()).await.unwrap()
    }

    /// The TLS configuration that presents the certificate of the node with the id `number`.
    pub(crate) fn node_tls(&self, number: u64) -> Arc<rustls::ClientConfig> {
        let identity = Identity::load(&self.directory.path().join(format!("identity{number}"))).unwrap();
        Arc::new(identity.client_config(ALPN_BULK).unwrap())
    }

    /// Connects to `node`, and claims to be the node with the id `claimed`.
    pub(crate) async fn connect_as(&self, tls: Arc<rustls::ClientConfig>, claimed: u64, node: usize) -> Connection {
        let me = Some(NodeId::new(claimed));
        let dialer = Dialer::new(self.network.clone(), tls, CLUSTER, CLUSTER_ID, me, self.clock.clone());
        dialer.unwrap().connect(&self.nodes[node].target()).await.unwrap()
    }

    /// Stores `length` bytes as attempt 1, only on node 0, and returns them.
    pub(crate) async fn store_one_copy(&self, length: usize) -> Bytes {
        let sent = content(length, 1);
        put(&mut self.connect(0).await, &self.put_request_at(0, None, 1, None), &sent).await.unwrap();
        sent
    }

    /// Whether no node holds memory for a transfer.
    pub(crate) fn is_idle(&self) -> bool {
        self.nodes.iter().all(|node| node.counters().in_flight_bytes.get() == 0)
    }

    pub(crate) fn grant(&self, node: usize, attempt: u64, operation: Operation) -> Grant {
        Grant {
            operation,
            node: self.nodes[node].id,
            attempt: attempt_id(attempt),
            upload: ClusterUploadSeq::new(3),
            version: VersionId::new(4),
            index: 0,
            length_max: CHUNK_BYTES_MAX,
            epoch: Epoch::new(5),
            expires: self.nodes[node].context.now() + Duration::from_secs(120),
            principal: Principal { user: UserId::new(1), generation: 1, login: 1 },
            load_key: None,
        }
    }

    /// Returns a put request with grants for node 0 as primary and node 1 as delegate.
    pub(crate) fn put_request(&self, attempt: u64, length_hint: Option<u64>) -> PutBegin {
        self.put_request_at(0, Some(1), attempt, length_hint)
    }

    pub(crate) fn put_request_at(
        &self,
        primary: usize,
        delegate: Option<usize>,
        attempt: u64,
        length_hint: Option<u64>,
    ) -> PutBegin {
        self.put_request_as(UserId::new(1), primary, delegate, attempt, length_hint)
    }

    pub(crate) fn put_request_as(
        &self,
        principal: UserId,
        primary: usize,
        delegate: Option<usize>,
        attempt: u64,
        length_hint: Option<u64>,
    ) -> PutBegin {
        let id = |node: usize| self.nodes[node].id;
        let seal = |node: usize, operation: Operation| {
            let mut grant = self.grant(node, attempt, operation);
            grant.principal.user = principal;
            grant.seal(&self.key)
        };
        let operation = Operation::WritePrimary { delegate: delegate.map(id) };
        let delegate_grant = delegate.map(|node| seal(node, Operation::WriteDelegate { primary: id(primary) }));
        PutBegin {
            grant: seal(primary, operation),
            delegate_grant: delegate_grant.unwrap_or_default(),
            attempt: attempt_id(attempt),
            length_hint,
            path_hint: "/tests/file".to_owned(),
            trace: None,
        }
    }

    /// The request that node 0, as primary, would send to node 1.
    pub(crate) fn delegate_request(&self, attempt: u64, length_hint: Option<u64>) -> PutBegin {
        let begin = self.put_request(attempt, length_hint);
        PutBegin { grant: begin.delegate_grant, delegate_grant: Vec::new(), ..begin }
    }

    pub(crate) fn get_request(&self, node: usize, attempt: u64, offset: u64, length: u64) -> GetRequest {
        let grant = self.grant(node, attempt, Operation::Read).seal(&self.key);
        GetRequest { grant, attempt: attempt_id(attempt), offset, length, trace: None }
    }

    /// A request for the first `length` bytes of attempt 1, whatever `grant` permits.
    pub(crate) fn get_request_with(&self, grant: Grant, length: u64) -> GetRequest {
        GetRequest { grant: grant.seal(&self.key), ..self.get_request(0, 1, 0, length) }
    }
}

pub(crate) fn attempt_id(number: u64) -> AttemptId {
    AttemptId::new(Epoch::new(5), number)
}

pub(crate) fn content(length: usize, seed: u64) -> Bytes {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut bytes = Vec::with_capacity(length + 8);
    while bytes.len() < length {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes.truncate(length);
    bytes.into()
}

pub(crate) fn digest(content: &[u8]) -> Digest {
    let mut hasher = ChunkHasher::new(0);
    hasher.update(content);
    hasher.finish()
}

/// Puts `content` like a client: frame by frame, each with its checksums.
pub(crate) async fn put(connection: &mut Connection, begin: &PutBegin, content: &[u8]) -> Result<Receipt, Error> {
    let mut put = connection.put(begin)?;
    let mut first_block = 0;
    for data in content.chunks(DATA_BYTES_MAX) {
        let sums = blocks::checksums(begin.attempt, first_block, data);
        first_block += sums.len() as u32;
        put.send(data, &sums).await?;
    }
    put.finish(digest(content)).await
}

pub(crate) fn small_put(begin: PutBegin, data: Bytes) -> SmallPut {
    SmallPut { checksums: blocks::checksums(begin.attempt, 0, &data), digest: digest(&data), begin, data }
}

/// Sends the full frame `number` of the put that `begin` has begun.
pub(crate) async fn send_frame(sending: &mut Put<'_>, begin: &PutBegin, number: u32) -> Result<(), Error> {
    static DATA: LazyLock<Bytes> = LazyLock::new(|| content(DATA_BYTES_MAX, 1));
    let sums = blocks::checksums(begin.attempt, number * 16, &DATA);
    sending.send(&DATA, &sums).await
}

/// Sends `frames` full frames and leaves the put open.
pub(crate) async fn start_partial_put<'c>(connection: &'c mut Connection, begin: &PutBegin, frames: u32) -> Put<'c> {
    let mut sending = connection.put(begin).unwrap();
    for number in 0..frames {
        send_frame(&mut sending, begin, number).await.unwrap();
    }
    sending
}

/// Continues a get that must not complete, and pauses after each frame.
pub(crate) async fn read_until_error(reading: &mut Get<&mut Connection>, pause: Duration) -> Error {
    let mut buffer = vec![0; DATA_BYTES_MAX];
    loop {
        match reading.next(&mut buffer).await {
            Ok(received) => assert!(received.is_some(), "the get completed"),
            Err(error) => return error,
        }
        Clock::real().sleep(pause).await;
    }
}

/// Reads a range and trims the blocks to it.
pub(crate) async fn get(connection: &mut Connection, request: &GetRequest) -> Result<Vec<u8>, Error> {
    let mut get = connection.get(request).await?;
    let mut buffer = vec![0; DATA_BYTES_MAX];
    let mut found = Vec::new();
    let mut begins = None;
    while let Some(received) = get.next(&mut buffer).await? {
        begins.get_or_insert(received.offset);
        found.extend_from_slice(&buffer[..received.length]);
    }
    let skip = (request.offset - begins.unwrap_or_default()) as usize;
    Ok(found[skip..skip + request.length as usize].to_vec())
}
