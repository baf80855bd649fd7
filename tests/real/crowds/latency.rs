//! Measures how long an honest client waits, without and with each crowd. It asserts nothing, because a busy machine decides the
//! result. Run it by hand:
//! `cargo test --release -p dbfs --test real -- --ignored --nocapture how_long`. With `DBFS_CROWD=plans` it measures one crowd.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::shutdown::Shutdown;
use common::time::Clock;
use dbfs_tests::{Installation, Shape, write_generated};
use proto::bulk::frame::DATA_BYTES_MAX;
use tokio::runtime::Runtime;

use super::*;

/// Threads of the callers of a crowd.
const THREADS: usize = 2;
/// Rounds of each crowd. In each the client first reads without the crowd, because others may use the machine, too.
const ROUNDS: usize = 5;
const REQUESTS: usize = 200;

/// A user who reads a small file again and again, each time from the beginning: path, manifest, a new connection, bytes.
struct Reader {
    known: Arc<Known>,
    caller: Caller,
}

impl Reader {
    async fn new(installation: &Installation, known: &Arc<Known>) -> Self {
        let source = installation.scratch().join("small");
        write_generated(&source, 100_000, 3);
        installation.run(["upload", source.to_str().unwrap(), "/admin/small"]).ok();
        let password = std::fs::read_to_string(installation.data().join("admin.password")).unwrap();
        let mut caller = Caller::client(installation, "a reader", &[]);
        let mut names = NamesClient::new(caller.channel(&known.control[0], &Role::Supernode));
        caller.token = names.login(login("admin", password.trim())).await.unwrap().into_inner().token;
        Self { known: Arc::clone(known), caller }
    }

    /// Returns false if something failed, as a client that retries would see.
    async fn read(&self, names: &mut NamesClient<Channel>, files: &mut FilesClient<Channel>) -> bool {
        let path = names::ResolveRequest { path: "/admin/small".to_owned(), ..names::ResolveRequest::default() };
        let Ok(found) = names.resolve(self.caller.request(path)).await else { return false };
        let found = found.into_inner();
        let (version, ticket) = (found.entry.unwrap().version, found.ticket);
        let request = files::GetManifestRequest { ticket, version, first_index: 0, limit: None };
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

    /// Reads [`REQUESTS`] times, and returns how long each took.
    async fn measure(&self) -> Vec<Duration> {
        let role = Role::Chunkserver("alpha".to_owned());
        let mut names = NamesClient::new(self.caller.channel(&self.known.control[0], &Role::Supernode));
        let mut files = FilesClient::new(self.caller.channel(&self.known.control[1], &role));
        let (clock, mut times) = (Clock::real(), Vec::new());
        // Opens the connections to the control ports, which clients keep.
        while !self.read(&mut names, &mut files).await {}
        for _ in 0..REQUESTS {
            let begun = clock.now();
            while !self.read(&mut names, &mut files).await {}
            times.push(clock.now().since(begun));
        }
        times.sort();
        times
    }
}

fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    sorted[sorted.len() * percent / 100]
}

fn median(mut numbers: Vec<f64>) -> f64 {
    numbers.sort_by(f64::total_cmp);
    numbers[numbers.len() / 2]
}

/// A runtime for the callers of a crowd. Its threads have the lowest priority, so that the callers' own work takes little of the
/// servers' processors.
fn humble() -> Runtime {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    // On Linux the priority is that of the calling thread.
    builder.worker_threads(THREADS).enable_all().on_thread_start(|| assert!(rustix::process::nice(19).is_ok()));
    builder.build().unwrap()
}

/// Keeps the threads of a crowd as busy as its callers do, without a request. Who wakes up waits for milliseconds until such a
/// thread leaves its processor; callers on other machines would not cause that.
fn idlers() -> Crowd {
    crowd("nobody", THREADS, |_| {
        Box::pin(async {
            std::hint::black_box((0..100_000_u64).fold(0, |sum, next| std::hint::black_box(sum ^ next)));
            tokio::task::yield_now().await;
        })
    })
}

/// All crowds, those of one kind together.
fn crowds(known: &Arc<Known>) -> BTreeMap<&'static str, Vec<Crowd>> {
    let mut crowds: BTreeMap<_, Vec<Crowd>> = BTreeMap::new();
    for crowd in strangers(known).into_iter().chain(users(known)).chain(floods(known)) {
        crowds.entry(crowd.what).or_default().push(crowd);
    }
    crowds
}

/// Measures how long `reader` waits while `crowd` acts. Returns that and how often the crowd acted.
async fn measure_within(reader: &Reader, humble: &Runtime, crowd: Vec<Crowd>) -> (Vec<Duration>, usize) {
    let stop = Shutdown::new();
    let acts: Vec<_> = crowd.iter().map(|crowd| Arc::clone(&crowd.acts)).collect();
    let callers = crowd.into_iter().flat_map(|crowd| crowd.callers).map(|caller| {
        let stop = stop.clone();
        humble.spawn(async move { stop.guard(caller).await })
    });
    let callers: Vec<_> = callers.collect();
    Clock::real().sleep(Duration::from_millis(500)).await;
    let times = reader.measure().await;
    stop.trigger();
    for caller in callers {
        caller.await.unwrap();
    }
    (times, acts.iter().map(|acts| acts.load(Ordering::Relaxed)).sum())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a measurement"]
async fn how_long_an_honest_client_waits() {
    common::tls::install_provider();
    let installation = Installation::start(Shape { supernodes: 1, clusters: 1, nodes: 3 });
    let known = Arc::new(prepare(&installation, "mallory").await);
    let reader = Reader::new(&installation, &known).await;
    let humble = humble();
    let only = std::env::var("DBFS_CROWD").unwrap_or_default();
    for what in crowds(&known).into_keys().filter(|what| what.contains(&only)) {
        let (mut alone, mut crowded, mut ratios, mut acted) = (Vec::new(), Vec::new(), Vec::new(), 0);
        for _ in 0..ROUNDS {
            let (before, _) = measure_within(&reader, &humble, vec![idlers()]).await;
            let crowd = {
                // The tasks of its connections belong to the runtime where these are made.
                let _within = humble.enter();
                crowds(&known).remove(what).unwrap()
            };
            let (during, acts) = measure_within(&reader, &humble, crowd).await;
            ratios.push(percentile(&during, 99).as_secs_f64() / percentile(&before, 99).as_secs_f64());
            alone.extend(before);
            crowded.extend(during);
            acted += acts;
        }
        alone.sort();
        crowded.sort();
        let [half, most] = [50, 99].map(|percent| (percentile(&alone, percent), percentile(&crowded, percent)));
        eprintln!(
            "{what:36} p50 {:>6.1?} to {:>6.1?}  p99 {:>6.1?} to {:>6.1?}: {:.1} times, by rounds {:.1}  {acted} acts",
            half.0,
            half.1,
            most.0,
            most.1,
            most.1.as_secs_f64() / most.0.as_secs_f64(),
            median(ratios),
        );
    }
    humble.shutdown_background();
}
