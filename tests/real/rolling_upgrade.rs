//! Tests an upgrade from the previous release, one process at a time, under load from both old and new clients. At
//! every step, an ordinary user stays logged in and neither gains nor loses access.

mod full_cluster;

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;

use dbfs_tests::{Installation, Shape, dbfs_binary, until, write_generated};

use crate::kv::redis::writer::keep_writing;
use crate::kv::setup::{create_key, create_store, resp_addresses};
use crate::restart::{StopOnDrop, run_load};
use crate::sharing::actor::Actor;
use crate::sharing::upgraded::{check_private_access, check_sharing};

/// The environment variable that holds the path of the previous release's binary.
const PREVIOUS: &str = "DBFS_PREVIOUS";
/// The metrics for a group's current feature level, and for the highest level that a build knows
/// (`docs/internals/decisions.md#feature-levels`).
const LEVEL: &str = "dbfs_raft_feature_level";
const LEVEL_KNOWN: &str = "dbfs_raft_feature_level_known";

#[test]
#[ignore = "soak"]
fn rolling_upgrade_succeeds_under_load() {
    let previous = previous_release();
    let mut installation = Installation::nothing_yet(&[("DBFS__CHUNKSERVER__KV__TLS", "false")]);
    installation.launch(&mut installation.up(&previous, Shape::ONE_CLUSTER));
    let kept = upload_with_previous_release(&installation, &previous);
    let admin = Actor::admin(&installation);
    let old_ann = admin.with_program(&previous).add_user(&installation, "ann");
    let ann = [old_ann.with_program(&dbfs_binary()), old_ann];
    let names = installation.names("");
    let known = names.iter().map(|name| installation.metric(name, LEVEL_KNOWN)).fold(1.0, f64::max);
    create_store(&installation, "data", 1, 3);
    let (addresses, key) = (resp_addresses(&installation, "data", 3), create_key(&installation, "data"));

    let is_over = AtomicBool::new(false);
    let callers = [("new", dbfs_binary()), ("old", previous.clone())].map(|(name, program)| {
        let scratch = installation.scratch().join(name);
        std::fs::create_dir(&scratch).unwrap();
        (installation.caller().with_program(&program), scratch)
    });
    let rounds = std::thread::scope(|scope| {
        let load = callers.each_ref().map(|(caller, scratch)| scope.spawn(|| run_load(caller, scratch, &is_over)));
        let redis_load = scope.spawn(|| keep_writing(&addresses, &key, &is_over));
        let ending = StopOnDrop(&is_over);
        for name in &names {
            ann.iter().for_each(check_private_access);
            upgrade(&mut installation, name);
        }
        wait_for_new_levels(&installation, &names);
        drop(ending);
        assert!(redis_load.join().unwrap() > 0);
        load.map(|load| load.join().unwrap())
    });
    assert!(rounds.iter().all(|rounds| *rounds > 0), "{rounds:?}");
    for (path, digest) in kept {
        installation.assert_download(&path, &digest);
    }
    ann.iter().for_each(check_private_access);
    check_sharing(&admin, &ann[1]);
    // Shards have their own feature level, which the metrics do not show.
    installation.run(["kv", "drop", "--permanent", "--yes", "data"]).ok();
    for name in ["supernode-2", "alpha-2"] {
        check_downgrade(&mut installation, name, &previous, known);
    }
}

/// Only for tests in a module named `rolling_upgrade`, because only the soak run `upgrade` provides the binary.
pub(crate) fn previous_release() -> PathBuf {
    PathBuf::from(std::env::var_os(PREVIOUS).expect("`cargo xtask soak upgrade` sets DBFS_PREVIOUS"))
}

/// Restarts the process `name` with this build.
pub(crate) fn upgrade(installation: &mut Installation, name: &str) {
    installation.terminate(name);
    installation.restart(name, &[]);
    installation.wait_until_healthy();
}

pub(crate) fn wait_for_new_levels(installation: &Installation, names: &[String]) {
    until("the groups to reach the new release's feature level", || {
        let is_raised = |name: &String| {
            let level = installation.metric(name, LEVEL);
            level > 0.0 && level == installation.metric(name, LEVEL_KNOWN)
        };
        names.iter().all(is_raised)
    });
}

/// Uploads files of several sizes with the previous release's binary. Returns their paths and digests.
fn upload_with_previous_release(installation: &Installation, previous: &Path) -> Vec<(String, String)> {
    let (caller, source) = (installation.caller().with_program(previous), installation.scratch().join("source"));
    let keep = |length: u64| {
        let (digest, path) = (write_generated(&source, length, length), format!("/admin/kept/{length}"));
        caller.run(["upload", source.to_str().unwrap(), &path]).ok();
        (path, digest)
    };
    [0, 100, 70_000, 5 << 20].map(keep).into()
}

/// Downgrades the process `name` to `previous`, which supports feature level `known`. The process must work if the
/// group is still at that level, and must otherwise exit with an upgrade hint.
fn check_downgrade(installation: &mut Installation, name: &str, previous: &Path, known: f64) {
    let level = installation.metric(name, LEVEL);
    installation.terminate(name);
    let before = installation.log_of(name).len();
    previous.clone_into(&mut installation.process(name).program);
    installation.restart(name, &[]);
    if level <= known {
        installation.wait_until_healthy();
        return;
    }
    until(&format!("{name} to refuse newer data"), || installation.process(name).has_exited());
    let said = installation.log_of(name).split_off(before);
    assert!(said.contains("upgrade this member"), "{said}");
    installation.process(name).program = dbfs_binary();
    installation.restart(name, &[]);
    installation.wait_until_healthy();
}
