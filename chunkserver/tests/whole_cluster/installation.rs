//! A cluster of three nodes, and a client.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chunkstore::config::{DirectoryConfig, StoreConfig};
use common::digest::ChunkHasher;
use common::error::Kind;
use common::ids::{AttemptId, ClusterId, NodeId};
use common::net::Network;
use common::random::Random;
use common::shutdown::Shutdown;
use common::time::Clock;
use common::tls::{self, ALPN_BULK, ALPN_CONTROL, Authority, Identity, Role};
use common::units::{ByteCount, Span};
use dbfs_chunkserver::config::{Addresses, Config, Durability, Timings};
use dbfs_chunkserver::{Disks, Error, Seams, run};
use dbfs_tests::partition::Cuts;
use dbfs_tests::simulated_disk::SimulatedDisk;
use dbfs_tests::{Firewall, eventually, own_ports};
use proto::bulk::blocks;
use proto::bulk::dial::{Dialer, Target};
use proto::bulk::frame::DATA_BYTES_MAX;
use proto::bulk::message::{GetRequest, PutBegin};
use proto::error::RpcError;
use proto::files::v1 as wire;
use proto::files::v1::files_client::FilesClient;
use proto::names::v1::{ClusterStatus, NodeStatus};
use proto::nodes::v1::nodes_client::NodesClient;
use proto::registry::v1::cluster_order::Order;
use tokio::task::JoinHandle;
use wire::seal_reply::Outcome;

use super::muted_network::Mute;
use super::names::FakeNames;

pub(crate) const CHUNK: usize = 64 << 10;

pub(crate) struct Installation {
    pub(crate) names: FakeNames,
    pub(crate) nodes: Vec<Node>,
    pub(crate) clock: Clock,
    /// Network partitions between the nodes' control servers.
    pub(crate) cuts: Cuts,
    network: Network,
    client_tls: Arc<rustls::ClientConfig>,
    bulk_tls: Arc<rustls::ClientConfig>,
    shutdown: Shutdown,
    _directory: tempfile::TempDir,
    _reservation: dbfs_tests::Reservation<'static>,
}

pub(crate) struct Node {
    pub(crate) config: Config,
    pub(crate) mute: Mute,
    pub(crate) firewall: Firewall,
    /// If there are any, they replace the configured directory.
    simulated: Vec<SimulatedDisk>,
    pub(crate) running: Option<Running>,
}

pub(crate) struct Running {
    shutdown: Shutdown,
    metrics: prometheus::Registry,
    task: JoinHandle<Result<(), Error>>,
}

/// Returns timings with frequent reports and default timeouts. A test shortens only the timeout that it tests.
fn timings() -> Timings {
    Timings { heartbeat_period: Span::millis(100), registry_period: Span::millis(100), ..Timings::default() }
}

fn small_store() -> StoreConfig {
    StoreConfig { segment_bytes: ByteCount::mib(1), reserve_bytes: ByteCount::mib(1), ..StoreConfig::default() }
}

/// For tests that wait until a replica is dropped.
pub(crate) fn shorten_drop_delay(timings: &mut Timings) {
    // `drop_delay` cannot be shorter than `grant_lifetime`.
    (timings.drop_delay, timings.grant_lifetime) = (Span::seconds(2), Span::seconds(2));
    timings.reclaim_period = Span::millis(50);
}

/// For tests that wait until a node or a disk is declared dead.
pub(crate) fn shorten_dead_after(timings: &mut Timings) {
    timings.dead_after = Span::seconds(4);
}

impl Installation {
    pub(crate) async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    pub(crate) async fn start_with(change: impl Fn(&mut Timings)) -> Self {
        let store = StoreConfig { segment_bytes: ByteCount::mib(64), ..StoreConfig::default() };
        Self::configure(store, None, &[], change).await.start_all().await
    }

    /// Configures automatic durability, and leaves the other two nodes to the caller.
    pub(crate) async fn start_first_node() -> Self {
        let store = StoreConfig { segment_bytes: ByteCount::mib(64), ..StoreConfig::default() };
        let mut installation = Self::configure(store, None, &[], |_| {}).await;
        installation.nodes.iter_mut().for_each(|node| node.config.durability = Durability::Automatic);
        installation.start_node(0);
        installation.wait_for_live_nodes(1).await;
        installation
    }

    /// Disks of 96 MiB, so that a few hundred chunks fill a large part of them.
    pub(crate) async fn start_with_small_disks(change: impl Fn(&mut Timings)) -> Self {
        Self::configure(small_store(), Some(ByteCount::mib(96)), &[], change).await.start_all().await
    }

    /// Two in-memory disks per node, returned in node order.
    pub(crate) async fn start_on_simulated_disks(
        disk_hang_after: Span,
        change: impl Fn(&mut Timings),
    ) -> (Self, Vec<SimulatedDisk>) {
        let random = Random::system();
        let disk =
            |number| SimulatedDisk::new(&format!("disk {number}"), ByteCount::mib(512), Clock::real(), random.clone());
        let disks: Vec<SimulatedDisk> = (0..6).map(disk).collect();
        let store = StoreConfig { disk_hang_after, ..small_store() };
        (Self::configure(store, None, &disks, change).await.start_all().await, disks)
    }

    async fn configure(
        store: StoreConfig,
        capacity_bytes: Option<ByteCount>,
        simulated: &[SimulatedDisk],
        change: impl Fn(&mut Timings),
    ) -> Self {
        // With their frequent heartbeats, the nodes use as much CPU time as eight ordinary servers.
        let reservation = dbfs_tests::reserve(8);
        if std::env::var("DBFS_LOG").is_ok() {
            let _ = common::telemetry::start("info");
        }
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::open_or_create(directory.path()).unwrap();
        let issue = |role: Role, name: &str| -> PathBuf {
            let own = directory.path().join(name);
            authority.issue(&role, &[], &own).unwrap();
            own
        };
        let shutdown = Shutdown::new();
        let supernode = Identity::load(&issue(Role::Supernode, "supernode")).unwrap();
        let (names, names_address) = FakeNames::start(&supernode, shutdown.clone()).await;
        let network = Network::tcp(None);
        let mut nodes: Vec<Node> = Vec::new();
        let first = own_address();
        let mut timings = timings();
        change(&mut timings);
        for number in 1..=3 {
            let simulated = simulated.chunks(2).nth(number - 1).unwrap_or_default().to_vec();
            let path = directory.path().join(format!("chunks{number}"));
            let control = if number == 1 { first.clone() } else { own_address() };
            let config = Config {
                node: format!("n{number}"),
                data_dir: directory.path().join(format!("meta{number}")),
                identity_dir: issue(Role::Chunkserver("alpha".to_owned()), &format!("id{number}")),
                listen: Addresses { control, data: own_address() },
                found: number == 1,
                join: if number == 1 { Vec::new() } else { vec![first.clone()] },
                supernodes: vec![names_address.clone()],
                timings: timings.clone(),
                store: StoreConfig { directories: vec![DirectoryConfig { path, capacity_bytes }], ..store.clone() },
                ..Config::default()
            };
            nodes.push(Node { config, mute: Mute::default(), firewall: Firewall::default(), simulated, running: None });
        }
        let ca = authority.certificate_pem();
        Self {
            _reservation: reservation,
            names,
            clock: Clock::real(),
            cuts: Cuts::default(),
            network,
            client_tls: Arc::new(tls::client_config(ca, ALPN_CONTROL).unwrap()),
            bulk_tls: Arc::new(tls::client_config(ca, ALPN_BULK).unwrap()),
            shutdown,
            _directory: directory,
            nodes,
        }
    }

    async fn start_all(mut self) -> Self {
        for node in 0..self.nodes.len() {
            self.start_node(node);
        }
        self.wait_for_live_nodes(3).await;
        let nodes = self.status().nodes;
        let all_vote = nodes.iter().all(|node| node.member.as_ref().unwrap().voter);
        assert!(all_vote, "the cluster accepts files before all nodes are voters: {nodes:?}");
        self
    }

    pub(crate) fn start_node(&mut self, node: usize) {
        let shutdown = self.shutdown.child();
        let network = self.cuts.network(&self.nodes[node].config.listen.control);
        let metrics = prometheus::Registry::new();
        let seams = Seams {
            clock: self.clock.clone(),
            random: Random::system(),
            network: self.nodes[node].mute.network(self.nodes[node].firewall.network(network)),
            shutdown: shutdown.clone(),
            metrics: metrics.clone(),
            readiness: server::readiness::Readiness::default(),
            reload: common::reload::Reload::default(),
            keys: None,
        };
        let config = self.nodes[node].config.clone();
        let disks = match self.nodes[node].simulated.as_slice() {
            [] => Disks::Configured(tokio::sync::watch::channel(config.store.clone()).1),
            simulated => Disks::Opened(simulated.iter().map(SimulatedDisk::disk).collect()),
        };
        let task = tokio::spawn(run(config, disks, seams));
        self.nodes[node].running = Some(Running { shutdown, metrics, task });
    }

    pub(crate) async fn stop_node(&mut self, node: usize) {
        if let Some(running) = self.nodes[node].running.take() {
            running.shutdown.trigger();
            running.task.await.unwrap().unwrap();
        }
    }

    /// Waits until the process of a node ends by itself, and returns its error.
    pub(crate) async fn wait_for_failure(&mut self, node: usize) -> Error {
        let running = self.nodes[node].running.take().unwrap();
        let ended = self.clock.timeout(Duration::from_secs(30), running.task).await;
        ended.expect("the node should exit on its own").unwrap().unwrap_err()
    }

    /// Waits until the cluster reports to the names group that `count` nodes are live and that it accepts files.
    pub(crate) async fn wait_for_live_nodes(&self, count: usize) {
        let live = || {
            self.names.received(|received| {
                let status = received.status.as_ref()?;
                let live = status.nodes.iter().filter(|node| node.state() == proto::names::v1::NodeState::Live);
                Some(status.accepts_files && live.count() == count)
            })
        };
        self.eventually(&format!("{count} live nodes"), || live() == Some(true)).await;
    }

    /// Waits for `condition`, and fails at once if a node exits.
    pub(crate) async fn eventually(&self, what: &str, condition: impl Fn() -> bool) {
        eventually(what, async || {
            let ended =
                self.nodes.iter().filter_map(|node| node.running.as_ref()).any(|running| running.task.is_finished());
            assert!(!ended, "a node exited unexpectedly while waiting for: {what}");
            condition()
        })
        .await;
    }

    /// The status that the cluster has last reported to the names group.
    pub(crate) fn status(&self) -> ClusterStatus {
        self.names.received(|received| received.status.clone().unwrap())
    }

    pub(crate) fn node_status(&self, id: u64) -> Option<NodeStatus> {
        self.status().nodes.into_iter().find(|node| node.member.as_ref().unwrap().node_id == id)
    }

    /// Issues `order`, and waits until the cluster has accepted it.
    pub(crate) async fn order(&self, order: Order) {
        let number = self.names.issue(order.clone());
        let outcome = || self.names.received(|received| received.last_order.clone());
        self.eventually("the order's outcome", || outcome().number == number).await;
        assert_eq!(outcome().refused, None, "{order:?}");
    }

    pub(crate) fn cluster_id(&self) -> ClusterId {
        ClusterId::try_from(self.status().cluster_id.as_ref()).unwrap()
    }

    /// The node that leads, as last reported to the names group.
    pub(crate) fn leader(&self) -> usize {
        let control = self.node_status(self.leader_id()).unwrap().member.unwrap().control;
        self.nodes.iter().position(|node| node.config.listen.control == control).unwrap()
    }

    pub(crate) fn leader_id(&self) -> u64 {
        self.status().leader_node_id.unwrap()
    }

    /// Whether `node` considers itself the leader.
    pub(crate) fn leads(&self, node: usize) -> bool {
        let metric = self.metric(node, "dbfs_raft_leads");
        metric.is_some_and(|metric| metric.get_gauge().get_value() > 0.0)
    }

    /// The sum of the counter `name` over all running nodes.
    pub(crate) fn counter_total(&self, name: &str) -> f64 {
        let nodes = (0..self.nodes.len()).filter_map(|node| self.metric(node, name));
        nodes.map(|metric| metric.get_counter().get_value()).sum()
    }

    fn metric(&self, node: usize, name: &str) -> Option<prometheus::proto::Metric> {
        let gathered = self.nodes[node].running.as_ref()?.metrics.gather();
        let found = gathered.iter().find(|family| family.name() == name);
        found.map(|family| family.get_metric()[0].clone())
    }

    fn files_client(&self, node: &Node) -> FilesClient {
        let role = Role::Chunkserver("alpha".to_owned());
        let tls = Arc::clone(&self.client_tls);
        FilesClient::new(proto::control::connect(&self.network, &node.config.listen.control, &role, tls).unwrap())
    }

    /// Calls one node after the other until one answers.
    async fn call_any_node<T>(
        &self,
        call: impl AsyncFn(FilesClient) -> tonic::Result<tonic::Response<T>>,
    ) -> Result<T, RpcError> {
        eventually("a reply from the leader", async || {
            let mut last = RpcError::not_leader(None);
            for node in self.nodes.iter().filter(|node| node.running.is_some()) {
                match call(self.files_client(node)).await {
                    Ok(reply) => return Ok(Ok(reply.into_inner())),
                    Err(status) => last = RpcError::from(status),
                }
                if !matches!(last.kind, Kind::NotLeader | Kind::Retry) {
                    return Ok(Err(last));
                }
            }
            Err(last)
        })
        .await
    }

    pub(crate) async fn plan(&self, upload: u64, index: u32, avoid: &[u64]) -> wire::ChunkPlan {
        let request = wire::PlanChunksRequest {
            ticket: self.names.upload_ticket(self.cluster_id(), upload, CHUNK as u64),
            upload_id: upload,
            chunks: vec![wire::ChunkRequest { index, avoid_nodes: avoid.to_vec(), ..Default::default() }],
            ..Default::default()
        };
        let reply = self.call_any_node(async |mut files| files.plan_chunks(request.clone()).await);
        reply.await.unwrap().plans.remove(0)
    }

    fn dialer(&self) -> Dialer {
        Dialer::new(
            self.network.clone(),
            Arc::clone(&self.bulk_tls),
            "alpha",
            self.cluster_id(),
            None,
            self.clock.clone(),
        )
        .unwrap()
    }

    /// Sends one chunk as planned.
    pub(crate) async fn put(
        &self,
        plan: &wire::ChunkPlan,
        content: &[u8],
    ) -> Result<wire::ChunkReceipt, proto::bulk::error::Error> {
        let primary = plan.primary.clone().unwrap();
        let target = Target { node: NodeId::new(primary.node_id), address: primary.data };
        let mut connection = self.dialer().connect(&target).await?;
        let begin = PutBegin {
            grant: plan.grant.to_vec(),
            delegate_grant: plan.delegate_grant.to_vec(),
            attempt: AttemptId::try_from(plan.attempt.as_ref()).unwrap(),
            length_hint: None,
            path_hint: "/a/b".to_owned(),
            trace: None,
        };
        let mut put = connection.put(&begin)?;
        let mut first_block = 0;
        for data in content.chunks(DATA_BYTES_MAX) {
            let sums = blocks::checksums(begin.attempt, first_block, data);
            first_block += sums.len() as u32;
            put.send(data, &sums).await?;
        }
        let mut hasher = ChunkHasher::new(u64::from(plan.index) * CHUNK as u64);
        hasher.update(content);
        let receipt = put.finish(hasher.finish()).await?;
        Ok(wire::ChunkReceipt::from(&receipt))
    }

    /// Plans and sends every chunk. A chunk that fails gets a new plan, without the node that failed last.
    pub(crate) async fn send(&self, upload: u64, content: &[u8]) -> wire::SealRequest {
        self.send_avoiding(upload, content, std::iter::empty()).await
    }

    /// Like [`Self::send`], but gives every node an equal share. Otherwise a node may get no chunk, because placement
    /// is random and depends on the machine's load.
    pub(crate) async fn send_to_all_nodes(&self, upload: u64, content: &[u8]) -> wire::SealRequest {
        let nodes = self.status().nodes;
        let ids = nodes.iter().map(|node| node.member.as_ref().unwrap().node_id);
        self.send_avoiding(upload, content, ids.cycle()).await
    }

    /// The first plan of each chunk leaves out the next node of `avoided`.
    async fn send_avoiding(
        &self,
        upload: u64,
        content: &[u8],
        mut avoided: impl Iterator<Item = u64>,
    ) -> wire::SealRequest {
        let mut receipts = Vec::new();
        for (index, bytes) in (0..).zip(content.chunks(CHUNK)) {
            receipts.push(self.send_chunk(upload, index, bytes, avoided.next()).await);
        }
        wire::SealRequest {
            ticket: self.names.upload_ticket(self.cluster_id(), upload, CHUNK as u64),
            upload_id: upload,
            receipts,
            size: content.len() as u64,
            digest: blake3::hash(content).as_bytes().to_vec().into(),
            wait_millis: 10_000,
            kept: None,
        }
    }

    pub(crate) async fn send_chunk(
        &self,
        upload: u64,
        index: u32,
        bytes: &[u8],
        mut avoid: Option<u64>,
    ) -> wire::ChunkReceipt {
        for _ in 0..100 {
            let plan = self.plan(upload, index, avoid.as_slice()).await;
            match self.put(&plan, bytes).await {
                Ok(receipt) => return receipt,
                Err(error) => avoid = Some(error.node().get()),
            }
        }
        panic!("chunk {index} of upload {upload} was never stored");
    }

    pub(crate) async fn seal(&self, request: &wire::SealRequest) -> Outcome {
        let reply = self.call_any_node(async |mut files| files.seal(request.clone()).await);
        reply.await.unwrap().outcome.unwrap()
    }

    /// Sends and seals `content`, which must then be published.
    pub(crate) async fn upload(&self, upload: u64, content: &[u8]) -> wire::Published {
        let request = self.send(upload, content).await;
        published(self.seal(&request).await)
    }

    /// Reads a chunk of an unsealed upload from any remaining replica. A client does this if it no longer has the
    /// source data.
    pub(crate) async fn read_back(&self, upload: u64, receipt: &wire::ChunkReceipt) -> Vec<u8> {
        let request = wire::LocateChunkRequest {
            ticket: self.names.upload_ticket(self.cluster_id(), upload, CHUNK as u64),
            upload_id: upload,
            receipt: Some(receipt.clone()),
        };
        eventually("a readable copy", async || {
            let located = self.call_any_node(async |mut files| files.locate_chunk(request.clone()).await);
            let chunk = located.await.unwrap();
            for replica in &chunk.replicas {
                if let Ok(bytes) = self.get(&chunk, replica).await {
                    return Ok(bytes);
                }
            }
            Err(chunk)
        })
        .await
    }

    /// Seals the upload. If the cluster asks for chunks again, reads them from the remaining copies and resends them.
    pub(crate) async fn seal_from_copies(&self, upload: u64, request: &mut wire::SealRequest) -> Outcome {
        for _ in 0..10 {
            let need = match self.seal(request).await {
                Outcome::Need(need) => need,
                outcome => return outcome,
            };
            for index in need.indices {
                let receipt = &mut request.receipts[index as usize];
                let bytes = self.read_back(upload, receipt).await;
                *receipt = self.send_chunk(upload, index, &bytes, None).await;
            }
        }
        panic!("upload {upload} needs chunks after they were sent ten times");
    }

    pub(crate) async fn outcome(&self, upload: u64) -> Outcome {
        let request = wire::GetOutcomeRequest {
            ticket: self.names.upload_ticket(self.cluster_id(), upload, CHUNK as u64),
            upload_id: upload,
            wait_millis: 10_000,
        };
        let reply = self.call_any_node(async |mut files| files.get_outcome(request.clone()).await);
        reply.await.unwrap().outcome.unwrap()
    }

    /// Returns the manifest from `node`. Retries transient errors.
    pub(crate) async fn manifest(&self, node: usize, version: u64) -> Result<wire::GetManifestReply, RpcError> {
        let request = self.names.manifest_request(self.cluster_id(), version);
        eventually("the manifest", async || {
            match self.files_client(&self.nodes[node]).get_manifest(request.clone()).await.map_err(RpcError::from) {
                Err(error) if error.kind.is_passing() => Err(error),
                outcome => Ok(outcome.map(tonic::Response::into_inner)),
            }
        })
        .await
    }

    /// Reports a copy that could not be read with `read_grant`.
    pub(crate) async fn report_copy(&self, read_grant: Bytes) {
        let request = wire::ReportCopiesRequest { read_grants: vec![read_grant] };
        let reply = self.call_any_node(async |mut files| files.report_copies(request.clone()).await);
        reply.await.unwrap();
    }

    /// Returns a client that connects to `node` and presents a node's certificate.
    pub(crate) fn node_client(&self, node: usize) -> NodesClient {
        let config = &self.nodes[node].config;
        let identity = Identity::load(&config.identity_dir).unwrap();
        let tls = Arc::new(identity.client_config(ALPN_CONTROL).unwrap());
        let role = Role::Chunkserver("alpha".to_owned());
        let address = &config.listen.control;
        NodesClient::new(proto::control::connect(&self.network, address, &role, tls).unwrap())
    }

    /// Reads one chunk from one of its copies.
    pub(crate) async fn get(
        &self,
        chunk: &wire::ChunkLocation,
        replica: &wire::ReplicaLocation,
    ) -> Result<Vec<u8>, proto::bulk::error::Error> {
        let target = Target { node: NodeId::new(replica.node_id), address: replica.data.clone() };
        let mut connection = self.dialer().connect(&target).await?;
        let request = GetRequest {
            grant: replica.grant.to_vec(),
            attempt: AttemptId::try_from(chunk.attempt.as_ref()).unwrap(),
            offset: 0,
            length: chunk.length,
            trace: None,
        };
        let mut get = connection.get(&request).await?;
        let mut buffer = vec![0; DATA_BYTES_MAX];
        let mut found = Vec::new();
        while let Some(received) = get.next(&mut buffer).await? {
            found.extend_from_slice(&buffer[..received.length]);
        }
        Ok(found)
    }

    /// Reads a version with the manifest from `node`, taking each chunk from its first readable copy. Retries while a
    /// chunk has no readable copy, because a node may not know the key of the grants yet.
    pub(crate) async fn read(&self, node: usize, version: u64) -> Vec<u8> {
        let mut content = Vec::new();
        for index in 0..self.manifest(node, version).await.unwrap().chunk_count {
            let bytes = eventually("a readable copy of the chunk", async || {
                let chunk = self.locate(node, version, index).await;
                let mut found = Ok(Vec::new());
                for replica in &chunk.replicas {
                    found = self.get(&chunk, replica).await;
                    if found.is_ok() {
                        break;
                    }
                }
                found.inspect_err(|error| assert!(error.kind().is_passing(), "{error:?}"))
            });
            content.extend(bytes.await);
        }
        content
    }

    /// Returns the replicas of one chunk with new grants. Short-lived grants can expire before a whole version is read.
    pub(crate) async fn locate(&self, node: usize, version: u64, index: u32) -> wire::ChunkLocation {
        self.manifest(node, version).await.unwrap().chunks.swap_remove(index as usize)
    }
}

impl Drop for Installation {
    fn drop(&mut self) {
        self.shutdown.trigger();
    }
}

fn own_address() -> String {
    format!("127.0.0.1:{}", own_ports(1))
}

/// The nodes that have a replica of any of `chunks`.
pub(crate) fn holders(chunks: &[wire::ChunkLocation]) -> BTreeSet<u64> {
    chunks.iter().flat_map(|chunk| &chunk.replicas).map(|replica| replica.node_id).collect()
}

/// Content that differs between uploads.
pub(crate) fn content(upload: u64, length: usize) -> Vec<u8> {
    (0..length).map(|at| ((at as u64 * 31 + upload * 17) % 251) as u8).collect()
}

pub(crate) fn published(outcome: Outcome) -> wire::Published {
    match outcome {
        Outcome::Published(published) => published,
        other => panic!("{other:?}"),
    }
}
