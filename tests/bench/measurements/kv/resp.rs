//! RESP connections to Valkey or to DBFS, and the measurements of pipelines and scripts.

use std::time::Duration;

use bench::Latency;
use common::time::Clock;
use dbfs_tests::Installation;
use futures::future::join_all;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, cmd};

use super::load::{Connection, VALUE};
use super::setup;

const PIPELINES: usize = 50;
const PIPELINE_WRITES: usize = 100;
/// Releases a lock, as redis-py does.
const RELEASE: &str = "if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end return redis.call('del', KEYS[1])";
/// Counts a request, as a rate limiter with a fixed window does.
const COUNT: &str =
    "local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('expire', KEYS[1], 60) end return n";

/// Opens `count` connections, spread over `addresses`. The connections ignore hash slots, so DBFS nodes must forward
/// commands to the right shard.
pub(super) async fn connect(
    addresses: &[String],
    key: Option<&(String, String)>,
    count: usize,
) -> Vec<MultiplexedConnection> {
    let config = AsyncConnectionConfig::default().set_response_timeout(None).set_connection_timeout(None);
    let mut connections = Vec::new();
    for address in addresses.iter().cycle().take(count) {
        let client = redis::Client::open(format!("redis://{address}")).unwrap();
        let mut connection = client.get_multiplexed_async_connection_with_config(&config).await.unwrap();
        if let Some((id, secret)) = key {
            cmd("AUTH").arg(id).arg(secret).exec_async(&mut connection).await.unwrap();
        }
        connections.push(connection);
    }
    connections
}

pub(super) fn for_workload(connections: &[MultiplexedConnection]) -> Vec<Connection> {
    connections.iter().cloned().map(Connection::Resp).collect()
}

/// Moves the address of the node that leads the first shard to the front.
pub(super) async fn put_leader_first(addresses: &mut [String], key: &(String, String)) {
    for (at, mut connection) in connect(addresses, Some(key), addresses.len()).await.into_iter().enumerate() {
        let nodes: String = cmd("CLUSTER").arg("NODES").query_async(&mut connection).await.unwrap();
        if nodes.lines().any(|line| line.contains("myself") && line.contains(" 0-")) {
            return addresses.swap(0, at);
        }
    }
    panic!("no node leads the first shard");
}

/// Describes the time and the Raft rounds that a pipeline of writes takes.
pub(super) async fn measure_pipelines(installation: &Installation, mut connection: MultiplexedConnection) -> String {
    let (clock, mut pipeline, mut spans) = (Clock::real(), redis::pipe(), Vec::new());
    for number in 0..PIPELINE_WRITES {
        pipeline.set(format!("pipelined-{number}"), VALUE);
    }
    let before = setup::committed_writes(installation);
    for _ in 0..PIPELINES {
        let begun = clock.now();
        pipeline.exec_async(&mut connection).await.unwrap();
        spans.push(clock.now().since(begun));
    }
    let rounds = (setup::committed_writes(installation) - before) / PIPELINES as f64;
    let Latency { p50, max, .. } = Latency::of(&mut spans);
    format!(
        "a pipeline of {PIPELINE_WRITES} writes takes {p50:.2} ms (at most {max:.2} ms) and {rounds:.1} Raft rounds"
    )
}

/// Describes the rates at which all `connections` together take and release one lock, and count on one key.
pub(super) async fn measure_scripts(connections: &[MultiplexedConnection], lasting: Duration) -> String {
    let locks = rate(connections, lasting, async |connection, token| {
        let mut acquire = cmd("SET");
        acquire.arg("lock").arg(token).arg(&["NX", "PX", "60000"]);
        let is_held = acquire.query_async::<Option<String>>(connection).await.unwrap().is_some();
        if is_held {
            assert_eq!(cmd("EVAL").arg(RELEASE).arg(1).arg("lock").arg(token).query_async(connection).await, Ok(1));
        }
        is_held
    })
    .await;
    let counts = rate(connections, lasting, async |connection, _| {
        cmd("EVAL").arg(COUNT).arg(1).arg("limit").query_async::<i64>(connection).await.unwrap() > 0
    })
    .await;
    let clients = connections.len();
    format!(
        "{clients} clients on one key: {locks:.0} locks taken and released, or {counts:.0} counting scripts per second"
    )
}

/// Repeats `attempt` on each connection, and returns its successes per second.
async fn rate(
    connections: &[MultiplexedConnection],
    lasting: Duration,
    attempt: impl AsyncFn(&mut MultiplexedConnection, usize) -> bool,
) -> f64 {
    let clock = Clock::real();
    let begun = clock.now();
    let clients = connections.iter().cloned().enumerate().map(async |(number, mut connection)| {
        let mut successes = 0;
        while clock.now() < begun + lasting {
            successes += u32::from(attempt(&mut connection, number).await);
        }
        successes
    });
    f64::from(join_all(clients).await.into_iter().sum::<u32>()) / clock.now().since(begun).as_secs_f64()
}
