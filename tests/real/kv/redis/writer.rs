//! A client that keeps writing while the nodes restart.

use std::sync::atomic::{AtomicBool, Ordering};

use dbfs_tests::until;
use redis::{Commands, Connection, RedisResult};

/// Sends pipelines and transactions to all nodes in turn until `is_over`, and then checks that each acknowledged one
/// was applied once. Returns their number.
pub(crate) fn keep_writing(addresses: &[String], (id, secret): &(String, String), is_over: &AtomicBool) -> usize {
    let mut nodes = addresses.iter().cycle();
    let mut connect = || -> Connection {
        until("a Redis connection", || {
            redis::Client::open(format!("redis://{id}:{secret}@{}", nodes.next().unwrap()))?.get_connection()
        })
    };
    let (mut acknowledged, mut attempts, mut last) = (Vec::new(), 0, 0);
    while !is_over.load(Ordering::Relaxed) {
        let mut connection = connect();
        for _ in 0..50 {
            attempts += 1;
            let mut pipeline = redis::pipe();
            if attempts % 2 == 0 {
                pipeline.atomic();
            }
            pipeline.set_ex(attempts, attempts, 100_000).ignore().incr("sum", 1);
            let Ok((sum,)): RedisResult<(u64,)> = pipeline.query(&mut connection) else { break };
            assert!(last < sum && sum <= attempts, "{sum} after {last}, in attempt {attempts}");
            last = sum;
            acknowledged.push(attempts);
        }
    }
    let mut connection = connect();
    for keys in acknowledged.chunks(500) {
        assert_eq!(until("the values", || connection.mget::<_, Vec<u64>>(keys)), keys);
    }
    // Only an upgraded shard runs scripts. The key's expiry has kept its meaning.
    let mut script = redis::cmd("EVAL");
    script.arg("return redis.call('ttl', KEYS[1])").arg(1).arg(acknowledged[0]);
    let ttl: i64 = until("a script to run", || script.query(&mut connection));
    assert!((90_000..=100_000).contains(&ttl), "{ttl}");
    acknowledged.len()
}
