//! One member of a cluster in this process, and a client that makes receipts as the nodes would.

use std::sync::Arc;

use common::digest::ChunkHasher;
use common::error::Kind;
use common::ids::{AttemptId, ClusterId, ClusterUploadSeq, DiskId, KeyId, NodeId, ReplicaId, VersionId};
use common::net::Network;
use common::random::Random;
use common::shutdown::Shutdown;
use common::task;
use common::time::{Clock, ClusterTime};
use common::tls::{self, ALPN_CONTROL, Authority, Identity, Reloadable, Role};
use common::units::Span;
use consensus::{Group, MemberRecord, Settings};
use dbfs_tests::eventually;
use proto::bulk::grant::{DataPlaneKey, DataPlaneKeys, Grant};
use proto::bulk::receipt::{Copy, Receipt, Statement};
use proto::error::RpcError;
use proto::files::v1 as wire;
use proto::files::v1::files_client::FilesClient;
use proto::files::v1::files_server::FilesServer;
use proto::nodes::v1 as nodes;
use proto::nodes::v1::nodes_client::NodesClient;
use proto::nodes::v1::nodes_server::NodesServer;
use server::control::{Limits, Routes, serve};
use tokio::runtime::Handle;
use tonic::transport::Channel;

use server::metrics::MetricTable;

use super::names::FakeNames;
use crate::cluster::api::{FilesService, NodesService};
use crate::cluster::background::lead;
use crate::cluster::{Cluster, ClusterMachine, Parts, Supernodes};
use crate::config::{Config, Durability};
use crate::control::ticket_rules;
use crate::metrics::Metrics;
use crate::node::{HeartbeatUpdate, NamesView, NodeContext};

pub(super) const CHUNK: usize = 4096;
pub(super) const DISK: DiskId = DiskId::new([1; 16]);

pub(super) struct Member {
    pub(super) cluster: Arc<Cluster>,
    pub(super) names: FakeNames,
    pub(super) files: FilesClient,
    pub(super) nodes: NodesClient,
    tls: Arc<rustls::ClientConfig>,
    address: String,
    authority: Authority,
    shutdown: Shutdown,
    directory: tempfile::TempDir,
}

/// A configuration with short periods, and one replica of each chunk.
fn config() -> Config {
    let mut config = Config { node: "a1".to_owned(), voters: 1, durability: Durability::Reduced, ..Config::default() };
    let timings = &mut config.timings;
    timings.heartbeat_period = Span::millis(100);
    timings.registry_period = Span::millis(50);
    timings.reclaim_period = Span::millis(50);
    timings.mark_undo_window = Span::millis(1);
    timings.drop_delay = Span::millis(1);
    config
}

impl Member {
    pub(super) async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    pub(super) async fn start_with(change: impl FnOnce(&mut Config)) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::open_or_create(directory.path()).unwrap();
        let load = |role: Role, name: &str| {
            let own = directory.path().join(name);
            authority.issue(&role, &[], &own).unwrap();
            Identity::load(&own).unwrap()
        };
        let role = Role::Chunkserver("alpha".to_owned());
        let identity = Arc::new(load(role.clone(), "node"));
        let shutdown = Shutdown::new();
        let (names, names_address) = FakeNames::start(&load(Role::Supernode, "supernode"), shutdown.clone()).await;
        let mut config = config();
        change(&mut config);
        let clock = Clock::real();
        let network = Network::tcp(None);
        let client_tls = Arc::new(identity.client_config(ALPN_CONTROL).unwrap());
        let listener = network.bind("127.0.0.1:0").await.unwrap();
        let address = listener.address();
        let settings = Settings {
            directory: directory.path().join("group"),
            keys: None,
            label: "cluster".to_owned(),
            role: role.clone(),
            identity: Arc::clone(&identity),
            record: MemberRecord {
                control: address.clone(),
                data: "127.0.0.1:1".to_owned(),
                name: "a1".to_owned(),
                zone: "z1".to_owned(),
                host: "h1".to_owned(),
                ..MemberRecord::default()
            },
            join: Vec::new(),
            found: true,
            voters: 1,
            allows_single_voter: false,
            timings: consensus::Timings::default(),
            limits: consensus::Limits {
                disk_reserve_bytes: config.limits.disk_reserve_bytes.get(),
                ..consensus::Limits::default()
            },
            clock: clock.clone(),
            random: Random::system(),
            network: network.clone(),
            shutdown: shutdown.clone(),
        };
        let group = Group::open(settings, ClusterMachine).await.unwrap();
        let status = group.status();
        let cluster = Cluster::new(Parts {
            config: Arc::new(config),
            context: NodeContext::new(status.node_id, status.cluster_id, clock.clone()),
            names: NamesView::new(clock.clone()),
            supernodes: Supernodes::new(
                vec![names_address],
                network.clone(),
                Arc::clone(&client_tls),
                clock.clone(),
                Random::system(),
            ),
            metrics: Metrics::create(&[]).unwrap(),
            clock: clock.clone(),
            random: Random::system(),
            group,
        });
        let routes = cluster
            .group
            .routes(Routes::new())
            .with(FilesServer::new(FilesService(Arc::clone(&cluster))))
            .with(NodesServer::new(NodesService(Arc::clone(&cluster))));
        let server_tls = Reloadable::new(identity.server_config(ALPN_CONTROL).unwrap());
        task::spawn(serve(listener, server_tls, routes, Handle::current(), shutdown.clone(), clock, Limits::default()));
        task::spawn(lead::run(Arc::clone(&cluster), shutdown.clone()));
        let (rules, ending) = (ticket_rules::run(Arc::clone(&cluster)), shutdown.clone());
        task::spawn(async move { Box::pin(ending.guard(rules)).await });
        let channel = proto::control::connect(&network, &address, &role, Arc::clone(&client_tls)).unwrap();
        let member = Self {
            cluster,
            names,
            files: FilesClient::new(channel.clone()),
            nodes: NodesClient::new(channel),
            tls: client_tls,
            address,
            authority,
            shutdown,
            directory,
        };
        member.send_heartbeat().await;
        let (names, ticket) = (&member.cluster.names, member.names.read_ticket(member.cluster_id(), 1));
        eventually("the node accepts the ticket", async || names.verify(&ticket).is_ok()).await;
        member
    }

    /// The node's certificate and trusted authority, for calls to its leader.
    pub(super) fn tls(&self) -> Arc<rustls::ClientConfig> {
        Arc::clone(&self.tls)
    }

    /// Returns a client of the node services that has another certificate, or none.
    pub(super) fn nodes_as(&self, role: Option<&Role>) -> NodesClient {
        NodesClient::new(self.channel_as(role))
    }

    /// Returns a client of the file services that has no certificate.
    pub(super) fn files_as_user(&self) -> FilesClient {
        FilesClient::new(self.channel_as(None))
    }

    fn channel_as(&self, role: Option<&Role>) -> Channel {
        let tls = match role {
            None => tls::client_config(self.authority.certificate_pem(), ALPN_CONTROL),
            Some(role) => {
                let own = self.directory.path().join(role.server_name());
                self.authority.issue(role, &[], &own).unwrap();
                Identity::load(&own).unwrap().client_config(ALPN_CONTROL)
            }
        };
        let here = Role::Chunkserver("alpha".to_owned());
        let network = Network::tcp(None);
        proto::control::connect(&network, &self.address, &here, Arc::new(tls.unwrap())).unwrap()
    }

    pub(super) fn nodes(&self) -> NodesClient {
        self.nodes.clone()
    }

    pub(super) fn cluster_id(&self) -> ClusterId {
        self.cluster.cluster_id()
    }

    /// Sends heartbeats until one is answered, and applies the reply as a node does.
    pub(super) async fn send_heartbeat(&self) -> nodes::HeartbeatReply {
        self.send_heartbeat_with(&[DISK], &[]).await
    }

    pub(super) fn heartbeat_request(&self, disks: &[DiskId], dropped: &[ReplicaId]) -> nodes::HeartbeatRequest {
        nodes::HeartbeatRequest {
            cluster_id: self.cluster_id().bytes().to_vec().into(),
            node_id: self.cluster.node_id().get(),
            incarnation: self.cluster.incarnation.to_vec().into(),
            disks: disks
                .iter()
                .map(|disk| nodes::DiskReport {
                    disk_id: disk.bytes().to_vec().into(),
                    capacity_bytes: 1 << 40,
                    free_bytes: 1 << 40,
                    path: "/disks/1".to_owned(),
                    ..nodes::DiskReport::default()
                })
                .collect(),
            dropped_replicas: dropped.iter().map(|one| one.to_bytes().to_vec().into()).collect(),
            received_bytes: Some(0),
            ..nodes::HeartbeatRequest::default()
        }
    }

    pub(super) async fn send_heartbeat_with(&self, disks: &[DiskId], dropped: &[ReplicaId]) -> nodes::HeartbeatReply {
        let request = self.heartbeat_request(disks, dropped);
        let reply = eventually("a heartbeat reply", async || self.nodes.clone().heartbeat(request.clone()).await)
            .await
            .into_inner();
        self.cluster.context.learn(HeartbeatUpdate {
            unresponsive: Default::default(),
            time: ClusterTime::from_millis(reply.cluster_time_millis),
            epoch: common::ids::Epoch::new(reply.epoch),
            keys: keys(&reply),
            peers: Default::default(),
        });
        reply
    }

    pub(super) fn upload_ticket(&self, upload: u64) -> bytes::Bytes {
        self.names.upload_ticket(self.cluster_id(), upload, CHUNK as u64)
    }

    pub(super) async fn abandon(&self, upload_id: u64) -> tonic::Result<()> {
        let request = wire::AbandonRequest { ticket: self.upload_ticket(upload_id), upload_id };
        self.files.clone().abandon(request).await.map(drop)
    }

    pub(super) fn plan_request(&self, upload: u64, chunks: u32) -> wire::PlanChunksRequest {
        wire::PlanChunksRequest {
            ticket: self.upload_ticket(upload),
            upload_id: upload,
            chunks: (0..chunks).map(|index| wire::ChunkRequest { index, ..wire::ChunkRequest::default() }).collect(),
            ..Default::default()
        }
    }

    pub(super) async fn plan(&self, upload: u64, chunks: u32) -> Result<wire::PlanChunksReply, tonic::Status> {
        self.files.clone().plan_chunks(self.plan_request(upload, chunks)).await.map(tonic::Response::into_inner)
    }

    /// Plans the chunks of `content`, and authenticates their receipts as the planned nodes would.
    pub(super) async fn store(&self, upload: u64, content: &[u8]) -> wire::SealRequest {
        let keys = keys(&self.send_heartbeat().await);
        let plan = self.plan(upload, content.len().div_ceil(CHUNK) as u32).await.unwrap();
        let receipts = plan.plans.iter().zip(content.chunks(CHUNK)).map(|(plan, bytes)| {
            let node = NodeId::new(plan.primary.as_ref().unwrap().node_id);
            let grant = Grant::open(&plan.grant, &keys, node, self.cluster.context.now()).unwrap();
            assert_eq!(grant.index, plan.index);
            let mut hasher = ChunkHasher::new(u64::from(plan.index) * CHUNK as u64);
            hasher.update(bytes);
            let statement = Statement {
                upload: grant.upload,
                version: grant.version,
                index: grant.index,
                attempt: grant.attempt,
                length: bytes.len() as u64,
                digest: hasher.finish(),
            };
            let copy = Copy::sign(&statement, node, DISK, keys.current().unwrap());
            wire::ChunkReceipt::from(&Receipt { statement, copies: vec![copy] })
        });
        wire::SealRequest {
            ticket: self.upload_ticket(upload),
            upload_id: upload,
            receipts: receipts.collect(),
            size: content.len() as u64,
            digest: blake3::hash(content).as_bytes().to_vec().into(),
            wait_millis: 10_000,
            kept: None,
        }
    }

    pub(super) async fn seal(&self, request: wire::SealRequest) -> wire::seal_reply::Outcome {
        self.files.clone().seal(request).await.unwrap().into_inner().outcome.unwrap()
    }

    /// Seals `request`, which must then be published.
    pub(super) async fn publish(&self, request: wire::SealRequest) {
        let outcome = self.seal(request).await;
        assert!(matches!(outcome, wire::seal_reply::Outcome::Published(_)), "{outcome:?}");
    }

    /// An inventory of this node, without a disk or items.
    pub(super) fn inventory_request(&self) -> nodes::InventoryRequest {
        nodes::InventoryRequest {
            cluster_id: self.cluster_id().bytes().to_vec().into(),
            node_id: self.cluster.node_id().get(),
            incarnation: self.cluster.incarnation.to_vec().into(),
            ..nodes::InventoryRequest::default()
        }
    }

    pub(super) async fn manifest(&self, version: u64) -> Result<wire::GetManifestReply, tonic::Status> {
        let request = self.names.manifest_request(self.cluster_id(), version);
        self.files.clone().get_manifest(request).await.map(tonic::Response::into_inner)
    }

    /// Locates a chunk of `upload`, with the upload's own ticket.
    pub(super) async fn locate(
        &self,
        upload: u64,
        receipt: &wire::ChunkReceipt,
    ) -> Result<wire::ChunkLocation, tonic::Status> {
        let ticket = self.upload_ticket(upload);
        let request = wire::LocateChunkRequest { ticket, upload_id: upload, receipt: Some(receipt.clone()) };
        self.files.clone().locate_chunk(request).await.map(tonic::Response::into_inner)
    }

    pub(super) async fn inventory(&self, items: &[(ReplicaId, ClusterUploadSeq, VersionId)]) -> nodes::InventoryReply {
        let request = nodes::InventoryRequest {
            disk_id: DISK.bytes().to_vec().into(),
            items: items
                .iter()
                .map(|(replica, number, version)| nodes::InventoryItem {
                    replica: replica.to_bytes().to_vec().into(),
                    upload_number: number.get(),
                    version: version.get(),
                    ..nodes::InventoryItem::default()
                })
                .collect(),
            ..self.inventory_request()
        };
        self.nodes.clone().report_inventory(request).await.unwrap().into_inner()
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.shutdown.trigger();
    }
}

pub(super) fn keys(reply: &nodes::HeartbeatReply) -> DataPlaneKeys {
    let keys = reply.keys.iter();
    DataPlaneKeys::new(keys.map(|key| DataPlaneKey::new(KeyId::new(key.key_id), &key.key)).collect())
}

/// Returns `length` bytes of test content.
pub(super) fn content(length: usize) -> Vec<u8> {
    (0..length).map(|at| (at * 7 % 253) as u8).collect()
}

pub(super) fn attempt(receipt: &wire::ChunkReceipt) -> AttemptId {
    AttemptId::try_from(receipt.attempt.as_ref()).unwrap()
}

#[track_caller]
pub(super) fn assert_refused<T: std::fmt::Debug>(result: tonic::Result<T>, kind: Kind, expected: &str) {
    assert_eq!(code(result.unwrap_err()), (kind, expected.to_owned()));
}

/// Returns the kind and the code of an error.
pub(super) fn code(status: tonic::Status) -> (Kind, String) {
    let error = RpcError::from(status);
    (error.kind, error.code)
}
