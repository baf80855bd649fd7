//! Replicas leave dead and drained nodes, leaders stay balanced, and files that no replica needs are deleted.

use dbfs_tests::{Installation, until};
use serde_json::Value;

use super::contents::Contents;
use super::direct::DirectClient;
use super::setup::{create_store, info, open_store, replica_directories, rows, start, wait_for, wait_until_balanced};
use crate::settings::{DEAD_SOON, Overrides};

const DELETE_SOON: Overrides = &[("DBFS__CHUNKSERVER__TIMINGS__MARK_UNDO_WINDOW", "1s")];
const NODES: [&str; 4] = ["alpha-1", "alpha-2", "alpha-3", "alpha-4"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn replicas_leave_dead_and_drained_nodes() {
    let mut installation = start(4, &[DEAD_SOON, DELETE_SOON].concat());
    let created = create_store(&installation, "data", 4, 3);
    assert_eq!(NODES.map(|node| replicas_on(&created, node)), [3; 4], "{created}");
    wait_until_balanced(&installation, "data", 4);
    let (store, mut contents) = (open_store(&installation, "data").await, Contents::default());
    let direct = DirectClient::connect(&installation, "data").await;
    contents.change(&store).await;

    let [dead, drained, third, fourth] = NODES;
    installation.process(dead).kill();
    wait_for(&installation, "data", "the replicas to leave the dead node", |info| {
        info["state"] == "healthy" && replicas_on(info, dead) == 0
    });
    contents.wait_for_replicas(&direct, &[drained, third, fourth]).await;
    contents.change(&store).await;
    installation.restart(dead, &[]);
    wait_until_files_are_deleted(&installation, dead);
    contents.check_through(&direct, &[dead]).await;

    installation.wait_until_healthy();
    installation.run(["node", "drain", "--wait", drained]).ok();
    // Kill the drained node and one other node. If the drain had left a voter behind, that voter's shard could now lose
    // its majority.
    installation.process(drained).kill();
    let after_drain = until("the store's status", || info(&installation, "data"));
    installation.process(third).kill();
    assert_eq!(replicas_on(&after_drain, drained), 0, "{after_drain}");
    contents.change(&store).await;
    contents.check_through(&direct, &[dead, fourth]).await;
    installation.restart(third, &[]);
    contents.wait_for_replicas(&direct, &[dead, third, fourth]).await;
    wait_until_balanced(&installation, "data", 3);

    // One node is down while the store is dropped. Another node restarts with leftover files of replicas that have
    // moved elsewhere. Both nodes must delete their files.
    installation.process(fourth).kill();
    installation.run(["kv", "drop", "--permanent", "--yes", "data"]).ok();
    installation.start_missing();
    NODES.iter().for_each(|node| wait_until_files_are_deleted(&installation, node));
    assert_eq!(store.get("key").await.unwrap_err().code(), "E_KV_STORE_NOT_FOUND");
    create_store(&installation, "data", 1, 3);
    assert_eq!(open_store(&installation, "data").await.count().await.unwrap(), 0);
}

fn replicas_on(info: &Value, node: &str) -> usize {
    let replicas = rows(&info["shards"]).iter().flat_map(|shard| rows(&shard["replicas"]));
    replicas.filter(|replica| replica["node"] == node).count()
}

#[track_caller]
fn wait_until_files_are_deleted(installation: &Installation, node: &str) {
    until(&format!("{node} to delete its replicas"), || replica_directories(installation, node).is_empty());
}
