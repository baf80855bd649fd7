//! Supernodes within one process, with real TLS, real files and loopback connections. The tests act as the clusters.

use std::sync::Arc;

use common::encryption::MasterKeys;
use common::net::{Listen, Network, Pending, Transport};
use common::random::Random;
use common::shutdown::Shutdown;
use common::time::Clock;
use common::tls::{self, ALPN_CONTROL, Authority, Identity, Role};
use common::units::Span;
use dbfs_supernode::{Config, Seams};
use dbfs_tests::eventually;
use proto::buckets::v1::buckets_client::BucketsClient;
use proto::error::RpcError;
use proto::mounts::v1::mounts_client::MountsClient;
use proto::names::v1 as names;
use proto::names::v1::names_client::NamesClient;
use proto::registry::v1 as registry;
use proto::registry::v1::registry_client::RegistryClient;
use proto::trash::v1 as trash;
use proto::trash::v1::trash_client::TrashClient;
use tokio::sync::oneshot;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

pub const ROOT_PASSWORD: &str = "correct horse";

/// Certificates and directories of one installation.
pub struct Installation {
    pub root: tempfile::TempDir,
    authority: Authority,
}

impl Installation {
    pub fn new() -> Arc<Self> {
        if std::env::var("DBFS_LOG").is_ok() {
            let _ = common::telemetry::start("info");
        }
        let root = tempfile::tempdir().unwrap();
        let authority = Authority::open_or_create(root.path()).unwrap();
        authority.issue(&Role::Supernode, &[], &root.path().join("tls")).unwrap();
        std::fs::write(root.path().join("password"), format!("{ROOT_PASSWORD}\n")).unwrap();
        Arc::new(Self { root, authority })
    }

    pub fn config(&self, name: &str) -> Config {
        let mut config = Config {
            name: name.to_owned(),
            data_dir: self.root.path().join(name),
            identity_dir: self.root.path().join("tls"),
            listen: "127.0.0.1:0".to_owned(),
            found: true,
            voters: 1,
            ..Config::default()
        };
        config.admin.user = "root".to_owned();
        config.admin.password_file = self.root.path().join("password");
        config.timings.tidy_period = Span::millis(100);
        // The simulated clusters send heartbeats only when a test asks for one.
        config.placement.cluster_silence_max = Span::seconds(3600);
        config
    }

    /// A channel to a supernode for a client without a certificate.
    pub fn channel(&self, address: &str) -> Channel {
        let config = tls::client_config(self.authority.certificate_pem(), ALPN_CONTROL).unwrap();
        proto::control::connect(&Network::tcp(None), address, &Role::Supernode, Arc::new(config)).unwrap()
    }

    /// A channel to a supernode for a gateway.
    pub fn gateway_channel(&self, address: &str) -> Channel {
        self.node_channel(address, &self.identity("tls-gateway", &Role::Gateway))
    }

    /// The identity of the node `node` of the cluster `name`.
    pub fn node_identity(&self, name: &str, node: &str) -> Identity {
        self.identity(&format!("tls-{name}-{node}"), &Role::Chunkserver(name.to_owned()))
    }

    /// Issues the identity when it is first needed.
    fn identity(&self, directory: &str, role: &Role) -> Identity {
        let directory = self.root.path().join(directory);
        if !directory.exists() {
            self.authority.issue(role, &[], &directory).unwrap();
        }
        Identity::load(&directory).unwrap()
    }

    /// A channel to a supernode for a node with `identity`.
    pub fn node_channel(&self, address: &str, identity: &Identity) -> Channel {
        let config = identity.client_config(ALPN_CONTROL).unwrap();
        proto::control::connect(&Network::tcp(None), address, &Role::Supernode, Arc::new(config)).unwrap()
    }
}

/// TCP transport that reports the address it is bound to.
struct AddressReporter {
    tcp: Network,
    told: parking_lot::Mutex<Option<oneshot::Sender<String>>>,
}

impl Transport for AddressReporter {
    fn bind<'a>(&'a self, address: &'a str) -> Pending<'a, std::io::Result<Box<dyn Listen>>> {
        Box::pin(async move {
            let listener = self.tcp.bind(address).await?;
            if let Some(told) = self.told.lock().take() {
                let _ = told.send(listener.address());
            }
            Ok(listener)
        })
    }

    fn connect<'a>(&'a self, address: &'a str) -> Pending<'a, std::io::Result<common::net::Connection>> {
        Box::pin(async move { self.tcp.connect(address).await })
    }
}

/// A running supernode.
pub struct Supernode {
    pub address: String,
    pub shutdown: Shutdown,
    pub metrics: prometheus::Registry,
    work: tokio::task::JoinHandle<Result<(), dbfs_supernode::Error>>,
}

impl Supernode {
    pub async fn start(config: Config) -> Self {
        Self::start_on(Network::tcp(None), config).await
    }

    pub async fn start_on(network: Network, config: Config) -> Self {
        Self::start_with_keys(network, config, None).await
    }

    pub async fn start_with_keys(network: Network, config: Config, keys: Option<MasterKeys>) -> Self {
        let (told, bound) = oneshot::channel();
        let shutdown = Shutdown::new();
        let metrics = prometheus::Registry::new();
        let seams = Seams {
            clock: Clock::real(),
            random: Random::system(),
            network: Network::from_transport(Arc::new(AddressReporter {
                tcp: network,
                told: parking_lot::Mutex::new(Some(told)),
            })),
            shutdown: shutdown.clone(),
            metrics: metrics.clone(),
            readiness: server::readiness::Readiness::default(),
            reload: common::reload::Reload::default(),
            keys,
        };
        let work = tokio::spawn(dbfs_supernode::run(config, seams));
        let Ok(address) = bound.await else {
            panic!("the supernode does not start: {:?}", work.await);
        };
        Self { address, shutdown, metrics, work }
    }

    pub async fn stop(self) {
        self.shutdown.trigger();
        self.work.await.unwrap().unwrap();
    }

    /// Stops it without an orderly shutdown, as far as that is possible within a process.
    pub async fn crash(self) {
        self.work.abort();
        let _ = self.work.await;
    }
}

/// A client of one supernode, logged in or not.
#[derive(Clone)]
pub struct Client {
    pub names: NamesClient,
    pub buckets: BucketsClient,
    pub mounts: MountsClient,
    pub trash: TrashClient,
    pub token: String,
    random: Random,
}

pub type Outcome<T> = Result<T, RpcError>;

pub fn opened<T>(answer: Result<Response<T>, Status>) -> Outcome<T> {
    answer.map(Response::into_inner).map_err(RpcError::from)
}

macro_rules! calls {
    ($($name:ident: $request:ident -> $reply:ident,)+) => {
        impl Client {
            $(pub async fn $name(&self, request: names::$request) -> Outcome<names::$reply> {
                opened(self.names.clone().$name(self.request(request)).await)
            })+
        }
    };
}

calls! {
    hello: HelloRequest -> HelloReply,
    who_am_i: WhoAmIRequest -> User,
    create_user: CreateUserRequest -> User,
    list_users: ListUsersRequest -> ListUsersReply,
    list_buckets: ListBucketsRequest -> ListBucketsReply,
    set_bucket: SetBucketRequest -> Bucket,
    set_password: SetPasswordRequest -> User,
    set_user_enabled: SetUserEnabledRequest -> User,
    set_role: SetRoleRequest -> User,
    set_quota: SetQuotaRequest -> User,
    logout: LogoutRequest -> User,
    open_upload: OpenUploadRequest -> UploadSession,
    put_files: PutFilesRequest -> PutFilesReply,
    get_upload: GetUploadRequest -> UploadStatus,
    abort_upload: AbortUploadRequest -> UploadStatus,
    resolve: ResolveRequest -> ResolveReply,
    stat: StatRequest -> Entry,
    list: ListRequest -> ListReply,
    search: SearchRequest -> SearchReply,
    sum_tree: SumTreeRequest -> SumTreeReply,
    make_directory: MakeDirectoryRequest -> Entry,
    rename: RenameRequest -> Entry,
    delete: DeleteRequest -> DeleteReply,
    batch_stat: BatchStatRequest -> BatchStatReply,
    batch_resolve: BatchResolveRequest -> BatchResolveReply,
    batch_open_upload: BatchOpenUploadRequest -> BatchOpenUploadReply,
    batch_delete: BatchDeleteRequest -> BatchDeleteReply,
    status: StatusRequest -> StatusReply,
    set_repair: SetRepairRequest -> SetRepairReply,
    order_node: OrderNodeRequest -> OrderNodeReply,
}

impl Client {
    pub fn new(installation: &Installation, address: &str) -> Self {
        let channel = installation.channel(address);
        Self {
            names: NamesClient::new(channel.clone()),
            buckets: BucketsClient::new(channel.clone()),
            mounts: MountsClient::new(channel.clone()),
            trash: TrashClient::new(channel),
            token: String::new(),
            random: Random::system(),
        }
    }

    pub fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if !self.token.is_empty() {
            let value = format!("Bearer {}", self.token).parse().unwrap();
            request.metadata_mut().insert(proto::AUTHORIZATION_HEADER, value);
        }
        request
    }

    pub async fn try_login(&self, user: &str, password: &str) -> Outcome<Self> {
        let request = names::LoginRequest { user: user.to_owned(), password: password.to_owned() };
        let reply = opened(self.names.clone().login(request).await)?;
        Ok(Self { token: reply.token, ..self.clone() })
    }

    /// Logs in, and retries until the installation is ready.
    pub async fn login(&self, user: &str, password: &str) -> Self {
        eventually("login", async || self.try_login(user, password).await).await
    }

    /// Creates a user, as administrator, and logs in as that user.
    pub async fn with_user(&self, name: &str) -> Self {
        self.create_user(new_user(name, &format!("password of {name}"), names::UserRole::User)).await.unwrap();
        self.login(name, &format!("password of {name}")).await
    }

    pub async fn opening(&self, path: &str) -> names::OpenUploadRequest {
        let hello = self.hello(hello()).await.unwrap();
        names::OpenUploadRequest {
            idempotency_key: self.random.bytes::<16>().to_vec().into(),
            key_born_millis: hello.names_time_millis,
            path: path.to_owned(),
            size_hint: Some(100),
            ..names::OpenUploadRequest::default()
        }
    }

    /// Builds a request to store `content` as a small file, with a new idempotency key.
    pub async fn small_file(&self, path: &str, content: &[u8]) -> names::FilePut {
        let opening = self.opening(path).await;
        names::FilePut {
            request_id: Default::default(),
            idempotency_key: opening.idempotency_key,
            key_born_millis: opening.key_born_millis,
            path: opening.path,
            condition: None,
            metadata: opening.metadata,
            purpose: None,
            content: content.to_vec().into(),
            digest: blake3::hash(content).as_bytes().to_vec().into(),
        }
    }

    pub async fn list_paths(&self, path: &str, recursive: bool) -> Vec<String> {
        let mut all = Vec::new();
        let mut page_token = String::new();
        loop {
            let request = names::ListRequest {
                path: path.to_owned(),
                recursive,
                page_token,
                limit: Some(2),
                ..Default::default()
            };
            let page = self.list(request).await.unwrap();
            all.extend(page.entries.into_iter().map(|entry| entry.path));
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return all;
            }
        }
    }

    pub async fn open_path(&self, path: &str) -> Outcome<names::UploadSession> {
        self.open_upload(self.opening(path).await).await
    }

    pub async fn upload_status(&self, upload_id: u64) -> Outcome<names::UploadStatus> {
        self.get_upload(names::GetUploadRequest { upload_id, wait_millis: 0 }).await
    }

    pub async fn abort(&self, upload_id: u64) -> Outcome<names::UploadStatus> {
        self.abort_upload(names::AbortUploadRequest { upload_id }).await
    }

    pub async fn mkdir(&self, path: &str) -> Outcome<names::Entry> {
        self.make_directory(names::MakeDirectoryRequest { path: path.to_owned(), ..Default::default() }).await
    }

    pub async fn resolve_path(&self, path: &str) -> Outcome<names::ResolveReply> {
        self.resolve(names::ResolveRequest { path: path.to_owned(), ..Default::default() }).await
    }

    pub async fn stat_path(&self, path: &str) -> Outcome<names::Entry> {
        let request = names::StatRequest { path: path.to_owned(), ..Default::default() };
        self.stat(request).await
    }

    pub async fn trash(&self, path: &str) -> Outcome<Vec<trash::Item>> {
        let message = trash::ListRequest { path: path.to_owned(), ..trash::ListRequest::default() };
        let reply = opened(self.trash.clone().list(self.request(message)).await)?;
        Ok(reply.items)
    }

    pub async fn restore(&self, trash_id: u64) -> Outcome<names::Entry> {
        let message = trash::RestoreRequest { part: String::new(), trash_id, to: String::new() };
        opened(self.trash.clone().restore(self.request(message)).await)
    }

    pub async fn empty_trash(&self, path: &str) -> Outcome<u64> {
        self.empty_trash_up_to(path, None).await
    }

    pub async fn empty_trash_up_to(&self, path: &str, trash_id_max: Option<u64>) -> Outcome<u64> {
        let message = trash::EmptyRequest { path: path.to_owned(), trash_id: None, trash_id_max };
        let reply = opened(self.trash.clone().empty(self.request(message)).await)?;
        Ok(reply.items)
    }

    pub async fn delete_path(&self, path: &str, recursive: bool, permanent: bool) -> Outcome<names::DeleteReply> {
        self.delete(names::DeleteRequest { path: path.to_owned(), recursive, permanent, ..Default::default() }).await
    }
}

pub fn new_user(name: &str, password: &str, role: names::UserRole) -> names::CreateUserRequest {
    names::CreateUserRequest { name: name.into(), password: password.into(), role: role.into(), ..Default::default() }
}

pub fn hello() -> names::HelloRequest {
    names::HelloRequest {
        protocol_version_min: proto::PROTOCOL_VERSION_MIN,
        protocol_version_max: proto::PROTOCOL_VERSION,
        agent: "test".to_owned(),
        ..names::HelloRequest::default()
    }
}

/// Simulates the leader of a cluster in calls to the registry.
pub struct Cluster {
    pub registry: RegistryClient,
    pub id: [u8; 16],
    pub name: String,
    pub epoch: u64,
    pub status: names::ClusterStatus,
}

impl Cluster {
    /// Creates a cluster whose id is derived from `number`. Calls use the identity of its leader.
    pub fn new(installation: &Installation, address: &str, name: &str, number: u8) -> Self {
        Self::as_node(installation, address, name, number, "leader")
    }

    /// Like [`Cluster::new`], but calls use the identity of `node`.
    pub fn as_node(installation: &Installation, address: &str, name: &str, number: u8, node: &str) -> Self {
        let identity = installation.node_identity(name, node);
        let node = |node_id: u64| names::NodeStatus {
            member: Some(names::GroupMember {
                node_id,
                control: format!("{name}-{node_id}:1"),
                data: format!("{name}-{node_id}:2"),
                ..names::GroupMember::default()
            }),
            load: Some(names::Load { cpu_permille: 500, ..names::Load::default() }),
            disks: vec![names::DiskStatus { used_bytes: 1 << 39, ..names::DiskStatus::default() }],
            ..names::NodeStatus::default()
        };
        Self {
            registry: RegistryClient::new(installation.node_channel(address, &identity)),
            id: [number; 16],
            name: name.to_owned(),
            epoch: 1,
            status: names::ClusterStatus {
                cluster_id: vec![number; 16].into(),
                name: name.to_owned(),
                generation: 1,
                leader_node_id: Some(2),
                nodes: vec![node(1), node(2), node(3)],
                load: Some(names::Load { capacity_bytes: 1 << 40, free_bytes: 1 << 39, ..names::Load::default() }),
                accepts_files: true,
                chunks: 5,
                space: Some(names::ClusterSpace::default()),
                ..names::ClusterStatus::default()
            },
        }
    }

    pub fn report(&self) -> registry::HeartbeatRequest {
        registry::HeartbeatRequest {
            cluster_id: self.id.to_vec().into(),
            epoch: self.epoch,
            status: Some(self.status.clone()),
            feature_level: raft_server::cluster_levels::PREVIOUS_LEVEL.get(),
            ..registry::HeartbeatRequest::default()
        }
    }

    pub async fn send(&self, report: registry::HeartbeatRequest) -> Outcome<registry::HeartbeatReply> {
        opened(self.registry.clone().heartbeat(report).await)
    }

    pub async fn beat(&self) -> registry::HeartbeatReply {
        eventually("heartbeat", async || self.send(self.report()).await).await
    }

    /// Fetches the data that a node needs to verify tickets.
    pub async fn ticket_rules(&self, revocations_known: u64) -> Outcome<registry::TicketRules> {
        let request = registry::TicketRulesRequest {
            cluster: self.name.clone(),
            revocations_known,
            ..registry::TicketRulesRequest::default()
        };
        opened(self.registry.clone().get_ticket_rules(request).await)
    }

    pub fn publishing(&self, uploads: &[u64]) -> registry::PublishRequest {
        let item = |upload: &u64| registry::PublishItem {
            upload_id: *upload,
            size: 100,
            digest: vec![*upload as u8; 32].into(),
            modified_wall_millis: 1_000,
            trace_parent: String::new(),
            replica: None,
            kept: None,
        };
        registry::PublishRequest {
            cluster_id: self.id.to_vec().into(),
            generation: self.status.generation,
            epoch: self.epoch,
            items: uploads.iter().map(item).collect(),
            outcomes_recorded: Vec::new(),
            affiliation: None,
            cluster_mark: None,
        }
    }

    pub async fn publish(&self, request: registry::PublishRequest) -> Outcome<registry::PublishReply> {
        opened(self.registry.clone().publish(request).await)
    }

    /// Opens and publishes a file of 100 bytes. Returns its version.
    pub async fn put(&self, client: &Client, path: &str) -> u64 {
        let session = client.open_path(path).await.unwrap();
        let reply = self.publish(self.publishing(&[session.upload_id])).await.unwrap();
        assert!(reply.outcomes[0].published, "{reply:?}");
        session.upload_id
    }
}

/// One supernode with the cluster `alpha`, and `root` logged in.
pub async fn small() -> (Arc<Installation>, Supernode, Client, Cluster) {
    let installation = Installation::new();
    let config = installation.config("s1");
    small_with(&installation, config).await
}

pub async fn small_with(
    installation: &Arc<Installation>,
    config: Config,
) -> (Arc<Installation>, Supernode, Client, Cluster) {
    let supernode = Supernode::start(config).await;
    let root = Client::new(installation, &supernode.address).login("root", ROOT_PASSWORD).await;
    let cluster = Cluster::new(installation, &supernode.address, "alpha", 1);
    cluster.beat().await;
    (Arc::clone(installation), supernode, root, cluster)
}
