//! A dropped store can be restored, and no timer deletes it during a recovery (P6).

use dbfs_tests::{Installation, eventually, until};

use super::setup::{create_store, open_store, replica_directories, roll_back, start};

#[track_caller]
fn run(installation: &Installation, line: &str) -> String {
    installation.run(line.split(' ')).ok().out.trim().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropped_store_is_closed_and_kept_until_its_window_ends_outside_a_recovery() {
    let mut installation = start(3, &[("DBFS__CHUNKSERVER__TIMINGS__MARK_UNDO_WINDOW", "1s")]);
    let backups = &installation.scratch().join("backups").display().to_string();
    create_store(&installation, "data", 1, 3);
    let store = open_store(&installation, "data").await;
    store.put("key", "old").await.unwrap();
    run(&installation, "kv drop data --yes");
    let refusal = eventually("the open handle to fail", async || store.get("key").await.err()).await;
    assert!(common::error::chain(&refusal).contains("was dropped"), "{refusal:?}");
    assert_eq!(run(&installation, "kv list"), "");
    assert!(run(&installation, "status").contains("1 dropped store"));
    create_store(&installation, "data", 1, 3);
    assert_eq!(run(&installation, "kv scan data"), "");
    installation.run(["backup", "create", backups]).ok();

    assert_eq!(installation.run(["kv", "restore", "data"]).code, 6);
    run(&installation, "kv restore data --as first");
    assert_eq!(run(&installation, "kv get first key"), "old");
    run(&installation, "kv put first key new");

    // By the backup, the first store is dropped and overdue.
    roll_back(&mut installation, backups, &[]);
    installation.restart(
        "supernode-1",
        &[("DBFS__SUPERNODE__TIMINGS__TRASH_KEEP", "1s"), ("DBFS__SUPERNODE__TIMINGS__TIDY_PERIOD", "1s")],
    );
    until("the purge", || installation.try_run(["kv", "drop", "data", "--permanent", "--yes"]));
    let report = until("the report", || installation.try_run(["backup", "report"]));
    assert!(report.err.contains("dbfs kv restore data"), "{report:?}");
    run(&installation, "kv restore data");
    assert_eq!(until("the value", || installation.try_run(["kv", "get", "data", "key"])).out.trim(), "new");
    run(&installation, "kv drop data --yes");
    until("both timers to be overdue", || {
        installation.run(["kv", "list", "--dropped", "--json"]).ok().json()["dropped_ago_millis"].as_u64() > Some(3000)
    });
    assert_eq!(replica_directories(&installation, "alpha-1").len(), 2);

    until("the confirmation", || installation.try_run(["backup", "confirm", "--yes"]));
    until("the files to be deleted", || replica_directories(&installation, "alpha-1").is_empty());
    assert_eq!(run(&installation, "kv list --dropped"), "");
}
