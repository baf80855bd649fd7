//! Lost stores are reported and restored in place, and a rollback neither hides nor empties a store (P14).

use dbfs_tests::{Installation, until};
use proto::kv::shard_of;
use serde_json::json;

use super::setup::{create_key, create_store, info, replica_directories, rows, start, wait_for, wait_until_healthy};

/// One key of each shard of a store with two shards.
const KEYS: [&str; 2] = ["bar", "foo"];

fn put_all(installation: &Installation, store: &str, value: &str) {
    for key in KEYS {
        installation.run(["kv", "put", store, key, value]).ok();
    }
}

fn get_all(installation: &Installation, store: &str) -> [String; 2] {
    KEYS.map(|key| until("a value", || installation.try_run(["kv", "get", store, key])).out.trim().to_owned())
}

/// Deletes the replicas of `shards` on `nodes` while the only store is stopped, and waits until it is reported as lost.
fn lose(installation: &mut Installation, nodes: &[&str], shards: &[usize]) {
    installation.kill_all();
    for node in nodes {
        // The directory of a replaced replica remains for the undo window.
        for directory in replica_directories(installation, node) {
            let name = directory.file_name().unwrap().to_str().unwrap();
            if shards.iter().any(|shard| name.contains(&format!("-{shard}-"))) {
                std::fs::remove_dir_all(&directory).unwrap();
            }
        }
    }
    installation.start_missing();
    let expected = [0, 1].map(|shard| shards.contains(&shard));
    wait_for(installation, "data", "the loss", |info| {
        info["state"] == "lost" && rows(&info["shards"]).iter().map(|shard| shard["lost"] == true).eq(expected)
    });
}

#[test]
fn lost_shards_are_reported_and_restored_in_place() {
    assert_eq!(KEYS.map(|key| shard_of(key.as_bytes(), 2)), [0, 1]);
    let mut installation = start(3, &[]);
    create_store(&installation, "data", 2, 3);
    let (key_id, _) = create_key(&installation, "data");
    put_all(&installation, "data", "old");
    let backups = &installation.scratch().join("backups").display().to_string();
    installation.run(["backup", "create", backups]).ok();
    put_all(&installation, "data", "new");

    lose(&mut installation, &["alpha-1", "alpha-2"], &[0]);
    let status = installation.run(["status", "--check"]);
    assert!(status.code == 5 && status.out.contains("store data has lost its data in 1 of 2 shards"), "{status:?}");
    let refused = installation.run(["kv", "put", "data", KEYS[0], "refused"]);
    assert!(refused.code == 8 && refused.err.contains("E_KV_LOST"), "{refused:?}");
    installation.run(["kv", "scan", "data", "--stale"]).ok();
    let restore = ["backup", "restore", backups, "--kv", "data"];
    let unconfirmed = installation.run(restore);
    assert!(unconfirmed.code != 0 && unconfirmed.err.contains("--stale"), "{unconfirmed:?}");
    installation.run([&restore[..], &["--yes"]].concat()).ok();
    assert_eq!(get_all(&installation, "data"), ["old", "new"]);
    wait_until_healthy(&installation, "data");

    lose(&mut installation, &["alpha-1", "alpha-2", "alpha-3"], &[0, 1]);
    installation.run(restore).ok();
    assert_eq!(get_all(&installation, "data"), ["old", "old"]);
    assert!(installation.run(["key", "list"]).ok().out.contains(&key_id));
}

#[test]
fn rollback_keeps_newer_stores_and_reports_dropped_ones_as_lost() {
    let mut installation = start(3, &[]);
    let backups = &installation.scratch().join("backups").display().to_string();
    let data = &installation.data().display().to_string();
    let roll_back = |installation: &mut Installation, groups: &[&str]| {
        installation.kill_all();
        installation.run([&["backup", "restore", backups, "--force", "--yes", "--data", data], groups].concat()).ok();
        installation.start_missing();
    };
    create_store(&installation, "dropped", 1, 1);
    installation.run(["backup", "create", backups]).ok();
    installation.run(["kv", "drop", "--yes", "dropped"]).ok();
    create_store(&installation, "newer", 2, 3);
    put_all(&installation, "newer", "kept");

    roll_back(&mut installation, &["--group", "supernodes"]);
    wait_for(&installation, "dropped", "the loss", |info| info["state"] == "lost");
    installation.run(["kv", "reset", "--yes", "dropped"]).ok();
    installation.run(["kv", "put", "dropped", "key", "value"]).ok();

    roll_back(&mut installation, &[]);
    until("the unregistered store", || {
        installation
            .try_run(["backup", "report", "--json"])
            .filter(|it| it.json()["unregistered_stores"] == json!(["newer"]))
    });
    assert!(installation.run(["backup", "confirm", "--yes"]).ok().err.contains("dbfs kv adopt newer"));
    assert!(info(&installation, "newer").is_none());
    installation.run(["kv", "adopt", "newer"]).ok();
    assert_eq!(get_all(&installation, "newer"), ["kept", "kept"]);

    roll_back(&mut installation, &["--group", "alpha"]);
    wait_until_healthy(&installation, "newer");
    assert_eq!(get_all(&installation, "newer"), ["kept", "kept"]);
}
