//! A majority that is rolled back without a rebuild, as by the snapshot of a virtual machine.

use std::process::Command;

use dbfs_tests::Shape;
use serde_json::{Value, json};

use super::*;
use crate::kv::setup::{create_store, replica_directories, rows, wait_until_healthy};

/// Copies `directory` of member 2 of `group`, and runs `change` without member 3. Then only member 3 and the copy run.
fn roll_back(installation: &mut Installation, group: &str, directory: &Path, change: impl FnOnce(&mut Installation)) {
    let [second, third] = [2, 3].map(|number| format!("{group}-{number}"));
    let copy = installation.scratch().join("copy");
    installation.kill(&second);
    assert!(Command::new("cp").arg("-a").arg(directory).arg(&copy).status().unwrap().success());
    installation.restart(&second, &[]);
    installation.kill(&third);
    change(installation);
    installation.kill(group);
    std::fs::remove_dir_all(directory).unwrap();
    common::disk::rename_durably(&copy, directory).unwrap();
    installation.restart(&second, &[]);
    installation.restart(&third, &[]);
}

/// Waits until member `name` has stored more entries, so that its tables have all earlier ones.
fn wait_for_entries(installation: &Installation, name: &str) {
    for _ in 0..2 {
        let before = installation.metric(name, "dbfs_raft_log_bytes_total");
        until("another entry", || installation.metric(name, "dbfs_raft_log_bytes_total") > before);
    }
}

fn wait_for_divergence(installation: &Installation, group: &str, member: Option<&str>) {
    let is_meant = |it: &Value| it["group"] == group && it["member"] == json!(member);
    installation.wait_for_status("the divergence", |status| rows(&status["divergences"]).iter().any(is_meant));
}

/// Starts the member with the lost history, which must exit.
fn expect_stop(installation: &mut Installation, group: &str, name: &str) {
    installation.restart(name, &[]);
    until("the member to stop", || installation.process(name).has_exited());
    wait_for_divergence(installation, group, Some(name));
}

#[test]
fn rolled_back_supernodes_are_reported_and_lose_no_file() {
    let mut installation = Installation::start_with(Shape::ONE_CLUSTER, &settings());
    put(&installation, "purged", CHUNKED);
    // A new group begins to record its history just after it has raised its feature level.
    wait_for_entries(&installation, "supernode-1");
    let directory = metadata_dir(&installation, "supernode-2");
    let mut lost_version = 0;
    roll_back(&mut installation, "supernode", &directory, |installation| {
        put(installation, "inline", 100);
        lost_version = put(installation, "late", CHUNKED);
        wait_for_entries(installation, "supernode-1");
        // The cluster must remember what it saw.
        installation.kill("alpha");
    });
    installation.names("alpha").iter().for_each(|name| installation.restart(name, &[]));
    wait_for_divergence(&installation, "supernodes", None);
    assert!(put(&installation, "new", CHUNKED) > lost_version);
    assert_eq!(installation.run(["stat", "/admin/late"]).code, 3);
    purge(&installation, "purged");

    expect_stop(&mut installation, "supernodes", "supernode-1");
    for command in [&["status"][..], &["doctor"], &["backup", "confirm", "-n"]] {
        until("the member to be named", || {
            let ran = installation.run(command);
            (ran.out + &ran.err).contains("supernode-1 has diverged")
        });
    }
    until("the metric", || installation.metric(&installation.leader_of("names"), "dbfs_metadata_divergences") == 2.0);
    installation.wait_for_status("both holds", |it| it["backup"]["unconfirmed"] == json!(["supernodes", "alpha"]));
    assert_eq!(report(&installation)["recoverable"][0]["path"], "/admin/late");

    let kept = metadata_dir(&installation, "supernode-1");
    let rescued = installation.scratch().join("rescued");
    let salvaged = installation.run([Path::new("salvage"), &kept, Path::new("--to"), &rescued]);
    assert!(rescued.join("admin/inline").exists(), "{}", salvaged.err);
    assert_eq!(digest_of(&rescued.join("admin/inline")), digest_of(&installation.scratch().join("inline")));

    installation.restart("supernode-1", &[]);
    until("the member to wait", || installation.log_of("supernode-1").contains("waits for `dbfs backup confirm`"));
    assert!(replicas(&installation) >= 6.0);
    confirm(&installation);
    installation.wait_until_healthy();
    assert_eq!(entries(&kept, "superseded-").len(), 1);
    wait_for_replicas(&installation, 4);
    assert_intact(&installation, "late");
    assert_intact(&installation, "new");
}

#[test]
#[ignore = "soak"]
fn rolled_back_cluster_keeps_the_chunks_of_lost_seals() {
    // The undo window protects the chunks until the new leader has reached the supernodes.
    let mut settings = settings();
    settings.retain(|(key, _)| !key.ends_with("MARK_UNDO_WINDOW"));
    let mut installation = Installation::with_one_supernode(Shape::ONE_CLUSTER, &settings);
    put(&installation, "kept", CHUNKED);
    let directory = metadata_dir(&installation, "alpha-2");
    roll_back(&mut installation, "alpha", &directory, |installation| {
        put(installation, "late", CHUNKED);
        wait_for_entries(installation, "alpha-1");
    });
    wait_for_divergence(&installation, "alpha", None);
    put(&installation, "new", CHUNKED);
    expect_stop(&mut installation, "alpha", "alpha-1");
    installation.restart("alpha-1", &[]);
    until("the file to be found", || report(&installation)["recoverable"][0]["path"] == "/admin/late");
    confirm_with(&installation, &["--force"]);
    until("the disks of the returning node to be examined", || {
        installation.run(["backup", "confirm", "--yes"]);
        installation.status().is_some_and(|status| status["health"] == "healthy")
    });
    ["kept", "late", "new"].iter().for_each(|name| assert_intact(&installation, name));
}

#[test]
#[ignore = "soak"]
fn diverged_replica_of_a_store_stops_without_its_node_and_rejoins() {
    let mut installation = Installation::with_one_supernode(Shape::ONE_CLUSTER, &settings());
    create_store(&installation, "db", 1, 3);
    let directory = replica_directories(&installation, "alpha-2").remove(0);
    roll_back(&mut installation, "alpha", &directory, |installation| {
        until("a write", || installation.try_run(["kv", "put", "db", "lost", "1"]));
        wait_for_entries(installation, "alpha-1");
    });
    until("a write", || installation.try_run(["kv", "put", "db", "kept", "1"]));
    installation.restart("alpha-1", &[]);
    wait_for_divergence(&installation, "kv.db.0", Some("alpha-1"));
    confirm(&installation);
    wait_until_healthy(&installation, "db");
    installation.wait_until_healthy();
    assert_eq!(entries(&replica_directories(&installation, "alpha-1")[0], "superseded-").len(), 1);
    assert_eq!(installation.run(["kv", "get", "db", "lost"]).code, 3);
}
