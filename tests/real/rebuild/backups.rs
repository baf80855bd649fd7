//! `dbfs backup`, and scheduled backups.

use std::os::unix::fs::PermissionsExt;

use dbfs_tests::{Ran, Shape};
use serde_json::json;

use super::*;
use crate::snapshots::leave_to_snapshots;

fn directory(installation: &Installation) -> String {
    installation.data().join("backups").display().to_string()
}

pub(crate) fn create(installation: &Installation) -> PathBuf {
    let created = installation.run(["backup", "create", "--json", &directory(installation)]).ok().json();
    created["path"].as_str().unwrap().into()
}

pub(super) fn restore(installation: &Installation, flags: &[&str]) -> Ran {
    let (directory, data) = (directory(installation), installation.data());
    installation.run([&["backup", "restore", &directory, "--data", data.to_str().unwrap()], flags].concat())
}

/// Destroys the metadata of the servers whose names begin with `prefix`.
pub(super) fn destroy(installation: &mut Installation, prefix: &str) {
    installation.kill(prefix);
    for name in installation.names(prefix) {
        std::fs::remove_dir_all(metadata_dir(installation, &name)).unwrap();
    }
}

pub(crate) fn destroy_and_restore(installation: &mut Installation, prefix: &str) {
    destroy(installation, prefix);
    restore(installation, &["--yes"]).ok();
    installation.start_missing();
    until("the restored group to report", || installation.status()?["backup"]["unconfirmed"].get(0).cloned());
}

#[test]
fn restoring_one_backup_twice_reuses_no_ids_and_reclaims_nothing_until_confirmed() {
    let mut installation = Installation::start_with(Shape::ONE_CLUSTER, &settings());
    put(&installation, "inline", 100);
    put(&installation, "kept", CHUNKED);
    create(&installation);
    let first = put(&installation, "first", CHUNKED);

    destroy_and_restore(&mut installation, "supernode");
    let second = put(&installation, "second", CHUNKED);
    let recoverable = json!([{ "path": "/admin/first", "version": first, "size": CHUNKED }]);
    let expected = json!({ "affected": [], "unreferenced_versions": 1, "unreferenced_bytes": CHUNKED, "recoverable": recoverable });
    assert_eq!(report(&installation), expected);
    purge(&installation, "kept");
    // If reclamation were not paused, the replicas would be deleted within 15 inventories, which take 5 s.
    let inventories = || -> f64 {
        let count = |name: &String| installation.metric_with(name, "dbfs_loop_steps_total", "inventory");
        installation.names("alpha").iter().map(count).sum()
    };
    let before = inventories();
    until("several inventories", || inventories() > before + 15.0);
    // A retried write can leave a surplus replica, which also stays.
    assert!(replicas(&installation) >= 6.0);

    destroy_and_restore(&mut installation, "");
    wait_until_recovered(&installation);
    assert!(first < second && second < put(&installation, "third", CHUNKED));
    assert_eq!(report(&installation)["affected"], json!([]));
    assert!(replicas(&installation) >= 8.0);
    confirm(&installation);
    // Only the disks know these two files, so their paths are mere hints.
    for name in ["first", "second"] {
        assert_intact_at(&installation, &format!("/admin/lost+found/admin/{name}"), name);
        purge(&installation, &format!("lost+found/admin/{name}"));
    }
    wait_for_replicas(&installation, 4);
    ["inline", "kept", "third"].iter().for_each(|name| assert_intact(&installation, name));
}

#[test]
fn confirmation_recovers_the_files_that_were_written_after_the_backup() {
    const LARGE: u64 = (2 << 20) + 5;
    let mut installation = Installation::start(Shape { clusters: 2, ..Shape::SMALLEST });
    let edit = |installation: &Installation, name, byte: u8| update(installation, name, name, |it| it[1 << 20] ^= byte);
    put(&installation, "replaced", CHUNKED);
    put(&installation, "updated", LARGE);
    create(&installation);
    put(&installation, "replaced", CHUNKED + 1);
    put(&installation, "large", LARGE);
    edit(&installation, "updated", 1);
    edit(&installation, "large", 2);
    let names = ["large", "replaced", "updated"];

    // The clusters lose the manifests.
    destroy(&mut installation, "beta");
    destroy_and_restore(&mut installation, "alpha");
    let found = report(&installation);
    assert_eq!(found["affected"], json!(names.map(|name| format!("/admin/{name}"))));
    // The first version of `large` is in the trash.
    assert_eq!((found["recoverable"].as_array().unwrap().len(), &found["unrecoverable"]), (4, &Value::Null), "{found}");
    confirm(&installation);
    names.iter().for_each(|name| assert_intact(&installation, name));
    assert_eq!(report(&installation)["affected"], json!([]));

    // The supernodes lose the names.
    installation.run(["bucket", "create", "frozen", "--clusters", "2"]).ok();
    installation.run(["upload", installation.scratch().join("updated").to_str().unwrap(), "/frozen/held"]).ok();
    installation.run(["snapshot", "create", "frozen", "old"]).ok();
    leave_to_snapshots(&installation, "/frozen/held", LARGE);
    installation.run(["bucket", "set", "admin", "--clusters", "2"]).ok();
    installation.run(["replication", "status", "--wait"]).ok();
    create(&installation);
    installation.run(["bucket", "create", "later"]).ok();
    put(&installation, "replaced", CHUNKED + 2);
    edit(&installation, "large", 4);
    let source = installation.scratch().join("large");
    installation.run(["upload", source.to_str().unwrap(), "/later/file"]).ok();
    installation.run(["replication", "status", "--wait"]).ok();
    put(&installation, "last", 20_000);
    installation.run(["replication", "status", "--wait"]).ok();
    destroy_and_restore(&mut installation, "supernode");
    report(&installation);
    let preview = installation.run(["backup", "confirm", "-n"]).ok();
    assert!(preview.err.contains("recovers 4 files") && preview.err.contains("/later/file"), "{preview:?}");
    assert_eq!(installation.run(["stat", "/admin/last"]).code, 3);
    confirm(&installation);
    assert_intact_at(&installation, "/admin/lost+found/later/file", "large");
    installation.run(["replication", "status", "--wait"]).ok();
    installation.kill("alpha");
    ["large", "last", "replaced", "updated"].iter().for_each(|name| assert_intact(&installation, name));
    assert_intact_at(&installation, "/frozen@old/held", "updated");
}

#[test]
#[ignore = "soak"]
fn a_restored_cluster_finds_chunks_that_have_moved_since_the_backup() {
    let mut installation = Installation::with_one_supernode(Shape { nodes: 5, ..Shape::SMALLEST }, &settings());
    put(&installation, "moved", CHUNKED);
    let mut holders = installation.names("alpha");
    holders.retain(|name| installation.metric(name, "dbfs_disk_chunks") > 0.0);
    assert_eq!(holders.len(), 2);
    put(&installation, "purged", CHUNKED);
    create(&installation);
    purge(&installation, "purged");
    for name in &holders {
        installation.run(["node", "drain", name]).ok();
    }
    until("the drains", || holders.iter().all(|name| installation.metric(name, "dbfs_disk_chunks") == 0.0));

    destroy_and_restore(&mut installation, "alpha");
    assert_intact(&installation, "moved");
    confirm(&installation);
    installation.wait_until_healthy();
    // The restored cluster has lost its record of an earlier release, and must not wait for that release again.
    purge(&installation, "moved");
    wait_for_replicas(&installation, 0);
}

#[test]
#[ignore = "soak"]
fn a_restored_cluster_gets_replicated_files_again() {
    let mut installation = Installation::start_with(Shape { clusters: 2, ..Shape::SMALLEST }, &settings());
    installation.run(["bucket", "set", "admin", "--clusters", "2", "--cluster-ack", "sync"]).ok();
    put(&installation, "early", CHUNKED);
    create(&installation);
    put(&installation, "late", CHUNKED);
    destroy_and_restore(&mut installation, "alpha");
    assert_eq!(report(&installation)["affected"], json!([]));
    confirm_with(&installation, &["--discard"]);
    installation.run(["replication", "status", "--wait"]).ok();
    installation.kill("beta");
    assert_intact(&installation, "early");
    assert_intact(&installation, "late");
}

#[test]
fn interrupted_and_damaged_backups_are_never_restored() {
    let mut installation = Installation::start(Shape::SMALLEST);
    let directory = directory(&installation);
    let mut interrupted = installation.command();
    interrupted.args(["backup", "create", &directory]).env("DBFS_FAIL_POINTS", "backup.copied").output().unwrap();
    assert_eq!(restore(&installation, &["--yes"]).code, 3);
    let backup = create(&installation);
    assert_eq!(restore(&installation, &["--yes"]).code, 6);
    assert_eq!(restore(&installation, &["--yes", "--force"]).code, 6);

    destroy(&mut installation, "");
    assert_eq!(entries(&backup, "").len(), 3);
    for file in entries(&backup, "") {
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o077, 0);
        let intact = std::fs::read(&file).unwrap();
        let mut flipped = intact.clone();
        flipped[intact.len() - 10] ^= 1;
        for damaged in [&flipped, &intact[..intact.len() / 2]] {
            std::fs::write(&file, damaged).unwrap();
            assert_eq!(installation.run(["backup", "list", &directory]).code, 8);
            assert_eq!(restore(&installation, &["--yes"]).code, 8);
        }
        std::fs::write(&file, intact).unwrap();
    }
    assert_eq!(restore(&installation, &[]).code, 2);
    restore(&installation, &["-n"]).ok();
    assert_eq!(restore(&installation, &["--yes", "--json"]).ok().json()["groups"].as_array().unwrap().len(), 2);
    assert_eq!(restore(&installation, &["--yes"]).code, 6);
}

#[test]
fn the_schedule_keeps_the_latest_backups_and_reports_failures() {
    let schedule = [("DBFS__SUPERNODE__BACKUP__INTERVAL", "1s"), ("DBFS__SUPERNODE__BACKUP__KEEP", "2")];
    let mut installation = Installation::start_with(Shape::SMALLEST, &[RECLAIM_SOON, &schedule].concat());
    let manual = create(&installation);
    let stored = || entries(manual.parent().unwrap(), "backup-");
    let later = until("a scheduled backup", || stored().into_iter().find(|path| *path > manual));
    until("its deletion", || !later.exists());
    assert!(manual.exists());
    installation.kill("alpha");
    until("a failure", || installation.metric("supernode-1", "dbfs_backup_failures_total") > 0.0);
    until("the alert", || installation.metric("supernode-1", "dbfs_backup_overdue") == 1.0);
    assert!(installation.run(["status"]).out.contains("overdue"));
    assert_eq!(stored().len(), 3);
    assert_eq!(
        installation.run(["backup", "list"]).ok().out,
        installation.run(["backup", "list", &directory(&installation)]).ok().out
    );
}

#[test]
#[ignore = "soak"]
fn restored_supernodes_find_a_file_that_was_drained_after_the_backup() {
    let mut installation = Installation::start_with(Shape { clusters: 2, ..Shape::SMALLEST }, &settings());
    put(&installation, "moved", CHUNKED);
    create(&installation);
    let entry = installation.run(["stat", "--json", "/admin/moved"]).ok().json();
    let drained = entry["clusters"][0].as_str().unwrap();
    installation.run(["cluster", "drain", drained, "--wait"]).ok();
    until("the original to be dropped", || installation.metric(&format!("{drained}-1"), "dbfs_disk_chunks") == 0.0);
    destroy_and_restore(&mut installation, "supernode");
    assert_eq!(report(&installation), json!({ "affected": [], "unreferenced_versions": 0, "unreferenced_bytes": 0 }));
    confirm(&installation);
    installation.run(["replication", "status", "--wait"]).ok();
    assert_intact(&installation, "moved");
}
