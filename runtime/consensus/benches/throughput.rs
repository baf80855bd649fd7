//! Measures the commit rate of a three-member group. All members run in this process, use TLS on loopback, and write
//! real files. Usage: `cargo bench -p dbfs-consensus --bench throughput -- [seconds] [runtime threads]`.
//!
//! Each proposer waits for its reply before it proposes again. Each command updates one row of one table.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::indexing_slicing,
    reason = "a measurement, not a product"
)]

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use common::net::Network;
use common::random::Random;
use common::shutdown::Shutdown;
use common::time::Clock;
use common::tls::{ALPN_CONTROL, Authority, Identity, Reloadable, Role};
use dbfs_consensus::{CommandContext, Group, Limits, Machine, MemberRecord, Settings, Timings};
use rusqlite::{Transaction, params};
use server::control::{Limits as ServerLimits, Routes, serve};

struct Rows;

#[derive(Clone, PartialEq, prost::Message)]
struct Put {
    #[prost(uint64, tag = "1")]
    key: u64,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

impl Machine for Rows {
    type Command = Put;
    type Reply = ();

    fn create(&self, tx: &Transaction<'_>) -> rusqlite::Result<()> {
        tx.execute_batch("CREATE TABLE IF NOT EXISTS rows (key INTEGER PRIMARY KEY, value BLOB NOT NULL) STRICT")
    }

    fn apply(&mut self, tx: &Transaction<'_>, _: &CommandContext, put: Put) -> rusqlite::Result<()> {
        tx.prepare_cached("INSERT OR REPLACE INTO rows (key, value) VALUES (?1, ?2)")?
            .execute(params![put.key.cast_signed(), put.value])?;
        Ok(())
    }
}

async fn start(root: &Path, identity: &Arc<Identity>, name: &str, join: Vec<String>) -> (Group<Rows>, String) {
    let network = Network::tcp(None);
    let listener = network.bind("127.0.0.1:0").await.unwrap();
    let address = listener.address();
    let settings = Settings {
        directory: root.join(name),
        keys: None,
        label: "names".to_owned(),
        role: Role::Supernode,
        identity: Arc::clone(identity),
        record: MemberRecord { control: address.clone(), name: name.to_owned(), ..MemberRecord::default() },
        found: join.is_empty(),
        join,
        voters: 3,
        allows_single_voter: false,
        timings: Timings::default(),
        limits: Limits::default(),
        clock: Clock::real(),
        random: Random::system(),
        network,
        shutdown: Shutdown::new(),
    };
    let group = Group::open(settings, Rows).await.unwrap();
    tokio::spawn(serve(
        listener,
        Reloadable::new(identity.server_config(ALPN_CONTROL).unwrap()),
        group.routes(Routes::new()),
        tokio::runtime::Handle::current(),
        Shutdown::new(),
        Clock::real(),
        ServerLimits::default(),
    ));
    (group, address)
}

/// Repeats `call` in `tasks` tasks, with a new number each time. Returns the calls per second and the mean duration.
async fn measure<F>(tasks: u64, seconds: u64, call: impl Fn(u64) -> F + Clone + Send + 'static) -> (f64, Duration)
where
    F: Future<Output = ()> + Send + 'static,
{
    let count = Arc::new(AtomicU64::new(0));
    let micros = Arc::new(AtomicU64::new(0));
    let stop = Shutdown::new();
    let mut running = Vec::new();
    for task in 0..tasks {
        let call = call.clone();
        let count = Arc::clone(&count);
        let micros = Arc::clone(&micros);
        let stop = stop.clone();
        running.push(tokio::spawn(async move {
            let mut number = task << 32;
            while !stop.is_triggered() {
                let began = Instant::now();
                call(number).await;
                micros.fetch_add(began.elapsed().as_micros() as u64, Ordering::Relaxed);
                count.fetch_add(1, Ordering::Relaxed);
                number += 1;
            }
        }));
    }
    let began = Instant::now();
    tokio::time::sleep(Duration::from_secs(seconds)).await;
    let (done, spent) = (count.load(Ordering::Relaxed), micros.load(Ordering::Relaxed));
    let rate = done as f64 / began.elapsed().as_secs_f64();
    stop.trigger();
    for task in running {
        task.await.unwrap();
    }
    (rate, Duration::from_micros(spent / done.max(1)))
}

async fn write_row(leader: Group<Rows>, key: u64) {
    leader.propose(Put { key, value: vec![7; 200] }).await.unwrap();
}

async fn read_row(member: Group<Rows>) {
    let query = |tables: &rusqlite::Connection| {
        tables.prepare_cached("SELECT value FROM rows WHERE key = 5")?.query_row([], |row| row.get::<_, Vec<u8>>(0))
    };
    member.read(query).await.unwrap();
}

async fn run(seconds: u64) {
    common::telemetry::start("error").unwrap();
    let root = tempfile::tempdir().unwrap();
    let authority = Authority::open_or_create(root.path()).unwrap();
    authority.issue(&Role::Supernode, &[], &root.path().join("tls")).unwrap();
    let identity = Arc::new(Identity::load(&root.path().join("tls")).unwrap());
    let (first, address) = start(root.path(), &identity, "n1", Vec::new()).await;
    let (second, _) = start(root.path(), &identity, "n2", vec![address.clone()]).await;
    let (third, _) = start(root.path(), &identity, "n3", vec![address]).await;
    let mut status = first.watch();
    status.wait_for(|status| status.members.iter().filter(|member| member.voter).count() == 3).await.unwrap();
    for proposers in [1, 16, 64, 256] {
        let leader = first.clone();
        let (rate, mean) = measure(proposers, seconds, move |key| write_row(leader.clone(), key)).await;
        println!("{proposers:4} proposers: {rate:8.0} commits/s, {mean:?} each on average");
    }
    for (member, role) in [(first.clone(), "leader"), (second.clone(), "follower")] {
        let (rate, _) = measure(64, seconds, move |_| read_row(member.clone())).await;
        println!("  64 readers on the {role}: {rate:8.0} linearizable reads/s");
    }
    let began = Instant::now();
    let others = [second, third];
    first.shutdown().await;
    while others.iter().all(|group| group.status().epoch.is_none()) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    println!("an orderly hand-over took {:?}", began.elapsed());
}

fn main() {
    let mut arguments =
        std::env::args().skip(1).filter(|text| text != "--bench").map(|text| text.parse::<u64>().unwrap());
    let seconds = arguments.next().unwrap_or(5);
    let threads = arguments.next().unwrap_or(2);
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads as usize)
        .enable_all()
        .build()
        .unwrap()
        .block_on(run(seconds));
}
