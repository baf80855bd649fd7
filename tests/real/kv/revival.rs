//! Acknowledged writes survive the death of any number of nodes, in whatever order and on whatever ports they return.
//! They also survive new keys and certificates, and the loss or corruption of one node's replicas.

use std::path::{Path, PathBuf};

use client::kv::{Store, VALUE_BYTES_MAX};
use common::random::Random;
use dbfs_tests::{Installation, eventually, own_ports, until};
use proto::kv::v1::operation::Change;
use rusqlite::Connection;

use super::contents::Contents;
use super::direct::{DirectClient, Mode, operation};
use super::setup::{
    kv_directory, open_store, replica_directories, rows, start_with_store, wait_for, wait_until_healthy,
};

const NODES: [&str; 3] = ["alpha-1", "alpha-2", "alpha-3"];
/// A shard purges its log after this many values of the maximum size have been written.
const VALUES_BEYOND_LOG: usize = 56;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn killed_nodes_return_in_any_order_and_on_other_ports() {
    let random = Random::seeded(dbfs_tests::seed(1));
    let mut installation = start_with_store(3, &[]);
    let (store, mut contents) = (open_store(&installation, "data").await, Contents::default());
    let mut direct = DirectClient::connect(&installation, "data").await;
    a_retry_at_the_next_leader_counts_once(&mut installation, &direct, &store).await;
    for (count, moves) in [(1, true), (2, false), (2, true), (3, false), (3, true)] {
        let mut nodes = NODES;
        nodes.sort_by_cached_key(|_| random.number());
        let (mut victims, survivors) = (nodes[..count].to_vec(), &nodes[count..]);
        contents.change(&store).await;
        if let [survivor] = survivors {
            contents.wait_for_replicas(&direct, &[survivor]).await;
        }
        victims.iter().for_each(|victim| installation.process(victim).kill());
        match survivors {
            [] => {}
            [survivor] => only_stale_reads_work(&installation, &direct, &store, &contents, survivor).await,
            _ => {
                contents.change(&store).await;
                contents.check_through(&direct, survivors).await;
            }
        }
        if moves {
            victims.iter().for_each(|victim| move_to_other_ports(&mut installation, victim));
        }
        if survivors.is_empty() {
            installation.process("supernode-1").kill();
            victims.push("supernode-1");
        }
        victims.sort_by_cached_key(|_| random.number());
        eprintln!("reviving {victims:?}; on other ports: {moves}");
        for victim in victims {
            installation.restart(victim, &[]);
            installation.metrics(victim);
        }
        installation.wait_until_healthy();
        direct = DirectClient::connect(&installation, "data").await;
        contents.check_through(&direct, &NODES).await;
        contents.wait_for_replicas(&direct, &NODES).await;
    }
    contents.check(&store).await;
}

/// Sends the same write again after the leader is killed, as a client would if the leader died before replying.
async fn a_retry_at_the_next_leader_counts_once(installation: &mut Installation, direct: &DirectClient, store: &Store) {
    let id = direct.new_write_id().await;
    let increment_at = async |node: &str| {
        let increment = || vec![operation("sum", Some(Change::Increment(1)))];
        let send = async || direct.execute(node, Mode::Forward, increment(), Some(id.clone())).await;
        assert_eq!(eventually("the increment to succeed", send).await.results[0].value, "1");
    };
    let leader = direct.leader_of("sum").await;
    increment_at(&leader).await;
    installation.process(&leader).kill();
    increment_at(NODES.iter().find(|node| **node != leader).unwrap()).await;
    installation.restart(&leader, &[]);
    increment_at(&leader).await;
    assert_eq!(store.increment("sum", 1).await.unwrap(), 2);
}

async fn only_stale_reads_work(
    installation: &Installation,
    direct: &DirectClient,
    store: &Store,
    contents: &Contents,
    survivor: &str,
) {
    let (key, value) = contents.example();
    eventually("linearizable reads to fail", async || direct.get(survivor, Mode::Forward, &key).await.is_err()).await;
    contents.check(&store.stale()).await;
    assert_eq!(installation.run(["kv", "get", "data", &key, "--stale"]).ok().out.trim_end(), value);
}

/// Changes the addresses of a stopped node in all configuration files. The groups still know the old addresses.
fn move_to_other_ports(installation: &mut Installation, name: &str) {
    let configs: Vec<_> = installation.processes.iter().map(|process| process.config.clone()).collect();
    let node = installation.process(name);
    for address in [&mut node.control, &mut node.data] {
        let old = std::mem::replace(address, format!("127.0.0.1:{}", own_ports(1)));
        for config in &configs {
            std::fs::write(config, std::fs::read_to_string(config).unwrap().replace(&old, address)).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn lost_and_damaged_replicas_are_restored() {
    let mut installation = start_with_store(2, &[]);
    let (store, mut contents) = (open_store(&installation, "data").await, Contents::default());
    let direct = DirectClient::connect(&installation, "data").await;
    contents.change(&store).await;

    installation.process("alpha-1").kill();
    std::fs::remove_dir_all(kv_directory(&installation, "alpha-1")).unwrap();
    for _ in 0..VALUES_BEYOND_LOG {
        store.put("large", vec![1; VALUE_BYTES_MAX]).await.unwrap();
    }
    for node in ["alpha-2", "alpha-3"] {
        until("a purged log", || replica_directories(&installation, node).iter().any(|it| has_purged_log(it)));
    }
    installation.restart("alpha-1", &[]);
    contents.wait_for_replicas(&direct, &["alpha-1"]).await;
    // Installing a snapshot replaces `state-N.db` with the next-numbered file.
    let has_snapshot = |replica: &PathBuf| !replica.join("state-1.db").exists();
    until("a snapshot", || replica_directories(&installation, "alpha-1").iter().any(has_snapshot));
    wait_until_healthy(&installation, "data");

    // With alpha-2 down, every write needs a restored replica to reach a majority.
    installation.process("alpha-2").kill();
    contents.change(&store).await;
    let replicas = replica_directories(&installation, "alpha-2");
    for file in [replicas[0].join("log.db"), replicas[1].join("state-1.db")] {
        std::fs::remove_file(file.with_extension("db-wal")).unwrap();
        std::fs::write(file, vec![0xa5; 100_000]).unwrap();
    }
    installation.restart("alpha-2", &[]);
    contents.wait_for_replicas(&direct, &["alpha-2"]).await;
    wait_until_healthy(&installation, "data");

    installation.process("alpha-3").kill();
    contents.change(&store).await;
    contents.check_through(&direct, &["alpha-1", "alpha-2"]).await;

    // A replica without a readable identity cannot run. Its node still serves the other shard, and forwards requests
    // for the damaged shard.
    std::fs::write(replica_directories(&installation, "alpha-3")[0].join("identity"), "damaged").unwrap();
    installation.restart("alpha-3", &[]);
    contents.check_through(&direct, &["alpha-3"]).await;
    wait_for(&installation, "data", "the damage to be reported", |info| {
        let has_error = |replica: &serde_json::Value| replica["error"].as_str().is_some_and(|text| !text.is_empty());
        info["state"] == "degraded" && rows(&info["shards"][0]["replicas"]).iter().any(has_error)
    });
}

/// Reads a copy, because the node refuses other readers.
fn has_purged_log(replica: &Path) -> bool {
    let copy = tempfile::tempdir().unwrap();
    if ["log.db", "log.db-wal"].iter().any(|name| std::fs::copy(replica.join(name), copy.path().join(name)).is_err()) {
        return false;
    }
    let log = Connection::open(copy.path().join("log.db"));
    log.and_then(|log| log.query_row("SELECT min(idx) > 1 FROM log", [], |row| row.get(0))).unwrap_or(false)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn a_store_survives_new_keys_and_certificates() {
    let mut installation = start_with_store(2, &[]);
    let (store, mut contents) = (open_store(&installation, "data").await, Contents::default());
    contents.change(&store).await;
    let data = installation.data().display().to_string();
    let ca = format!("{data}/ca");

    // As on Kubernetes after an outage, every node starts with a key that its groups have never seen.
    for node in NODES {
        installation.process(node).kill();
        let identity = format!("{data}/{node}/identity");
        std::fs::remove_dir_all(&identity).unwrap();
        installation.run(["cert", "issue", "--ca-dir", &ca, "--chunkserver", "alpha", &identity]).ok();
    }
    installation.start_missing();
    contents.change(&store).await;

    // A step is refused until every group has committed the keys, and one shard may still be electing its leader.
    for step in ["start", "renew", "finish"] {
        until(step, || installation.try_run(["cert", "rotate", step, "--ca-dir", &ca, &data]));
    }
    let (store, direct) = (open_store(&installation, "data").await, DirectClient::connect(&installation, "data").await);
    contents.change(&store).await;
    // After a restart, no connection from before the rotation remains.
    NODES.iter().for_each(|node| installation.process(node).kill());
    installation.start_missing();
    contents.change(&store).await;
    contents.check_through(&direct, &NODES).await;
    contents.wait_for_replicas(&direct, &NODES).await;
}
