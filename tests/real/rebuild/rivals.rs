//! Restored copies that reach the live installation, and former supernodes that start while the survivor is down.

use dbfs_tests::{Shape, own_ports};

use super::backups::create;
use super::survivor::{check_fence, recover, wait_until_replicated};
use super::trial::{Trial, wait_until_ready};
use super::*;
use crate::kv::setup::create_store;

const SHORT_WAIT: &[(&str, &str)] = &[("DBFS__SUPERNODE__TIMINGS__NEW_IDENTITY_WAIT", "1s")];

fn start_with_trial_of(server: &str) -> (Installation, Trial) {
    let mut installation = Installation::start(Shape::SMALLEST);
    put(&installation, "before", CHUNKED);
    let backup = create(&installation);
    put(&installation, "after", CHUNKED);
    let trial = Trial::restore(&mut installation, &[server], backup.to_str().unwrap());
    (installation, trial)
}

fn assert_unharmed(installation: &Installation) {
    wait_until_ready(installation);
    put(installation, "new", CHUNKED);
    ["before", "after", "new"].iter().for_each(|name| assert_intact(installation, name));
}

#[test]
fn restored_node_with_a_live_identity_never_replaces_its_cluster() {
    let (mut installation, mut trial) = start_with_trial_of("alpha-1");
    let is_replaced = |installation: &Installation| {
        installation.status().is_some_and(|status| status["backup"]["unconfirmed"][0].is_string())
    };
    trial.start(&installation, &[]);
    until("a decision", || trial.has_logged("it has run beside the original") || is_replaced(&installation));
    assert!(!is_replaced(&installation));
    assert_unharmed(&installation);

    // Neither an outage of the original nor a new leader of the supernodes changes the decision.
    installation.process("alpha-1").kill();
    installation.restart("supernode-1", SHORT_WAIT);
    until("the refusal in the status", || installation.run(["status"]).out.contains("it has run beside the original"));
    installation.start_missing();
    ["before", "after"].iter().for_each(|name| assert_intact(&installation, name));
    assert!(!is_replaced(&installation));
}

#[test]
fn restored_node_at_a_new_address_replaces_its_cluster_only_after_the_wait() {
    let (mut installation, mut trial) = start_with_trial_of("alpha-1");
    let unconfirmed = |installation: &Installation| installation.status()?["backup"]["unconfirmed"].get(0).cloned();
    installation.process("alpha-1").kill();
    trial.start(&installation, &[]);
    until("a decision", || trial.has_logged("new_identity_wait") || unconfirmed(&installation).is_some());
    assert_eq!(unconfirmed(&installation), None);
    installation.restart("supernode-1", SHORT_WAIT);
    until("the restored cluster to be accepted", || unconfirmed(&installation));
}

#[test]
fn restored_node_joins_no_live_shard() {
    let mut installation = Installation::with_one_supernode(Shape::ONE_CLUSTER, &[]);
    create_store(&installation, "keys", 1, 3);
    let backup = create(&installation);
    let mut trial = Trial::restore(&mut installation, &["alpha-1"], backup.to_str().unwrap());
    trial.start(&installation, &[]);
    until("a decision", || trial.has_logged("there is no address to join") || trial.has_logged("joined the group"));
    assert!(!trial.has_logged("joined the group"));
}

#[test]
fn cluster_ignores_restored_supernodes_while_their_original_runs() {
    let (mut installation, mut trial) = start_with_trial_of("supernode-1");
    trial.start(&installation, &[]);
    trial.run_until_ok(&installation, "stat /admin/before");
    let live = installation.process("supernode-1").control.clone();
    let both = format!(r#"["{}", "{live}"]"#, trial.address(&live));
    installation.restart("alpha-1", &[("DBFS__CHUNKSERVER__SUPERNODES", &both)]);
    let has_logged = |text: &str| installation.log_of("alpha-1").contains(text);
    until("a decision", || has_logged("ignoring restored supernodes") || has_logged("realigned the cluster"));
    assert!(!has_logged("realigned the cluster"));
    assert_unharmed(&installation);
}

#[test]
fn trial_leaves_the_backup_directory_of_its_original_alone() {
    let mut installation = Installation::start_with(Shape::SMALLEST, &[("DBFS__SUPERNODE__BACKUP__INTERVAL", "1s")]);
    until("a scheduled backup", || installation.status()?["backup"]["age_millis"].as_u64());
    let backup = create(&installation);
    let directory = backup.parent().unwrap();
    let mut trial = Trial::restore(&mut installation, &["supernode-1", "alpha-1"], backup.to_str().unwrap());
    installation.kill_all();
    let live = entries(directory, "backup-");
    let schedule = [
        ("DBFS__SUPERNODE__BACKUP__DIRECTORY", directory.to_str().unwrap()),
        ("DBFS__SUPERNODE__BACKUP__INTERVAL", "1s"),
        ("DBFS__SUPERNODE__BACKUP__KEEP", "1"),
    ];
    trial.start(&installation, &[SHORT_WAIT, &schedule].concat());
    trial.run_until_ok(&installation, "backup report");
    trial.run_until_ok(&installation, "backup confirm --force --yes");
    let own =
        until("a backup of the trial", || entries(directory, "backup-").into_iter().find(|it| !live.contains(it)));
    until("its deletion", || !own.exists());
    assert!(live.len() > 1 && live.iter().all(|path| path.exists()), "{live:?}");
}

#[test]
fn trial_resumes_a_webhook_only_while_its_original_is_stopped() {
    let mut installation = Installation::start(Shape::SMALLEST);
    // No rule names the webhook, so nothing is posted.
    installation.run(["webhook", "add", "jobs", &format!("http://127.0.0.1:{}/", own_ports(1))]).ok();
    let backup = create(&installation);
    let mut trial = Trial::restore(&mut installation, &["supernode-1"], backup.to_str().unwrap());
    trial.start(&installation, &[]);
    assert!(trial.run_until_ok(&installation, "webhook list").out.contains("paused"));
    // A busy original may answer too late.
    until("the refusal", || trial.run(&installation, "webhook resume jobs -n").err.contains("E_CLUSTER_ALIVE"));
    installation.run(["webhook", "resume", "jobs"]).ok();
    installation.kill_all();
    trial.run_until_ok(&installation, "webhook resume jobs");
}

#[test]
#[ignore = "soak"]
fn ticket_of_restored_supernodes_changes_no_live_store() {
    let mut installation = Installation::start(Shape::SMALLEST);
    create_store(&installation, "keys", 1, 1);
    installation.run(["kv", "put", "keys", "name", "live"]).ok();
    let backup = create(&installation);
    let mut trial = Trial::restore(&mut installation, &["supernode-1"], backup.to_str().unwrap());
    trial.start(&installation, &[]);
    trial.run_until_ok(&installation, "list /admin");
    assert_ne!(trial.run(&installation, "kv put keys name trial").code, 0);
    assert_eq!(installation.run(["kv", "get", "keys", "name"]).ok().out.trim(), "live");
}

#[test]
fn former_supernodes_serve_nothing_while_the_survivor_is_down() {
    let mut installation = Installation::start(Shape { supernodes: 3, ..Shape::SMALLEST });
    put(&installation, "before", CHUNKED);
    wait_until_replicated(&installation, "/names/members");
    installation.kill("supernode");
    recover(&installation, "supernode-3", &["--yes"], "").ok();
    installation.restart("supernode-3", &[]);
    put(&installation, "after", CHUNKED);
    // The node must know of the rebuild from its own tables.
    installation.process("supernode-3").kill();
    installation.restart("alpha-1", &[]);
    until("the node to lead", || installation.metric("alpha-1", "dbfs_raft_leaderships_total") >= 1.0);
    check_fence(&mut installation, "supernode", "alpha-1");
    ["before", "after"].iter().for_each(|name| assert_intact(&installation, name));
}
