//! Kills, pauses and partitions nodes. Histories must stay linearizable, and each increment must be applied only once.
//!
//! Writers use the client library, which must tolerate every fault. Each node also has a reader that sends its reads
//! only to that node, so a deposed leader keeps receiving reads. A Redis client sends pipelines to all nodes.
//! The first round of faults hits the leader. `DBFS_KV_ROUNDS` adds rounds with random victims.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use client::kv::Store;
use common::random::Random;
use common::time::Clock;
use dbfs_tests::history::{Call, History, Reply};
use dbfs_tests::{Effect, Installation, Relay, Rule, signal, until};
use futures::future::join_all;
use parking_lot::Mutex;
use redis::aio::MultiplexedConnection;
use tokio::runtime::Builder;

use super::direct::{DirectClient, Mode};
use super::setup::{create_key, create_store, open_store, resp_addresses, start, wait_until_healthy};

const NODES: [&str; 3] = ["alpha-1", "alpha-2", "alpha-3"];
const WRITERS: usize = 3;
const COUNTERS: usize = 3;
/// Clients pause for a random time below this limit between operations, which limits the CPU time of the test.
const PAUSE_MILLIS_MAX: u64 = 60;
/// The number of increments that must succeed during each fault, and after it.
const PROGRESS: usize = 40;
const SWAP: &str =
    "if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end redis.call('set', KEYS[1], ARGV[2]) return 1";

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    KillAll,
    Pause,
    /// Cuts the node off from the other nodes, but not from clients and the supernode.
    Separate,
    /// Drops the traffic from the other nodes. A leader still replicates writes, but cannot acknowledge them.
    Deafen,
}

struct Clients {
    store: Store,
    direct: DirectClient,
    /// The Redis URL of each node.
    urls: Vec<String>,
    history: Mutex<History>,
    /// The results of all increments.
    sums: Mutex<Vec<i64>>,
    is_over: AtomicBool,
    random: Random,
}

#[test]
fn histories_under_faults_are_linearizable_and_increments_count_once() {
    let random = Random::seeded(dbfs_tests::seed(1));
    let rounds = std::env::var("DBFS_KV_ROUNDS").map_or(1, |text| text.parse().unwrap());
    let mut installation = start(3, &[("DBFS__CHUNKSERVER__KV__TLS", "false")]);
    let relay = Relay::between(&mut installation);
    installation.wait_until_healthy();
    create_store(&installation, "data", 1, 3);
    let (addresses, (id, secret)) = (resp_addresses(&installation, "data", 3), create_key(&installation, "data"));
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let clients = Arc::new(Clients {
        store: runtime.block_on(open_store(&installation, "data")),
        direct: runtime.block_on(DirectClient::connect(&installation, "data")),
        urls: addresses.iter().map(|address| format!("redis://{id}:{secret}@{address}")).collect(),
        history: Mutex::default(),
        sums: Mutex::default(),
        is_over: AtomicBool::new(false),
        random: Random::seeded(random.number()),
    });
    let load = runtime.spawn(Arc::clone(&clients).run());
    let wait_for_progress = || {
        let goal = clients.sums.lock().len() + PROGRESS;
        until("increments to succeed", || clients.sums.lock().len() >= goal || load.is_finished());
        assert!(!load.is_finished(), "a client has failed");
    };
    for round in 0..rounds {
        let mut faults = [Fault::Kill, Fault::KillAll, Fault::Pause, Fault::Separate, Fault::Deafen];
        faults.sort_by_cached_key(|_| random.number());
        for fault in faults {
            let (any, leader) = (NODES[random.below(3) as usize], runtime.block_on(clients.direct.leader_of("sum")));
            let victim = if round == 0 { &leader } else { any };
            eprintln!("{fault:?} {victim}; {leader} leads");
            inject(&mut installation, &relay, fault, victim, wait_for_progress);
            wait_for_progress();
            wait_until_healthy(&installation, "data");
        }
    }
    clients.is_over.store(true, Ordering::Relaxed);
    runtime.block_on(load).unwrap();
    runtime.block_on(clients.check());
}

/// Injects `fault`, calls `meanwhile` if a majority remains, and undoes the fault.
fn inject(installation: &mut Installation, relay: &Relay, fault: Fault, victim: &str, meanwhile: impl Fn()) {
    let pid = installation.process(victim).pid.unwrap();
    let cut = |from: &str, to: &str| Rule { from: Some(from.to_owned()), to: Some(to.to_owned()), effect: Effect::Cut };
    match fault {
        Fault::Kill => installation.process(victim).kill(),
        Fault::KillAll => {
            NODES.iter().for_each(|node| installation.process(node).kill());
            installation.start_missing();
        }
        Fault::Pause => signal(pid, "STOP"),
        Fault::Separate => {
            relay.set(installation, NODES.iter().flat_map(|node| [cut(node, victim), cut(victim, node)]).collect());
        }
        Fault::Deafen => relay.set(installation, NODES.iter().map(|node| cut(node, victim)).collect()),
    }
    meanwhile();
    if matches!(fault, Fault::Pause) {
        signal(pid, "CONT");
    }
    relay.set(installation, Vec::new());
    installation.start_missing();
}

impl Clients {
    async fn run(self: Arc<Self>) {
        let writers = join_all((0..WRITERS).map(|_| self.write()));
        let counters = join_all((0..COUNTERS).map(|_| self.increment()));
        tokio::join!(writers, counters, self.send_pipelines(), join_all(NODES.map(|node| self.read_at(node))));
    }

    /// Pauses, and returns whether the client should continue.
    async fn pause(&self) -> bool {
        Clock::real().sleep(Duration::from_millis(self.random.below(PAUSE_MILLIS_MAX))).await;
        !self.is_over.load(Ordering::Relaxed)
    }

    async fn write(&self) {
        while self.pause().await {
            let (key, value) = (self.history.lock().current_key(), self.random.number());
            let swap = Call::CompareAndSet(self.history.lock().likely_value(key), value);
            let calls = [Call::Get, Call::Delete, Call::Put(value), Call::Put(value), swap, swap];
            self.execute(key, calls[self.random.below(calls.len() as u64) as usize]).await;
        }
    }

    async fn execute(&self, key: usize, call: Call) {
        let id = self.history.lock().call(key, call);
        let (store, key) = (&self.store, key.to_string());
        let reply = match call {
            Call::Get => store.get(key).await.map(value_reply),
            Call::Put(value) => store.put(key, value.to_be_bytes()).await.map(|()| Reply::Changed(true)),
            Call::Delete => store.delete(key).await.map(Reply::Changed),
            Call::CompareAndSet(expected, value) => {
                let expected = expected.map(|expected| expected.to_be_bytes().to_vec());
                store.compare_and_set(key, expected.as_deref(), value.to_be_bytes()).await.map(Reply::Changed)
            }
        };
        self.history.lock().reply(id, reply.unwrap());
    }

    async fn send_pipelines(&self) {
        let (mut connections, mut failed_key) = ([None, None, None], None);
        while self.pause().await {
            // Each call without a reply multiplies the time of the check, so a key gets at most one.
            let key = self.history.lock().current_key();
            if failed_key == Some(key) {
                continue;
            }
            let node = self.random.below(3) as usize;
            let connection = match connections[node].take() {
                Some(open) => Ok(open),
                None => redis::Client::open(self.urls[node].as_str()).unwrap().get_multiplexed_async_connection().await,
            };
            if let Ok(mut connection) = connection
                && key == self.history.lock().current_key()
            {
                connections[node] = self.send_pipeline(&mut connection, key).await.map(|()| connection);
                failed_key = connections[node].is_none().then_some(key);
            }
        }
    }

    /// Sends a put and a get, or a compare-and-set script. After a failure, the calls may still take effect.
    async fn send_pipeline(&self, connection: &mut MultiplexedConnection, key: usize) -> Option<()> {
        let value = self.random.number();
        let (expected, mut pipeline) = (self.history.lock().likely_value(key), redis::pipe());
        if let Some(expected) = expected.filter(|_| value.is_multiple_of(2)) {
            pipeline.cmd("EVAL").arg(SWAP).arg(1).arg(key).arg(&expected.to_be_bytes()).arg(&value.to_be_bytes());
            let id = self.history.lock().call(key, Call::CompareAndSet(Some(expected), value));
            let (changed,) = pipeline.query_async(connection).await.ok()?;
            self.history.lock().reply(id, Reply::Changed(changed));
        } else {
            pipeline.set(key, &value.to_be_bytes()).ignore().get(key);
            let [put, get] = [Call::Put(value), Call::Get].map(|call| self.history.lock().call(key, call));
            let (found,): (Option<Vec<u8>>,) = pipeline.query_async(connection).await.ok()?;
            self.history.lock().reply(put, Reply::Changed(true));
            self.history.lock().reply(get, value_reply(found.map(Bytes::from)));
        }
        Some(())
    }

    async fn read_at(&self, node: &str) {
        while self.pause().await {
            let key = self.history.lock().current_key();
            let id = self.history.lock().call(key, Call::Get);
            if let Ok(value) = self.direct.get(node, Mode::Forward, &key.to_string()).await {
                self.history.lock().reply(id, value_reply(value));
            }
        }
    }

    async fn increment(&self) {
        while self.pause().await {
            let sum = self.store.increment("sum", 1).await.unwrap();
            self.sums.lock().push(sum);
        }
    }

    async fn check(&self) {
        // A last read of each key reveals writes that a later fault has lost.
        let keys = self.history.lock().current_key() + 1;
        for key in 0..keys {
            self.execute(key, Call::Get).await;
        }
        assert_eq!(self.history.lock().violation(), None);
        let mut sums = self.sums.lock().clone();
        sums.sort_unstable();
        assert_eq!(sums.iter().zip(1..).find(|(sum, count)| *sum != count), None, "lost or duplicated increment");
        assert_eq!(self.store.get("sum").await.unwrap().unwrap(), sums.len().to_string());
        eprintln!("checked the histories of {keys} keys, and {} increments", sums.len());
    }
}

fn value_reply(value: Option<Bytes>) -> Reply {
    Reply::Value(value.map(|value| u64::from_be_bytes(value[..].try_into().unwrap())))
}
