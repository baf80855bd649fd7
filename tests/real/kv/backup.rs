//! Backups of stores, their restore, and the other tools that read a node's files.

use std::path::Path;
use std::time::Duration;

use client::kv::{Batch, Store};
use dbfs_tests::{Installation, Ran};
use futures::TryStreamExt;
use futures::future::try_join_all;
use serde_json::json;

use super::setup::{create_store, leader_of, start};
use crate::clients::connect;

const HOUR: Duration = Duration::from_secs(3600);

/// The key and the value of each entry, and whether it expires.
async fn contents(store: &Store) -> Vec<(Vec<u8>, Vec<u8>, bool)> {
    let entries = store.scan("").map_ok(|entry| (entry.key.to_vec(), entry.value.to_vec(), entry.ttl.is_some()));
    entries.try_collect().await.unwrap()
}

fn restore(installation: &Installation, directory: &str, flags: &[&str]) -> Ran {
    installation.run([&["backup", "restore", directory, "--json", "--kv", "source"], flags].concat())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_store_is_restored_from_its_last_backup_into_another_number_of_shards() {
    let mut installation = start(3, &[]);
    create_store(&installation, "source", 2, 1);
    create_store(&installation, "target", 1, 3);
    let client = connect(&installation).await;
    let (source, target) = (client.open_store("source").await.unwrap(), client.open_store("target").await.unwrap());
    try_join_all((0..100).map(|number| source.put(format!("key{number}"), format!("value{number}")))).await.unwrap();
    source.put([0, 255], []).await.unwrap();
    source.put_with_ttl("expiring", "soon", HOUR).await.unwrap();
    let expected = contents(&source).await;
    source.put_with_ttl("session", "brief", Duration::from_secs(3)).await.unwrap();

    let directory = &installation.scratch().join("backups").display().to_string();
    let complete = installation.run(["backup", "create", "--json", directory]).ok().json();
    assert_eq!(complete["stores"], json!(["source", "target"]));
    source.put("late", "lost").await.unwrap();
    dbfs_tests::until("the session to expire", || installation.run(["kv", "get", "source", "session"]).code == 3);
    let ttl_before = source.ttl("expiring").await.unwrap().flatten().unwrap();
    assert_eq!(installation.run(["backup", "test", "--json", directory]).ok().json()["stores"][0]["keys"], 102);

    // Take down the only replica of one shard. The next backup omits that shard's store, but contains everything else.
    let holder = leader_of(&installation, "source", 1);
    installation.process(&holder).kill();
    leader_of(&installation, "target", 0);
    installation.run(["backup", "create", directory]).fails(9, "store source is not backed up");
    let listed = installation.run(["backup", "list", "--json", directory]).ok().json();
    let latest = &listed["backups"][1];
    assert_eq!((&latest["stores"], &latest["missing_stores"]), (&json!(["target"]), &json!(["source"])));

    let shard = Path::new(complete["path"].as_str().unwrap()).join("kv.source.1.db");
    let intact = std::fs::read(&shard).unwrap();
    std::fs::write(&shard, &intact[..intact.len() - 1]).unwrap();
    assert_eq!(installation.run(["backup", "list", directory]).code, 8);
    assert_eq!(restore(&installation, directory, &["--into", "target"]).code, 8);
    std::fs::write(&shard, intact).unwrap();
    assert_eq!(restore(&installation, directory, &["--into", "absent"]).code, 3);
    assert_eq!(restore(&installation, directory, &["--into", "target", "-n"]).ok().json()["keys"], 102);
    assert_eq!(target.count().await.unwrap(), 0);

    let restored = restore(&installation, directory, &["--into", "target"]).ok().json();
    assert_eq!((&restored["path"], &restored["keys"]), (&complete["path"], &json!(102)));
    assert_eq!(contents(&target).await, expected);
    let ttl = target.ttl("expiring").await.unwrap().flatten().unwrap();
    assert!(HOUR / 2 < ttl && ttl <= ttl_before, "{ttl:?}");

    // Simulate an interrupted restore, after which the target has only some of the keys.
    target.delete("key7").await.unwrap();
    assert_eq!(restore(&installation, directory, &["--into", "target"]).code, 6);
    restore(&installation, directory, &["--into", "target", "--force", "--yes"]).ok();
    assert_eq!(contents(&target).await, expected);

    // With one shard, a batch needs no hash tag.
    assert!(target.batch(Batch::new().put("a", "1").put("b", "2")).await.unwrap().applied);

    check_offline_tools(&mut installation, directory);
}

/// `dbfs salvage` reports that it skips the stores. Restoring the metadata does not change the stores' files.
fn check_offline_tools(installation: &mut Installation, directory: &str) {
    installation.kill_all();
    let (data, rescued) = (installation.data(), installation.scratch().join("rescued"));
    let salvaged = installation.run(["salvage", data.to_str().unwrap(), "--to", rescued.to_str().unwrap()]);
    assert!(salvaged.code == 9 && salvaged.out.contains("not salvaged: key-value store source"), "{salvaged:?}");
    assert!(rescued.join("admin").exists() && !rescued.join("source").exists());

    installation.run(["backup", "restore", directory, "--force", "--yes", "--data", data.to_str().unwrap()]).ok();
    installation.start_missing();
    let late = dbfs_tests::until("the store", || installation.try_run(["kv", "get", "source", "late"]));
    assert_eq!(late.out.trim(), "lost");
}
