//! The leader dies at every step of a move and of a deletion. No file is lost and no object is leaked.

use common::fail::VARIABLE;
use dbfs_tests::{Role, until};

use super::{LENGTH, RECLAIM_SOON, THREE_NODES, TierFixture};
use crate::fail_points::restart_all;

/// An upload can reach S3 after its leader has died. Only an audit finds such an object.
const AUDIT_SOON: &[(&str, &str)] = &[("DBFS__CHUNKSERVER__TIER__AUDIT_PERIOD", "2s")];

/// Runs `command`, and waits until a node dies at `point`. Then kills and restarts the S3 server and all nodes.
fn crash_at(tiered: &mut TierFixture, point: &str, command: &str) {
    restart_all(&mut tiered.installation, Role::Chunkserver, &[(VARIABLE, point)]);
    tiered.run(command).ok();
    until(point, || tiered.installation.processes.iter().any(|process| !process.is_running()));
    restart_all(&mut tiered.installation, Role::Chunkserver, &[]);
    tiered.server.restart();
}

/// Waits until all files are moved, and the S3 bucket holds exactly their objects.
fn wait_until_moved(tiered: &TierFixture, point: &str) {
    let files = tiered.files.len() as u64;
    tiered.wait_for_status(&format!("the move to finish after {point}"), |status| {
        let listed = tiered.objects.list("chunks").len() as u64;
        status["moved_bytes"] == files * LENGTH && status["objects"] == listed && listed == files * 3
    });
    tiered.wait_until_idle();
    tiered.installation.wait_until_healthy();
}

#[test]
fn death_at_every_step_loses_no_file_and_leaks_no_object() {
    let Some(mut tiered) = TierFixture::start(THREE_NODES, &[RECLAIM_SOON, AUDIT_SOON]) else { return };
    for step in ["begun", "uploaded", "verified", "recorded", "reverified"] {
        tiered.run(&format!("bucket create {step}")).ok();
        tiered.upload(&format!("/{step}/file"), LENGTH);
        let (point, policy) = (format!("tier.{step}"), format!("bucket set {step} --tier cold --tier-mode"));
        if step == "reverified" {
            tiered.run(&format!("{policy} mirror")).ok();
            tiered.wait_until_idle();
        }
        crash_at(&mut tiered, &point, &format!("{policy} move"));
        wait_until_moved(&tiered, &point);
    }
    tiered.wait_until_dropped();
    tiered.assert_readable();

    for (point, path) in [("tier.doomed", "/begun/file"), ("tier.deleted", "/uploaded/file")] {
        crash_at(&mut tiered, point, &format!("delete --permanent --yes {path}"));
        tiered.files.remove(path);
        wait_until_moved(&tiered, point);
    }
    tiered.assert_readable();

    crash_at(&mut tiered, "tier.doomed", "tier remove cold --yes --no-wait");
    until("the removal", || tiered.run("tier status cold").code == 3);
    assert_eq!(tiered.objects.list("chunks"), []);
    tiered.assert_readable();
}

#[test]
#[ignore = "soak"]
fn audit_deletes_an_object_that_arrives_late_but_no_foreign_object() {
    let Some(tiered) = TierFixture::with_file(super::ONE_NODE, &[AUDIT_SOON], 70_000, "mirror") else { return };
    let (name, content) = tiered.objects.read_all("chunks").remove(0);
    tiered.run("bucket set admin --tier none").ok();
    tiered.wait_for_status("the object to be deleted", |status| status["objects"] == 0);

    let directory = name.rsplit_once('/').unwrap().0;
    let foreign = ["00000000000fffff", "notes.txt"].map(|file| (format!("{directory}/{file}"), 1));
    foreign.iter().for_each(|(name, _)| tiered.objects.put(name, b"x"));
    tiered.objects.put(&name, &content);
    until("the late object to be deleted", || tiered.objects.list("chunks").iter().all(|object| object.0 != name));
    tiered.run_with_timeout("tier verify cold").ok();
    assert_eq!(tiered.objects.list("chunks"), foreign);
}
