//! Runs the members of one group in one process: real TLS, real files, loopback.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use common::ids::NodeId;
use common::net::{Listen, Network};
use common::random::Random;
use common::shutdown::Shutdown;
use common::task;
use common::time::Clock;
use common::tls::{ALPN_CONTROL, Authority, Identity, Reloadable, Role};
use dbfs_consensus::{
    CommandContext, Error, FeatureLevel, Group, GroupStatus, Limits, Machine, MemberRecord, Settings, SpaceUse, Timings,
};
use dbfs_tests::{eventually, own_ports, transient};
use proto::raft::v1 as pb;
use proto::raft::v1::raft_client::RaftClient;
use proto::server::v1::server_server::{Server, ServerServer};
use proto::server::v1::{InspectReply, InspectRequest};
use rusqlite::{OptionalExtension, Transaction, params};
use server::control::{Limits as ServerLimits, Routes, serve};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// A state machine that counts how often each key was set, so that a command applied twice is detected.
#[derive(Clone, Default)]
pub struct Counters {
    /// Whether this member skips commands, as it might after a bug or a memory error.
    pub is_faulty: Arc<AtomicBool>,
    /// The time that this member takes to apply each command.
    pub delay_millis: Arc<AtomicU64>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Set {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(bytes = "vec", tag = "2")]
    pub value: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Done {
    /// How often the key was set, this time included; 0 for a refusal.
    #[prost(uint64, tag = "1")]
    pub times: u64,
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    #[prost(uint64, tag = "3")]
    pub now: u64,
    #[prost(uint64, tag = "4")]
    pub epoch: u64,
    #[prost(uint64, tag = "5")]
    pub index: u64,
}

impl Machine for Counters {
    type Command = Set;
    type Reply = Done;

    const HISTORY_LEVEL: Option<FeatureLevel> = Some(FeatureLevel::FIRST);

    fn space_use(command: &Set) -> SpaceUse {
        match command.key.as_str() {
            "frees" => SpaceUse::Frees,
            "concludes" => SpaceUse::Concludes,
            _ => SpaceUse::Adds,
        }
    }

    fn create(&self, tx: &Transaction<'_>) -> rusqlite::Result<()> {
        tx.execute_batch(
            "CREATE TABLE IF NOT EXISTS counters (key TEXT PRIMARY KEY, times INTEGER NOT NULL, value BLOB NOT NULL) STRICT",
        )
    }

    fn apply(&mut self, tx: &Transaction<'_>, at: &CommandContext, command: Set) -> rusqlite::Result<Done> {
        std::thread::sleep(Duration::from_millis(self.delay_millis.load(Ordering::Relaxed)));
        let mut done = Done {
            times: 0,
            sequence: at.sequence,
            now: at.now.as_millis(),
            epoch: at.epoch.get(),
            index: at.index.get(),
        };
        match command.key.as_str() {
            "" => return Ok(done),
            _ if self.is_faulty.load(Ordering::Relaxed) => return Ok(done),
            "break" => return Err(rusqlite::Error::InvalidQuery),
            _ => {}
        }
        let times: i64 = tx
            .prepare_cached(
                "INSERT INTO counters (key, times, value) VALUES (?1, 1, ?2)
                 ON CONFLICT (key) DO UPDATE SET times = times + 1, value = excluded.value RETURNING times",
            )?
            .query_row(params![command.key, command.value], |row| row.get(0))?;
        done.times = times.cast_unsigned();
        Ok(done)
    }
}

pub fn set(key: impl Into<String>) -> Set {
    Set { key: key.into(), value: Vec::new() }
}

/// The files of all members of a test, and the authority that issues their identities.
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
        Arc::new(Self { authority, root })
    }

    /// An identity with a key of its own.
    pub fn identity(&self, name: &str) -> Arc<Identity> {
        let own = self.root.path().join(format!("identity of {name}"));
        self.authority.issue(&Role::Supernode, &[], &own).unwrap();
        Arc::new(Identity::load(&own).unwrap())
    }
}

/// One member, running or not.
pub struct Node {
    /// Also keeps the temporary files from being deleted.
    installation: Arc<Installation>,
    pub name: String,
    pub address: String,
    pub settings: Settings,
    pub machine: Counters,
    /// The release that the process reports from its next start on.
    pub release: &'static str,
    listener: Option<Box<dyn Listen>>,
    running: Option<RunningMember<Counters>>,
}

/// Answers `Inspect`, as a server's process does.
struct Program {
    release: &'static str,
    status: watch::Receiver<GroupStatus>,
}

#[tonic::async_trait]
impl Server for Program {
    async fn inspect(&self, _: Request<InspectRequest>) -> Result<Response<InspectReply>, Status> {
        let status = self.status.borrow().clone();
        Ok(Response::new(InspectReply {
            version: self.release.to_owned(),
            feature_level: status.level.get(),
            feature_level_known: status.member(status.node_id).map_or(0, |own| own.level.get()),
            ..InspectReply::default()
        }))
    }
}

async fn listen() -> Box<dyn Listen> {
    let address = format!("127.0.0.1:{}", own_ports(1));
    Network::tcp(None).bind(&address).await.unwrap()
}

/// A member that runs the state machine `M`, and its server.
pub struct RunningMember<M: Machine> {
    pub group: Group<M>,
    shutdown: Shutdown,
    server: tokio::task::JoinHandle<()>,
}

impl<M: Machine> RunningMember<M> {
    /// Shuts the member down in order, so that a leader hands over.
    pub async fn stop(self) {
        self.group.shutdown().await;
        self.shutdown.trigger();
        self.server.await.unwrap();
    }

    pub fn status(&self) -> GroupStatus {
        self.group.status()
    }
}

impl Node {
    pub async fn new(installation: &Arc<Installation>, name: &str) -> Self {
        let listener = listen().await;
        let address = listener.address();
        let settings = Settings {
            directory: installation.root.path().join(name),
            keys: None,
            label: "names".to_owned(),
            role: Role::Supernode,
            identity: installation.identity(name),
            record: MemberRecord { control: address.clone(), name: name.to_owned(), ..MemberRecord::default() },
            join: Vec::new(),
            found: false,
            voters: 3,
            allows_single_voter: false,
            timings: Timings::default(),
            limits: Limits::default(),
            clock: Clock::real(),
            random: Random::system(),
            network: Network::tcp(None),
            shutdown: Shutdown::new(),
        };
        Self {
            installation: Arc::clone(installation),
            name: name.to_owned(),
            address,
            settings,
            machine: Counters::default(),
            release: env!("CARGO_PKG_VERSION"),
            listener: Some(listener),
            running: None,
        }
    }

    /// Like [`Node::new`], for a member that joins through `seeds`. Applies `tune` to its settings.
    pub async fn joiner(seeds: &[Node], name: &str, tune: impl Fn(&mut Settings)) -> Self {
        let mut node = Self::new(&seeds[0].installation, name).await;
        node.settings.join = addresses(seeds);
        tune(&mut node.settings);
        node
    }

    /// A client that calls this member and authenticates with `identity`.
    pub fn caller(&self, identity: &Identity) -> RaftClient<Channel> {
        let tls = Arc::new(identity.client_config(ALPN_CONTROL).unwrap());
        let network = &self.settings.network;
        RaftClient::new(proto::control::connect(network, &self.address, &Role::Supernode, tls).unwrap())
    }

    pub fn directory(&self) -> PathBuf {
        self.settings.directory.clone()
    }

    pub async fn try_start(&mut self) -> Result<(), Error> {
        self.running = Some(self.serve(self.machine.clone()).await?);
        Ok(())
    }

    /// Closes the listener until the node starts. Others then find its address unreachable, and do not wait for an
    /// answer.
    pub fn vacate(&mut self) {
        self.listener = None;
    }

    /// Starts a member with `machine`. The caller must shut it down.
    pub async fn serve<M: Machine>(&mut self, machine: M) -> Result<RunningMember<M>, Error> {
        let shutdown = Shutdown::new();
        self.settings.shutdown = shutdown.clone();
        if self.listener.is_none() {
            let listener = Network::tcp(None).bind(&self.address).await.unwrap();
            self.listener = Some(listener);
        }
        let group = Box::pin(Group::open(self.settings.clone(), machine)).await?;
        let limits = ServerLimits { shutdown_grace: Duration::ZERO, ..ServerLimits::default() };
        let program = ServerServer::new(Program { release: self.release, status: group.watch() });
        let serving = serve(
            self.listener.take().unwrap(),
            Reloadable::new(group.identity().server_config(ALPN_CONTROL).unwrap()),
            group.routes(Routes::new().with(program)),
            Handle::current(),
            shutdown.clone(),
            self.settings.clock.clone(),
            limits,
        );
        let server = task::spawn(async move { serving.await.unwrap() });
        Ok(RunningMember { group, shutdown, server })
    }

    pub async fn start(&mut self) {
        self.try_start().await.unwrap();
    }

    /// Shuts the member down. A leader transfers its leadership first.
    pub async fn stop(&mut self) {
        if let Some(running) = self.running.take() {
            running.stop().await;
        }
    }

    /// Stops the member's server before the member, so that the member cannot transfer its leadership.
    pub async fn cut_off(&mut self) {
        if let Some(running) = self.running.take() {
            running.shutdown.trigger();
            running.server.await.unwrap();
            running.group.shutdown().await;
        }
    }

    /// Stops the member as [`Node::cut_off`] does, and starts it again.
    pub async fn restart(&mut self) {
        self.cut_off().await;
        self.start().await;
    }

    /// Copies the member's directory to a sibling with `extension`, and returns the path of the copy.
    pub fn save(&self, extension: &str) -> PathBuf {
        let copy = self.directory().with_extension(extension);
        copy_directory(&self.directory(), &copy);
        copy
    }

    /// Waits until the member has failed, and returns the reason.
    pub async fn failure(&self) -> String {
        eventually("the member to fail", async || self.group().status().fatal).await
    }

    /// Gives the node another address, used from the next start on.
    pub async fn move_elsewhere(&mut self) {
        let listener = listen().await;
        self.address = listener.address();
        self.settings.record.control = self.address.clone();
        self.listener = Some(listener);
    }

    pub fn group(&self) -> &Group<Counters> {
        &self.running.as_ref().unwrap().group
    }

    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// The envelope of a request to this running member from the member `from`.
    pub fn envelope(&self, from: u64) -> pb::Envelope {
        let status = self.group().status();
        pb::Envelope {
            cluster_id: status.cluster_id.bytes().to_vec().into(),
            to_node: status.node_id.get(),
            from_node: from,
            ..join_envelope()
        }
    }
}

/// Configures `count` members without starting them. The first founds the group alone, and the others join it.
pub async fn new_nodes(installation: &Arc<Installation>, count: usize) -> Vec<Node> {
    let mut nodes = Vec::new();
    for number in 1..=count {
        nodes.push(Node::new(installation, &format!("n{number}")).await);
    }
    set_join_addresses(&mut nodes);
    nodes[0].settings.found = true;
    nodes[0].settings.join.clear();
    nodes
}

pub fn addresses(nodes: &[Node]) -> Vec<String> {
    nodes.iter().map(|node| node.address.clone()).collect()
}

/// Gives every member the addresses of all members.
pub fn set_join_addresses(nodes: &mut [Node]) {
    let addresses = addresses(nodes);
    for node in nodes {
        node.settings.join = addresses.clone();
    }
}

/// Calls [`Node::cut_off`] on one member after the other.
pub async fn cut_off_all(nodes: &mut [Node]) {
    for node in nodes {
        node.cut_off().await;
    }
}

/// Starts one member after the other.
pub async fn start_all(nodes: &mut [Node]) {
    for node in nodes {
        node.start().await;
    }
}

pub fn voters(status: &GroupStatus) -> Vec<NodeId> {
    status.members.iter().filter(|member| member.voter).map(|member| member.node_id).collect()
}

/// Starts a group of `count` members and waits until all have joined and up to three are voters.
pub async fn cluster(count: usize, tune: impl Fn(&mut Settings)) -> (Arc<Installation>, Vec<Node>) {
    let installation = Installation::new();
    let mut nodes = new_nodes(&installation, count).await;
    for node in &mut nodes {
        tune(&mut node.settings);
        node.start().await;
    }

    eventually("all members to join and the voters to be promoted", async || {
        let status = nodes[0].group().status();
        voters(&status).len() == count.min(3) && status.members.len() == count
    })
    .await;
    eventually("the first era", async || nodes.iter().all(|node| node.group().mark().is_some())).await;
    (installation, nodes)
}

/// Waits for a leader whose epoch is in force. Returns its position in `nodes`.
pub async fn leader(nodes: &[Node]) -> usize {
    eventually("an established leader", async || {
        nodes.iter().position(|node| node.is_running() && node.group().status().epoch.is_some())
    })
    .await
}

/// Waits until `group` has committed ticks for `span` of cluster time. Use this to check that something does not happen
/// in a running group. Unlike a sleep, this wait cannot end while the group is stalled.
pub async fn run_for<M: Machine>(group: &Group<M>, span: Duration) {
    let begun = group.now();
    eventually("cluster time to advance", async || group.status().now.since(begun) >= span).await;
}

/// Proposes to all members in turn until one accepts the command. Only for commands that may be applied twice.
pub async fn propose_somewhere<M: Machine>(nodes: &[&Group<M>], command: M::Command) -> M::Reply {
    eventually("a member to accept the command", async || {
        for group in nodes {
            if let Some(done) = transient(group.propose(command.clone()).await) {
                return Some(done);
            }
        }
        None
    })
    .await
}

pub fn running(nodes: &[Node]) -> Vec<&Group<Counters>> {
    let running = nodes.iter().filter(|node| node.is_running());
    running.map(Node::group).collect()
}

/// Repeats `read` while it returns `Error::Retry`, as real callers do: a member that has just started may not have
/// heard from a leader yet.
pub async fn retry_read<T>(read: impl AsyncFn() -> Result<T, Error>) -> T {
    eventually("a read", async || match read().await {
        Err(error @ Error::Retry { .. }) => Err(error),
        outcome => Ok(outcome.unwrap()),
    })
    .await
}

pub async fn times(group: &Group<Counters>, key: &str) -> u64 {
    retry_read(async || {
        let key = key.to_owned();
        group.read(move |tables| count(tables, &key)).await
    })
    .await
}

pub fn count(tables: &rusqlite::Connection, key: &str) -> rusqlite::Result<u64> {
    let times: Option<i64> = tables
        .prepare_cached("SELECT times FROM counters WHERE key = ?1")?
        .query_row([key], |row| row.get(0))
        .optional()?;
    Ok(times.unwrap_or(0).cast_unsigned())
}

/// Keeps the first leader in office on a busy machine.
pub fn without_elections(settings: &mut Settings) {
    settings.timings.election_min = Duration::from_secs(20);
    settings.timings.election_max = Duration::from_secs(40);
}

pub fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        // A file may be removed during the copy, as at a power cut.
        let _ = std::fs::copy(entry.path(), to.join(entry.file_name()));
    }
}

/// The envelope of a process that is not a member yet.
pub fn join_envelope() -> pb::Envelope {
    pb::Envelope { protocol_version: proto::PROTOCOL_VERSION, group: "names".to_owned(), ..pb::Envelope::default() }
}

/// A request to join with the key of `identity`, from an address at which nothing listens.
pub fn join_request(identity: &Identity, nonce: u8) -> pb::JoinRequest {
    let member = pb::Member {
        control_address: "127.0.0.1:1".to_owned(),
        level: 1,
        public_keys: vec![identity.public_key().bytes().to_vec().into()],
        ..pb::Member::default()
    };
    let nonce = vec![nonce; 16].into();
    pb::JoinRequest { envelope: Some(join_envelope()), nonce, unencrypted: true, member: Some(member) }
}
