//! Floods of hostile callers, with and without an account, while a normal client is served (P10). The test counts
//! successes and does not measure time.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use common::ids::{AttemptId, ClusterId, NodeId};
use common::net::{self, Listen, Network, Pending, Transport};
use common::shutdown::Shutdown;
use common::time::Clock;
use common::tls::Role;
use dbfs_tests::{Installation, Process, Ran, Shape, eventually, reserve, until, write_generated};
use futures::future::BoxFuture;
use proto::ITEMS_PER_REQUEST_MAX;
use proto::bulk::blocks;
use proto::bulk::dial::{Connection, Dialer, Target};
use proto::bulk::frame::DATA_BYTES_MAX;
use proto::bulk::message::{GetRequest, PutBegin};
use proto::files::v1 as files;
use proto::files::v1::files_client::FilesClient;
use proto::names::v1 as names;
use proto::names::v1::names_client::NamesClient;
use tokio::io::AsyncReadExt;
use tokio::net::TcpSocket;
use tokio::runtime::Handle;

use crate::rights::callers::Caller;
use crate::rights::calls::{PASSWORD, hello, login, open, small_file};

mod messages;

/// A flood keeps a core busy, so it counts as this many processes against the test harness's process limit.
const CROWD_PROCESSES: u32 = 12;
/// The minimum number of rounds of the normal client during each flood.
const ROUNDS: usize = 3;
/// Number of silent connections to each port. It exceeds the connection slots of a data port.
const SILENT: usize = 300;
/// The number of callers per account, unless a flood sets its own number.
const CALLERS: usize = 8;
/// Concurrent requests per kind and account on one connection.
const REQUESTS: usize = 200;
/// Idle connections to data ports, per account. Two accounts together exceed the connection slots.
const HELD: usize = 150;
/// The size of the hostile user's file; larger than any buffer between the node and the reader.
const FILE_BYTES: u64 = 48 << 20;

/// The allowed growth of a process's memory after a flood, in bytes.
const MEMORY_KEPT_MAX: f64 = 64.0 * 1024.0 * 1024.0;
/// The allowed growth for a node that has served transfers. Its allocator keeps some of the write and read buffers,
/// which take up to 128 MiB each.
const BUFFERS_KEPT_MAX: f64 = 4.0 * MEMORY_KEPT_MAX;

/// A flood: hostile callers of one kind, and a count of their actions.
pub(crate) struct Flood {
    pub(crate) what: &'static str,
    pub(crate) callers: Vec<BoxFuture<'static, ()>>,
    pub(crate) acts: Arc<AtomicUsize>,
}

/// `count` callers that repeat `act` until they are stopped.
pub(crate) fn flood(
    what: &'static str,
    count: usize,
    act: impl Fn(usize) -> BoxFuture<'static, ()> + Send + Sync + 'static,
) -> Flood {
    let (act, acts) = (Arc::new(act), Arc::new(AtomicUsize::new(0)));
    let repeat = |number| -> BoxFuture<'static, ()> {
        let (act, acts) = (Arc::clone(&act), Arc::clone(&acts));
        Box::pin(async move {
            loop {
                act(number).await;
                acts.fetch_add(1, Ordering::Relaxed);
                // When a test fails, its runtime shuts down. Every action then fails without yielding, so yield here to
                // let the runtime stop this task.
                tokio::task::yield_now().await;
            }
        })
    };
    Flood { what, callers: (0..count).map(repeat).collect(), acts }
}

/// The addresses and credentials that the hostile callers use.
pub(crate) struct FloodContext {
    /// All control ports. The supernode's port comes first.
    pub(crate) control: Vec<String>,
    data: Vec<Target>,
    cluster: ClusterId,
    time: u64,
    user: Caller,
    upload: u64,
    stored: files::GetManifestReply,
}

impl FloodContext {
    fn names(&self) -> NamesClient {
        NamesClient::new(self.user.channel(&self.control[0], &Role::Supernode))
    }

    fn files(&self) -> FilesClient {
        FilesClient::new(self.user.channel(&self.control[1], &Role::Chunkserver("alpha".to_owned())))
    }

    pub(crate) async fn dial(&self, target: &Target) -> Option<Connection> {
        let tls = Arc::clone(&self.user.bulk);
        let dialer = Dialer::new(Network::tcp(None), tls, "alpha", self.cluster, None, Clock::real());
        dialer.unwrap().connect(target).await.ok()
    }

    async fn open_and_abort(&self, mut names: NamesClient) {
        let key = common::random::Random::system().bytes();
        let request = open(self.time, &format!("/{}/never", self.user.name), key);
        if let Ok(opened) = names.open_upload(self.user.request(request)).await {
            let upload_id = opened.into_inner().upload_id;
            let abort = names::AbortUploadRequest { upload_id };
            let _ = names.abort_upload(self.user.request(abort)).await;
        }
    }

    /// Stores a full batch of empty files, and deletes them with a second request.
    async fn store_and_delete(&self, mut names: NamesClient) {
        let key = || common::random::Random::system().bytes::<16>();
        let paths = || (0..ITEMS_PER_REQUEST_MAX).map(|number| format!("/{}/small-{number}", self.user.name));
        let files = paths().map(|path| small_file(self.time, &path, key())).collect();
        let _ = names.put_files(self.user.request(names::PutFilesRequest { files, repeats_singly: false })).await;
        let deletion = |path| names::Deletion {
            request: Some(names::DeleteRequest { path, ..names::DeleteRequest::default() }),
            idempotency_key: key().to_vec().into(),
            key_born_millis: self.time,
        };
        let items = paths().map(deletion).collect();
        let _ = names.batch_delete(self.user.request(names::BatchDeleteRequest { items })).await;
    }

    fn resolve_request(&self) -> names::ResolveRequest {
        names::ResolveRequest { path: format!("/{}/large", self.user.name), ..names::ResolveRequest::default() }
    }

    /// A request for the plans of 64 chunks.
    fn plan_request(&self) -> files::PlanChunksRequest {
        files::PlanChunksRequest {
            ticket: self.user.upload_ticket.clone().into(),
            upload_id: self.upload,
            chunks: (0..64).map(|index| files::ChunkRequest { index, ..files::ChunkRequest::default() }).collect(),
            ..Default::default()
        }
    }

    /// Plans 64 chunks and sends nothing.
    async fn plan(&self) -> Vec<files::ChunkPlan> {
        let planned = self.files().plan_chunks(self.plan_request()).await;
        planned.map(|planned| planned.into_inner().plans).unwrap_or_default()
    }
}

/// A transport that connects from a random loopback address each time.
struct RandomSourceTransport;

impl Transport for RandomSourceTransport {
    fn bind<'a>(&'a self, _: &'a str) -> Pending<'a, io::Result<Box<dyn Listen>>> {
        unreachable!("this transport only makes outgoing connections")
    }

    fn connect<'a>(&'a self, address: &'a str) -> Pending<'a, io::Result<net::Connection>> {
        Box::pin(async move {
            let [a, b, c] = common::random::Random::system().bytes::<3>();
            let socket = TcpSocket::new_v4()?;
            socket.bind(SocketAddr::from(([127, a, b, c.clamp(2, 250)], 0)))?;
            let stream = socket.connect(address.parse().map_err(io::Error::other)?).await?;
            Ok(Box::new(stream) as net::Connection)
        })
    }
}

async fn pause() {
    Clock::real().sleep(Duration::from_millis(20)).await;
}

/// Holds a connection until the server closes it.
async fn hold(mut connection: Connection) {
    while connection.is_reusable() {
        pause().await;
    }
}

/// Callers without an account.
pub(crate) fn unauthenticated_floods(known: &Arc<FloodContext>) -> Vec<Flood> {
    let mut floods = Vec::new();
    for address in known.control.iter().cloned().chain(known.data.iter().map(|target| target.address.clone())) {
        floods.push(flood("silent connections", SILENT, move |_| {
            let address = address.clone();
            Box::pin(async move {
                if let Ok(mut connection) = Network::tcp(None).connect(&address).await {
                    let _ = connection.read(&mut [0]).await;
                }
                pause().await;
            })
        }));
    }
    let here = Arc::clone(known);
    floods.push(flood("connections that say hello", SILENT, move |number| {
        let here = Arc::clone(&here);
        Box::pin(async move {
            match here.dial(&here.data[number % here.data.len()]).await {
                Some(connection) => hold(connection).await,
                None => pause().await,
            }
        })
    }));
    let here = Arc::clone(known);
    floods.push(flood("logins with wrong passwords", 2 * CALLERS, move |_| {
        let here = Arc::clone(&here);
        Box::pin(async move {
            let anywhere = Network::from_transport(Arc::new(RandomSourceTransport));
            let tls = Arc::clone(&here.user.control);
            let to = proto::control::connect(&anywhere, &here.control[0], &Role::Supernode, tls).unwrap();
            let _ = NamesClient::new(to).login(login(here.user.name, "a wrong one")).await;
        })
    }));
    floods
}

/// Callers with an account.
pub(crate) fn user_floods(known: &Arc<FloodContext>) -> Vec<Flood> {
    let act = |what, count, act: fn(Arc<FloodContext>, usize) -> BoxFuture<'static, ()>| {
        let known = Arc::clone(known);
        flood(what, count, move |number| act(Arc::clone(&known), number))
    };
    vec![
        act("plans", CALLERS, |known, _| Box::pin(async move { drop(known.plan().await) })),
        act("uploads that are opened and aborted", CALLERS, |known, _| {
            Box::pin(async move { known.open_and_abort(known.names()).await })
        }),
        act("searches", CALLERS, |known, _| {
            Box::pin(async move {
                let search = names::SearchRequest {
                    path: format!("/{}", known.user.name),
                    pattern: "nothing has this name".to_owned(),
                    ..names::SearchRequest::default()
                };
                let _ = known.names().search(known.user.request(search)).await;
            })
        }),
        act("readers that do not read", HELD, |known, _| {
            Box::pin(async move {
                let chunk = &known.stored.chunks[0];
                let replica = &chunk.replicas[0];
                let target = Target { node: NodeId::new(replica.node_id), address: replica.data.clone() };
                let Some(mut connection) = known.dial(&target).await else {
                    return pause().await;
                };
                let request = GetRequest {
                    grant: replica.grant.to_vec(),
                    attempt: AttemptId::try_from(chunk.attempt.as_ref()).unwrap(),
                    offset: 0,
                    length: chunk.length,
                    trace: None,
                };
                drop(connection.get(&request).await);
                // Do not read the reply, so that the node has to time out.
                Clock::real().sleep(Duration::from_secs(3600)).await;
            })
        }),
        act("writers that do not write", HELD, |known, _| {
            Box::pin(async move {
                let Some(plan) = known.plan().await.pop() else {
                    return pause().await;
                };
                let primary = plan.primary.unwrap();
                let target = Target { node: NodeId::new(primary.node_id), address: primary.data };
                let Some(mut connection) = known.dial(&target).await else {
                    return pause().await;
                };
                let attempt = AttemptId::try_from(plan.attempt.as_ref()).unwrap();
                let begin = PutBegin {
                    grant: plan.grant.to_vec(),
                    delegate_grant: plan.delegate_grant.to_vec(),
                    attempt,
                    length_hint: None,
                    path_hint: String::new(),
                    trace: None,
                };
                let data = vec![0; DATA_BYTES_MAX];
                let mut writing = connection.put(&begin).unwrap();
                if writing.send(&data, &blocks::checksums(attempt, 0, &data)).await.is_ok() {
                    Clock::real().sleep(Duration::from_secs(3600)).await;
                }
            })
        }),
    ]
}

/// A user with many concurrent requests.
pub(crate) fn request_floods(known: &Arc<FloodContext>) -> Vec<Flood> {
    // All requests share one connection per server, so that the servers do most of the work.
    let (to_names, to_files, here) = (known.names(), known.files(), Arc::clone(known));
    let requests = |what, act: fn(Arc<FloodContext>, NamesClient, FilesClient) -> BoxFuture<'static, ()>| {
        let (to_names, to_files, here) = (to_names.clone(), to_files.clone(), Arc::clone(&here));
        flood(what, REQUESTS, move |_| act(Arc::clone(&here), to_names.clone(), to_files.clone()))
    };
    vec![
        requests("many look-ups", |known, mut names, _| {
            Box::pin(async move { drop(names.resolve(known.user.request(known.resolve_request())).await) })
        }),
        requests("many plans", |known, _, mut files| {
            Box::pin(async move { drop(files.plan_chunks(known.plan_request()).await) })
        }),
        requests("many uploads that are opened and aborted", |known, names, _| {
            Box::pin(async move { known.open_and_abort(names).await })
        }),
        requests("many batches of look-ups", |known, mut names, _| {
            let batch = names::BatchResolveRequest { items: vec![known.resolve_request(); ITEMS_PER_REQUEST_MAX] };
            Box::pin(async move { drop(names.batch_resolve(known.user.request(batch)).await) })
        }),
        requests("many batches of changes", |known, names, _| {
            Box::pin(async move { known.store_and_delete(names).await })
        }),
    ]
}

/// Runs the normal client during the floods, and calls `check` after each round. The floods continue until `has_effect`
/// accepts their action counts.
async fn run_during_floods(
    installation: &Arc<Installation>,
    source: &str,
    floods: Vec<Flood>,
    check: impl Fn(),
    has_effect: impl Fn(&dyn Fn(&str) -> usize) -> bool,
) {
    let stop = Shutdown::new();
    let (mut running, mut acts) = (Vec::new(), Vec::new());
    for flood in floods {
        acts.push((flood.what, flood.acts));
        for caller in flood.callers {
            let stop = stop.clone();
            running.push(tokio::spawn(async move { stop.guard(caller).await }));
        }
    }
    let acts_of = |wanted: &str| {
        let of_kind = acts.iter().filter(|(what, _)| *what == wanted);
        of_kind.map(|(_, acts)| acts.load(Ordering::Relaxed)).min().unwrap()
    };
    for round in 0..ROUNDS {
        let (installation, source) = (Arc::clone(installation), source.to_owned());
        let served = tokio::task::spawn_blocking(move || {
            let path = format!("/admin/{round}");
            let commands =
                [vec!["upload", &source, &path], vec!["download", &path, "-"], vec!["delete", "--yes", &path]];
            commands.map(|command| installation.run(command)).map(|ran| (ran.code, ran.err))
        });
        let served = served.await.unwrap();
        assert!(served.iter().all(|(code, _)| *code == 0), "a command failed in round {round}: {served:#?}");
        check();
    }
    eventually("the floods to have an effect", async || has_effect(&acts_of)).await;
    stop.trigger();
    for caller in running {
        caller.await.unwrap();
    }
}

/// Creates the hostile user `name` with a file and an open upload.
pub(crate) async fn prepare(installation: &Installation, name: &'static str) -> FloodContext {
    let control: Vec<String> = installation.processes.iter().map(|process| process.control.clone()).collect();
    let mut user = Caller::client(installation, name, &[]);
    let mut names = NamesClient::new(user.channel(&control[0], &Role::Supernode));
    let time = names.hello(hello()).await.unwrap().into_inner().names_time_millis;
    Ran::of(installation.command().env("DBFS_NEW_PASSWORD", PASSWORD).args(["user", "add", name])).ok();
    user.token = names.login(login(name, PASSWORD)).await.unwrap().into_inner().token;
    let source = installation.scratch().join("large");
    write_generated(&source, FILE_BYTES, 2);
    let large = format!("/{name}/large");
    // An upload from stdin stores the file as one chunk, which is too large for the buffers of a reader's socket.
    Ran::of(installation.command().args(["upload", "-", &large]).stdin(std::fs::File::open(&source).unwrap())).ok();
    let large = names::ResolveRequest { path: large, ..names::ResolveRequest::default() };
    let resolved = names.resolve(user.request(large)).await.unwrap().into_inner();
    // Only the leader plans chunks, but any member can return the manifest.
    let leader = installation.leader_of("alpha");
    let mut nodes: Vec<String> = control[1..].to_vec();
    nodes.sort_by_key(|address| installation.processes.iter().any(|one| one.control == *address && one.name != leader));
    let control = [vec![control[0].clone()], nodes].concat();
    let mut to_files = FilesClient::new(user.channel(&control[1], &Role::Chunkserver("alpha".to_owned())));
    let version = resolved.entry.unwrap().version;
    let ticket = resolved.ticket;
    let stored = to_files.get_manifest(files::GetManifestRequest { ticket, version, ..Default::default() }).await;
    let stored = stored.unwrap().into_inner();
    let key = common::random::Random::system().bytes();
    let opened = names.open_upload(user.request(open(time, &format!("/{name}/new"), key))).await;
    let opened = opened.unwrap().into_inner();
    user.upload_ticket = opened.ticket.to_vec();
    let members = opened.cluster.unwrap().members;
    let data = members.iter().map(|one| Target { node: NodeId::new(one.node_id), address: one.data.clone() });
    FloodContext {
        data: data.collect(),
        cluster: ClusterId::try_from(stored.cluster_id.as_ref()).unwrap(),
        control,
        time,
        user,
        upload: opened.upload_id,
        stored,
    }
}

/// The resident memory of each process, in bytes.
fn memory(installation: &Installation) -> Vec<f64> {
    let of = |process: &Process| installation.metric(&process.name, "process_resident_memory_bytes");
    installation.processes.iter().map(of).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn normal_client_is_served_during_every_flood() {
    let _reservation = reserve(CROWD_PROCESSES);
    let installation = Arc::new(Installation::start(Shape { supernodes: 1, clusters: 1, nodes: 3 }));
    let known = Arc::new(prepare(&installation, "mallory").await);
    let accomplice = Arc::new(prepare(&installation, "trudy").await);
    installation.generate(3 << 20, 1);
    let source = installation.source();

    let before = memory(&installation);
    let has_recovered = |node_max: f64| {
        let now = memory(&installation);
        let grown: Vec<f64> = now.iter().zip(&before).map(|(now, before)| now - before).collect();
        let nodes = grown[1..].iter().all(|grown| *grown < node_max);
        (grown[0] < MEMORY_KEPT_MAX && nodes).then_some(())
    };

    // A user who has logged in before can still log in while others guess the password.
    let log_in = || {
        let log_in = || async { known.names().login(login(known.user.name, PASSWORD)).await.ok() };
        tokio::task::block_in_place(|| until("the login", || Handle::current().block_on(log_in())));
    };
    let evicted = |process: &Process| installation.metric(&process.name, "dbfs_connections_evicted_total") > 0.0;
    run_during_floods(&installation, &source, unauthenticated_floods(&known), log_in, |acts| {
        acts("logins with wrong passwords") > 0 && installation.processes[1..].iter().all(evicted)
    })
    .await;
    until("memory use to return to its baseline", || has_recovered(MEMORY_KEPT_MAX));

    let both = [&known, &accomplice]
        .into_iter()
        .flat_map(|known| [user_floods(known), request_floods(known)])
        .flatten()
        .collect();
    let is_busy =
        |acts: &dyn Fn(&str) -> usize| acts("plans") > CALLERS && acts("uploads that are opened and aborted") > CALLERS;
    run_during_floods(&installation, &source, both, || {}, is_busy).await;
    until("memory use to return to its baseline", || has_recovered(BUFFERS_KEPT_MAX));
}
