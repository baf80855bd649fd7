//! Starts installations, and creates and inspects their stores through the CLI.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use client::kv::Store;
use client::{Client, Limits, Settings};
use dbfs_tests::{Installation, Shape, transient, until};
use serde_json::Value;

/// Starts one supernode and the cluster `alpha` with `nodes` nodes.
pub(crate) fn start(nodes: u32, environment: &[(&str, &str)]) -> Installation {
    Installation::with_one_supernode(Shape { supernodes: 1, clusters: 1, nodes }, environment)
}

/// Like [`start`] with three nodes, which each have a replica of the `shards` shards of the store `data`.
pub(crate) fn start_with_store(shards: u32, environment: &[(&str, &str)]) -> Installation {
    let installation = start(3, environment);
    create_store(&installation, "data", shards, 3);
    installation
}

/// Creates a store, waits until it is healthy, and returns its [`info`].
pub(crate) fn create_store(installation: &Installation, name: &str, shards: u32, replicas: u32) -> Value {
    let (shards, replicas) = (shards.to_string(), replicas.to_string());
    installation.run(["kv", "create", name, "--shards", &shards, "--replicas", &replicas]).ok();
    wait_until_healthy(installation, name)
}

/// Returns the administrator's client and token. The client retries for a minute, so its calls succeed under any fault
/// that the store should tolerate.
pub(crate) async fn log_in(installation: &Installation) -> (Client, String) {
    let read = |name: &str| std::fs::read_to_string(installation.data().join(name)).unwrap();
    let (minute, call_timeout) = (Duration::from_secs(60), Duration::from_secs(4));
    let limits = Limits { call_timeout, give_up_after: minute, patient_give_up_after: minute, ..Limits::default() };
    let settings = Settings::new(vec![installation.processes[0].control.clone()], read("ca/ca.pem"));
    let client = Client::connect(Settings { limits, ..settings }).await.unwrap();
    let token = client.login("admin", read("admin.password").trim()).await.unwrap().token;
    (client, token)
}

/// Opens `store` with the client of [`log_in`].
pub(crate) async fn open_store(installation: &Installation, store: &str) -> Store {
    log_in(installation).await.0.open_store(store).await.unwrap()
}

/// The directory in which `node` keeps its replicas.
pub(crate) fn kv_directory(installation: &Installation, node: &str) -> PathBuf {
    installation.data().join(node).join("data/kv")
}

/// The directories of the replicas on `node`, in order of store and shard.
pub(crate) fn replica_directories(installation: &Installation, node: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(kv_directory(installation, node)).into_iter().flatten().flatten();
    let mut directories: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    directories.sort();
    directories
}

/// Stops all servers, restores groups from `backups`, and starts the servers again. `options` select the groups.
pub(crate) fn roll_back(installation: &mut Installation, backups: &str, options: &[&str]) {
    let data = &installation.data().display().to_string();
    installation.kill_all();
    installation.run([&["backup", "restore", backups, "--force", "--yes", "--data", data], options].concat()).ok();
    installation.start_missing();
}

/// Creates an access key that is limited to `store`, and returns its id and its secret.
pub(crate) fn create_key(installation: &Installation, store: &str) -> (String, String) {
    let key = installation.run(["key", "create", "--json", "--kv", store]).ok().json();
    let field = |name: &str| key[name].as_str().unwrap().to_owned();
    (field("access_key_id"), field("secret_access_key"))
}

/// `dbfs kv info --json`, or `None` if the command fails.
pub(crate) fn info(installation: &Installation, store: &str) -> Option<Value> {
    Some(installation.try_run(["kv", "info", "--json", store])?.json())
}

/// Waits until the [`info`] of `store` satisfies `condition`, and returns it.
#[track_caller]
pub(crate) fn wait_for(
    installation: &Installation,
    store: &str,
    what: &str,
    condition: impl Fn(&Value) -> bool,
) -> Value {
    until(what, || {
        let info = info(installation, store)?;
        transient(if condition(&info) { Ok(info) } else { Err(info.to_string()) })
    })
}

#[track_caller]
pub(crate) fn wait_until_healthy(installation: &Installation, store: &str) -> Value {
    wait_for(installation, store, "the store to be healthy", |info| info["state"] == "healthy")
}

/// Waits until the store is healthy and its leaders are spread evenly over its `nodes` nodes: the numbers of shards
/// that the nodes lead differ by at most 1.
#[track_caller]
pub(crate) fn wait_until_balanced(installation: &Installation, store: &str, nodes: usize) -> Value {
    wait_for(installation, store, "the leaders to be balanced", |info| {
        let mut led = BTreeMap::new();
        for shard in rows(&info["shards"]) {
            *led.entry(shard["leader"].as_str()).or_insert(0) += 1;
        }
        let least = if led.len() < nodes { 0 } else { *led.values().min().unwrap() };
        info["state"] == "healthy" && led.values().all(|count| *count <= least + 1)
    })
}

/// Waits until `nodes` nodes serve the Redis protocol, and returns their addresses.
pub(crate) fn resp_addresses(installation: &Installation, store: &str, nodes: usize) -> Vec<String> {
    let info = wait_for(installation, store, "the RESP addresses", |info| rows(&info["resp"]).len() == nodes);
    rows(&info["resp"]).iter().map(|address| address.as_str().unwrap().to_owned()).collect()
}

/// The number of write requests that the shards have executed so far. Each is one entry of a Raft log.
pub(crate) fn committed_writes(installation: &Installation) -> f64 {
    let of_process = |name| installation.metric_with(name, "dbfs_kv_request_seconds_count", "\"write\"");
    installation.processes.iter().map(|process| of_process(&process.name)).sum()
}

/// Waits until a shard has a leader, and returns the name of its node.
pub(crate) fn leader_of(installation: &Installation, store: &str, shard: usize) -> String {
    until("a leader of the shard", || info(installation, store)?["shards"][shard]["leader"].as_str().map(str::to_owned))
}

/// The elements of a JSON array; none for any other value.
pub(crate) fn rows(array: &Value) -> &[Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}

/// Whether `valkey-cli` and redis-py are installed.
pub(crate) fn has_redis_clients() -> bool {
    let mut probe = std::process::Command::new("sh");
    probe.args(["-c", "valkey-cli --version && python3 -c 'import redis'"]).output().unwrap().status.success()
}
