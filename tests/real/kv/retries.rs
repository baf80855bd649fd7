//! A retry of each kind of write gets the first reply (P4).

use dbfs_tests::eventually;
use proto::kv::VALUE_BYTES_MAX;
use proto::kv::v1::operation::Change;
use proto::kv::v1::{Batch, ExecuteBatchesRequest, RedisCommand, RunScriptsRequest};

use super::direct::{DirectClient, Mode, operation};
use super::setup::{open_store, start_with_store};

/// Two of its replies exceed the size limit once the second key has a large value.
const SCRIPT: &str = "return {redis.call('INCR', KEYS[1]), string.rep(redis.call('GET', KEYS[2]), 5)}";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retried_writes_get_the_first_reply_after_other_writes_and_at_the_next_leader() {
    let mut installation = start_with_store(1, &[]);
    let store = open_store(&installation, "data").await;
    let direct = DirectClient::connect(&installation, "data").await;
    store.put("text", "a").await.unwrap();
    let ids = [direct.new_write_id().await, direct.new_write_id().await, direct.new_write_id().await];
    let increment = || vec![operation("sum", Some(Change::Increment(1)))];
    let send_all = async |node: &str| {
        let single = async || direct.execute(node, Mode::Forward, increment(), Some(ids[0].clone())).await;
        let batches = async || {
            let (mut client, target) = direct.forwarder(node).await;
            let batches = vec![Batch::of(increment())];
            let request =
                ExecuteBatchesRequest { target: Some(target), shard: 0, write_id: Some(ids[1].clone()), batches };
            client.execute_batches(request).await
        };
        let script = async || {
            let (mut client, target) = direct.forwarder(node).await;
            let request = RunScriptsRequest {
                target: Some(target),
                write_id: Some(ids[2].clone()),
                is_retry: true,
                commands: vec![RedisCommand { words: ["EVAL", SCRIPT, "2", "sum", "text"].map(Into::into).into() }; 2],
                ..RunScriptsRequest::default()
            };
            client.run_scripts(request).await
        };
        (
            eventually("a reply to Execute", single).await,
            eventually("a reply to ExecuteBatches", batches).await.into_inner(),
            eventually("a reply to RunScripts", script).await.into_inner(),
        )
    };

    let leader = direct.leader_of("sum").await;
    let follower = if leader == "alpha-1" { "alpha-2" } else { "alpha-1" };
    let (first, concurrent) = tokio::join!(send_all(&leader), send_all(follower));
    assert_eq!(concurrent, first);
    assert_eq!(store.increment("sum", 1).await.unwrap(), 5);
    store.put("text", vec![b'a'; VALUE_BYTES_MAX]).await.unwrap();
    assert_eq!(send_all(&leader).await, first);
    installation.process(&leader).kill();
    assert_eq!(send_all(follower).await, first);
    assert_eq!(store.increment("sum", 1).await.unwrap(), 6);
}
