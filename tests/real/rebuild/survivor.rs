//! `dbfs node recover` on a survivor that lags, while the former majority still has its data.

use dbfs_tests::{Ran, Shape};
use serde_json::{Value, json};

use super::*;

pub(super) fn recover(installation: &Installation, name: &str, flags: &[&str], fail_point: &str) -> Ran {
    let mut command = installation.command();
    command.args(["node", "recover", "--config"]).arg(installation.data().join(name).join("config.yaml"));
    Ran::of(command.args(flags).env("DBFS_FAIL_POINTS", fail_point))
}

/// Waits until all members have all log entries. `pointer` is the JSON pointer to the member list in the status.
pub(super) fn wait_until_replicated(installation: &Installation, pointer: &str) {
    installation.wait_for_status("all members to catch up", |status| {
        let members = status.pointer(pointer).and_then(Value::as_array);
        members.is_some_and(|members| members.iter().all(|member| member["lag_entries"] == 0))
    });
}

/// Runs members 1 and 2 without the recovered member 3. Both must learn of the rebuild from `witness`, and stop. After
/// a restart without the witness, both must wait for member 3, and then rejoin.
pub(super) fn check_fence(installation: &mut Installation, group: &str, witness: &str) {
    let [first, second, survivor] = [1, 2, 3].map(|number| format!("{group}-{number}"));
    installation.process(&survivor).kill();
    installation.restart(&first, &[]);
    installation.restart(&second, &[]);
    for name in [&first, &second] {
        until("a former member to stop", || installation.process(name).has_exited());
    }
    installation.process(witness).kill();
    for name in [&first, &second] {
        let log = installation.process(name).log.clone();
        let waits = || std::fs::read_to_string(&log).unwrap().matches("fetching all of it from the other").count();
        let before = waits();
        installation.restart(name, &[]);
        until("a former member to wait for the survivor", || waits() > before);
    }
    installation.start_missing();
    for name in [&first, &second] {
        until("the old database to be kept", || entries(&metadata_dir(installation, name), "superseded-").pop());
    }
}

#[test]
#[ignore = "soak"]
fn a_lagging_supernode_reuses_no_ids_and_fences_the_former_majority() {
    let mut installation = Installation::start_with(Shape::ONE_CLUSTER, &settings());
    put(&installation, "inline", 100);
    put(&installation, "kept", CHUNKED);
    put(&installation, "purged", CHUNKED);
    wait_until_replicated(&installation, "/names/members");
    assert!(recover(&installation, "supernode-3", &["--yes"], "").err.contains("E_DATA_DIR_IN_USE"));
    installation.kill("supernode-3");
    assert!(recover(&installation, "supernode-3", &["--yes"], "").err.contains("are running at"));
    let lost_version = put(&installation, "late", CHUNKED);
    purge(&installation, "purged");
    wait_for_replicas(&installation, 4);
    installation.kill("supernode");

    let untouched = recover(&installation, "supernode-3", &["-n"], "").ok().out;
    assert_eq!(recover(&installation, "supernode-3", &[], "").code, 2);
    assert_eq!(recover(&installation, "supernode-3", &["--yes"], "rebuild.staged").code, -1);
    assert_eq!(recover(&installation, "supernode-3", &["-n"], "").ok().out, untouched);
    // Once a rebuild is committed, the next command or process start completes it.
    assert_eq!(recover(&installation, "supernode-3", &["--yes"], "rebuild.committed").code, -1);
    assert_ne!(recover(&installation, "supernode-3", &["-n"], "").ok().out, untouched);
    assert_eq!(recover(&installation, "supernode-3", &["--yes"], "rebuild.installing=2").code, -1);
    installation.restart("supernode-3", &[]);

    assert!(put(&installation, "new", CHUNKED) > lost_version);
    let expected = json!({ "affected": ["/admin/purged"], "unreferenced_versions": 1, "unreferenced_bytes": CHUNKED,
        "recoverable": [{ "path": "/admin/late", "version": lost_version, "size": CHUNKED }] });
    assert_eq!(report(&installation), expected);
    // The cluster has recorded a release that the survivor never saw, and must still apply the following release.
    purge(&installation, "new");
    wait_for_replicas(&installation, 4);

    check_fence(&mut installation, "supernode", "alpha-1");
    wait_until_recovered(&installation);
    assert_eq!(installation.run(["stat", "/admin/late"]).code, 3);
    confirm_with(&installation, &["--discard"]);
    wait_for_replicas(&installation, 2);
    assert_intact(&installation, "inline");
    assert_intact(&installation, "kept");
}

#[test]
fn a_lagging_node_replays_its_log_and_keeps_unknown_chunks_until_confirmed() {
    let mut installation = Installation::with_one_supernode(Shape::ONE_CLUSTER, &settings());
    let directory = metadata_dir(&installation, "alpha-3");
    installation.kill("alpha-3");
    let old_tables: Vec<_> =
        entries(&directory, "state").into_iter().map(|path| (std::fs::read(&path).unwrap(), path)).collect();
    installation.start_missing();
    put(&installation, "logged", CHUNKED);
    installation.wait_for_status("a report that includes the upload", |it| it["clusters"][0]["chunks"] == 1);
    wait_for_replicas(&installation, 2);
    let on_survivor = installation.metric("alpha-3", "dbfs_disk_chunks");
    wait_until_replicated(&installation, "/clusters/0/nodes");
    installation.kill("alpha-3");
    // Simulate a power cut: the upload is in the survivor's log, but not in its tables.
    entries(&directory, "state").iter().for_each(|path| std::fs::remove_file(path).unwrap());
    old_tables.iter().for_each(|(content, path)| std::fs::write(path, content).unwrap());
    put(&installation, "late", CHUNKED);
    // An attempt with the stopped node as its delegate leaves a replica on its primary, which the rebuild would keep.
    until("failed attempts to be dropped", || {
        let on_others: f64 = ["alpha-1", "alpha-2"].iter().map(|it| installation.metric(it, "dbfs_disk_chunks")).sum();
        on_survivor + on_others == 4.0
    });
    installation.kill("alpha");

    recover(&installation, "alpha-3", &["--yes"], "").ok();
    installation.restart("alpha-3", &[]);
    installation.wait_for_status("the survivor to report", |it| it["backup"]["unconfirmed"] == json!(["alpha"]));
    check_fence(&mut installation, "alpha", "supernode-1");
    wait_until_recovered(&installation);
    assert_eq!(report(&installation)["affected"], json!(["/admin/late"]));
    put(&installation, "new", CHUNKED);
    purge(&installation, "new");
    wait_for_replicas(&installation, 4);
    confirm_with(&installation, &["--discard"]);
    wait_for_replicas(&installation, 2);
    assert_intact(&installation, "logged");
}
