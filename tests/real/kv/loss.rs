//! Lost stores are reported, rebuilt and restored in place, and a rollback neither hides nor empties a store (P14).

use dbfs_tests::{Installation, until};
use proto::kv::shard_of;
use serde_json::json;

use super::setup::{
    create_key, create_store, info, replica_directories, roll_back, rows, start, start_with_store, wait_for,
    wait_until_healthy,
};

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

/// Deletes the replicas of `shards` on `nodes` while all servers are stopped, and waits until `data` is lost.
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
    let mut installation = start_with_store(2, &[]);
    let (key_id, _) = create_key(&installation, "data");
    put_all(&installation, "data", "old");
    let backups = &installation.scratch().join("backups").display().to_string();
    installation.run(["backup", "create", backups]).ok();
    put_all(&installation, "data", "new");

    lose(&mut installation, &["alpha-1", "alpha-2"], &[0]);
    let status = installation.run(["status", "--check"]);
    assert!(status.code == 5 && status.out.contains("store data has lost its data in 1 of 2 shards"), "{status:?}");
    installation.run(["kv", "put", "data", KEYS[0], "refused"]).fails(8, "E_KV_LOST");
    installation.run(["kv", "scan", "data", "--stale"]).ok();
    let restore = ["backup", "restore", backups, "--kv", "data"];
    installation.run(restore).refuses("dbfs kv rebuild data");
    installation.run([&restore[..], &["--yes"]].concat()).ok();
    assert_eq!(get_all(&installation, "data"), ["old", "new"]);
    wait_until_healthy(&installation, "data");

    // The replaced survivor is a dropped store, which lacks the other shard.
    installation.run(["kv", "restore", "data", "--as", "replaced"]).ok();
    wait_for(&installation, "replaced", "the survivor", |info| info["shards"][0]["survivor"] == "alpha-3");
    installation.run(["kv", "rebuild", "replaced", "--yes"]).fails(8, "no replica of shard 1");
    assert_eq!(installation.run(["kv", "get", "replaced", KEYS[0]]).ok().out.trim(), "new");

    lose(&mut installation, &["alpha-1", "alpha-2", "alpha-3"], &[0, 1]);
    installation.run(restore).ok();
    assert_eq!(get_all(&installation, "data"), ["old", "old"]);
    assert!(installation.run(["key", "list"]).ok().out.contains(&key_id));
}

#[test]
fn rollback_keeps_newer_stores_and_returns_purged_ones_whose_files_remain() {
    let mut installation = start(3, &[]);
    let backups = &installation.scratch().join("backups").display().to_string();
    create_store(&installation, "dropped", 1, 1);
    put_all(&installation, "dropped", "kept");
    installation.run(["backup", "create", backups]).ok();
    installation.run(["kv", "drop", "--permanent", "--yes", "dropped"]).ok();
    create_store(&installation, "newer", 2, 3);
    put_all(&installation, "newer", "kept");
    let with_purge = &installation.scratch().join("with-purge").display().to_string();
    installation.run(["backup", "create", with_purge]).ok();

    roll_back(&mut installation, backups, &["--group", "supernodes"]);
    assert_eq!(get_all(&installation, "dropped"), ["kept", "kept"]);

    roll_back(&mut installation, backups, &[]);
    until("the unregistered store", || {
        installation
            .try_run(["backup", "report", "--json"])
            .filter(|it| it.json()["unregistered_stores"] == json!(["newer"]))
    });
    assert!(installation.run(["backup", "confirm", "--yes"]).ok().err.contains("dbfs kv adopt newer"));
    assert!(info(&installation, "newer").is_none());
    installation.run(["kv", "adopt", "newer"]).ok();
    assert_eq!(get_all(&installation, "newer"), ["kept", "kept"]);

    roll_back(&mut installation, backups, &["--group", "alpha"]);
    wait_until_healthy(&installation, "newer");
    assert_eq!(get_all(&installation, "newer"), ["kept", "kept"]);

    roll_back(&mut installation, with_purge, &[]);
    until("the purged store to be unregistered", || installation.try_run(["kv", "adopt", "dropped"]));
    assert_eq!(get_all(&installation, "dropped"), ["kept", "kept"]);
}

#[test]
fn lost_shard_is_rebuilt_from_its_survivor_and_former_members_do_no_harm() {
    let mut installation = start_with_store(1, &[]);
    // With alpha-1 down, the survivor must receive every write.
    installation.process("alpha-1").kill();
    put_all(&installation, "data", "old");
    installation.kill_all();
    let former = ["alpha-1", "alpha-2"];
    let moves =
        former.map(|node| (replica_directories(&installation, node).remove(0), installation.scratch().join(node)));
    moves.iter().for_each(|(directory, saved)| common::disk::rename_durably(directory, saved).unwrap());
    installation.start_missing();
    wait_for(&installation, "data", "the survivor", |info| info["shards"][0]["survivor"] == "alpha-3");
    assert!(installation.run(["status"]).out.contains("dbfs kv rebuild"));
    assert_eq!(installation.run(["kv", "rebuild", "data"]).code, 2);
    for changed in [true, false] {
        assert_eq!(installation.run(["kv", "rebuild", "data", "--yes", "--json"]).ok().json()["changed"], changed);
    }
    assert_eq!(get_all(&installation, "data"), ["old", "old"]);
    wait_until_healthy(&installation, "data");
    installation.process("alpha-1").kill();
    put_all(&installation, "data", "new");

    // The old files would be a majority, and the only member of the rebuilt group is down.
    installation.kill_all();
    for (directory, saved) in &moves {
        std::fs::remove_dir_all(directory).unwrap();
        common::disk::rename_durably(saved, directory).unwrap();
    }
    ["supernode-1", "alpha-1", "alpha-2"].iter().for_each(|name| installation.restart(name, &[]));
    until("the old files to be set aside", || moves.iter().all(|(directory, _)| !directory.join("log.db").exists()));
    wait_for(&installation, "data", "the outage", |info| info["state"] == "unavailable");
    assert_eq!(installation.run(["kv", "rebuild", "data", "--yes"]).code, 5);
    installation.start_missing();
    wait_for(&installation, "data", "the survivor", |info| info["shards"][0]["survivor"] == "alpha-3");
    installation.run(["kv", "rebuild", "data", "--yes"]).ok();
    assert_eq!(get_all(&installation, "data"), ["new", "new"]);
}
