//! Measures the latency of a normal client with and without each kind of request flood.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bench::Latency;
use client::Client;
use common::ids::{AttemptId, NodeId};
use common::shutdown::Shutdown;
use common::time::Clock;
use common::tls::Role;
use dbfs_tests::{Installation, Shape};
use proto::bulk::dial::Target;
use proto::bulk::frame::DATA_BYTES_MAX;
use proto::bulk::message::GetRequest;
use proto::files::v1 as files;
use proto::files::v1::files_client::FilesClient;
use proto::names::v1 as names;
use proto::names::v1::names_client::NamesClient;
use tokio::runtime::Runtime;

use crate::clients::connect;
use crate::floods::{Flood, FloodContext, flood, prepare, request_floods, unauthenticated_floods, user_floods};
use crate::report::median;
use crate::rights::callers::Caller;
use crate::rights::calls::login;
use crate::run::Run;
use crate::timing::{spans, store};

/// The number of threads that send a flood's requests.
const THREADS: usize = 2;
/// Rounds per flood. Each round first measures without the flood, because the machine's other load varies.
const ROUNDS: usize = 5;
const REQUESTS: usize = 200;
/// Too large to be stored inline, so that requests involve the supernodes, the cluster's metadata and the data plane.
const FILE_BYTES: usize = 100_000;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Selects the floods whose names contain one of these words, for example plans,logins. Default: all floods
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
}

/// A user who reads a small file repeatedly. Each read resolves the path, fetches the manifest and opens a new
/// connection.
struct Reader {
    known: Arc<FloodContext>,
    caller: Caller,
}

impl Reader {
    async fn new(installation: &Installation, known: &Arc<FloodContext>) -> Self {
        installation.upload("/admin/small", FILE_BYTES as u64, 3);
        let mut caller = Caller::client(installation, "a reader", &[]);
        let mut names = NamesClient::new(caller.channel(&known.control[0], &Role::Supernode));
        caller.token = names.login(login("admin", &installation.admin_password())).await.unwrap().into_inner().token;
        Self { known: Arc::clone(known), caller }
    }

    /// Returns false if any step failed; the caller then retries.
    async fn read(&self, mut names: NamesClient, mut files: FilesClient) -> bool {
        let path = names::ResolveRequest { path: "/admin/small".to_owned(), ..names::ResolveRequest::default() };
        let Ok(found) = names.resolve(self.caller.request(path)).await else { return false };
        let found = found.into_inner();
        let (version, ticket) = (found.entry.unwrap().version, found.ticket);
        let request = files::GetManifestRequest { ticket, version, ..Default::default() };
        let Ok(manifest) = files.get_manifest(request).await else { return false };
        let chunk = &manifest.into_inner().chunks[0];
        let replica = &chunk.replicas[0];
        let target = Target { node: NodeId::new(replica.node_id), address: replica.data.clone() };
        let Some(mut connection) = self.known.dial(&target).await else { return false };
        let attempt = AttemptId::try_from(chunk.attempt.as_ref()).unwrap();
        let request =
            GetRequest { grant: replica.grant.to_vec(), attempt, offset: 0, length: chunk.length, trace: None };
        let Ok(mut reading) = connection.get(&request).await else { return false };
        let mut buffer = vec![0; DATA_BYTES_MAX];
        loop {
            match reading.next(&mut buffer).await {
                Ok(Some(_)) => {}
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
    }

    /// Reads [`REQUESTS`] times and returns the latencies.
    async fn measure(&self) -> Vec<Duration> {
        let role = Role::Chunkserver("alpha".to_owned());
        let names = NamesClient::new(self.caller.channel(&self.known.control[0], &Role::Supernode));
        let files = FilesClient::new(self.caller.channel(&self.known.control[1], &role));
        time(async || while !self.read(names.clone(), files.clone()).await {}).await
    }
}

/// A normal user who reads and then writes.
struct NormalClient {
    reader: Reader,
    writer: Client,
}

impl NormalClient {
    /// Returns the read latencies and the write latencies.
    async fn measure(&self) -> [Vec<Duration>; 2] {
        let path = "/admin/written".parse().unwrap();
        let write = async || store(&self.writer, &path, FILE_BYTES).await;
        [self.reader.measure().await, time(write).await]
    }
}

/// Runs `work` [`REQUESTS`] times and returns the latencies.
async fn time(work: impl AsyncFn()) -> Vec<Duration> {
    // Warm-up: opens the connections that clients reuse.
    work().await;
    spans(REQUESTS, async |_| work().await).await
}

/// The times of one kind of request in all rounds.
#[derive(Default)]
struct Rounds {
    alone: Vec<Duration>,
    crowded: Vec<Duration>,
    /// For each round, p99 with the flood divided by p99 without it.
    ratios: Vec<f64>,
}

impl Rounds {
    fn add(&mut self, mut alone: Vec<Duration>, mut crowded: Vec<Duration>) {
        self.ratios.push(Latency::of(&mut crowded).p99 / Latency::of(&mut alone).p99);
        self.alone.extend(alone);
        self.crowded.extend(crowded);
    }

    fn summary(mut self) -> String {
        let (alone, crowded) = (Latency::of(&mut self.alone), Latency::of(&mut self.crowded));
        let (p50, p99) = ([alone.p50, crowded.p50], [alone.p99, crowded.p99]);
        let (pooled, by_rounds) = (crowded.p99 / alone.p99, median(self.ratios));
        format!("p50 {p50:5.1?} ms  p99 {p99:5.1?} ms: {pooled:.1} times, by rounds {by_rounds:.1}")
    }
}

/// A runtime for the tasks that send a flood's requests. Its threads have the lowest priority, so that they take little
/// CPU time from the servers.
fn low_priority_runtime() -> Runtime {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    // On Linux the priority is that of the calling thread.
    builder.worker_threads(THREADS).enable_all().on_thread_start(|| assert!(rustix::process::nice(19).is_ok()));
    builder.build().unwrap()
}

/// The baseline: keeps the flood's threads busy without sending requests. A flood runs on the same machine as the
/// servers, so a server thread that wakes up can wait milliseconds for a flood thread to leave the CPU. A real flood
/// from other machines would not cause this delay. The baseline causes the same delay, which therefore cancels out in
/// the comparison.
fn baseline_flood() -> Flood {
    flood("nobody", THREADS, |_| {
        Box::pin(async {
            std::hint::black_box((0..100_000_u64).fold(0, |sum, next| std::hint::black_box(sum ^ next)));
            tokio::task::yield_now().await;
        })
    })
}

/// All floods, grouped by kind.
fn floods(known: &Arc<FloodContext>) -> BTreeMap<&'static str, Vec<Flood>> {
    let mut floods: BTreeMap<_, Vec<Flood>> = BTreeMap::new();
    for flood in unauthenticated_floods(known).into_iter().chain(user_floods(known)).chain(request_floods(known)) {
        floods.entry(flood.what).or_default().push(flood);
    }
    floods
}

/// Measures the latencies of `normal` during a flood. Also returns how many actions the flood performed.
async fn measure_during_flood(
    normal: &NormalClient,
    low_priority: &Runtime,
    flood: Vec<Flood>,
) -> ([Vec<Duration>; 2], usize) {
    let stop = Shutdown::new();
    let acts: Vec<_> = flood.iter().map(|flood| Arc::clone(&flood.acts)).collect();
    let callers = flood.into_iter().flat_map(|flood| flood.callers).map(|caller| {
        let stop = stop.clone();
        low_priority.spawn(async move { stop.guard(caller).await })
    });
    let callers: Vec<_> = callers.collect();
    Clock::real().sleep(Duration::from_millis(500)).await;
    let times = normal.measure().await;
    stop.trigger();
    for caller in callers {
        caller.await.unwrap();
    }
    (times, acts.iter().map(|acts| acts.load(Ordering::Relaxed)).sum())
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub(crate) async fn latency_during_floods(run: &Run, options: &Options) {
    let installation = Installation::start(Shape { supernodes: 1, clusters: 1, nodes: 3 });
    let known = Arc::new(prepare(&installation, "mallory").await);
    let normal =
        NormalClient { reader: Reader::new(&installation, &known).await, writer: connect(&installation).await };
    let low_priority = low_priority_runtime();
    let is_selected = |what: &&str| options.only.is_empty() || options.only.iter().any(|word| what.contains(word));
    for what in floods(&known).into_keys().filter(is_selected) {
        let (mut reads, mut writes, mut acted) = (Rounds::default(), Rounds::default(), 0);
        for _ in 0..run.rounds_or(ROUNDS) {
            let ([read_alone, written_alone], _) =
                measure_during_flood(&normal, &low_priority, vec![baseline_flood()]).await;
            let flood = {
                // A connection's tasks run on the runtime in which the connection is created.
                let _within = low_priority.enter();
                floods(&known).remove(what).unwrap()
            };
            let ([read, written], acts) = measure_during_flood(&normal, &low_priority, flood).await;
            reads.add(read_alone, read);
            writes.add(written_alone, written);
            acted += acts;
        }
        println!("{what}, {acted} acts\n  reads  {}\n  writes {}", reads.summary(), writes.summary());
    }
    low_priority.shutdown_background();
}
