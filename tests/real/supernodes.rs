//! Tests leadership transfers in the names group and in a cluster, and replacing a supernode under client load.

use std::process::Stdio;

use dbfs_tests::{Foreground, Installation, Shape, own_ports, until};
use serde_json::Value;

use crate::restart::upload_during;

/// Starts `supernode-4` as `docs/operate/nodes-and-disks.md` describes. Other settings come from the configuration of
/// `supernode-2`.
fn add_supernode(installation: &Installation) -> Foreground {
    let at = |name: &str| installation.scratch().join(name).display().to_string();
    let (identity, data, port) = (at("identity of supernode-4"), at("data of supernode-4"), own_ports(2));
    let ca = installation.data().join("ca").display().to_string();
    let issue = ["cert", "issue", "--ca-dir", &ca, "--supernode", "--host", "127.0.0.1", &identity];
    installation.run(issue).ok();
    let mut command = installation.command();
    command.args(["supernode", "--config"]).arg(&installation.find("supernode-2").config);
    command
        .env("DBFS__SUPERNODE__NAME", "supernode-4")
        .env("DBFS__SUPERNODE__LISTEN", format!("127.0.0.1:{port}"))
        .env("DBFS__SUPERNODE__DATA_DIR", data)
        .env("DBFS__SUPERNODE__IDENTITY_DIR", identity)
        .env("DBFS__METRICS__LISTEN", format!("127.0.0.1:{}", port + 1));
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    Foreground(command.spawn().unwrap())
}

fn supernode(installation: &Installation, name: &str) -> Option<Value> {
    let status = installation.status()?;
    status["names"]["members"].as_array()?.iter().find(|member| member["name"] == name).cloned()
}

/// When a supernode becomes leader for the first time, it has no status report from the cluster yet.
#[test]
fn nodes_are_found_right_after_the_supernodes_change_their_leader() {
    let installation = Installation::start(Shape::ONE_CLUSTER);
    let first = installation.leader_of("names");
    for next in ["supernode-1", "supernode-2", "supernode-3"].into_iter().filter(|name| *name != first) {
        installation.run(["cluster", "transfer-leader", "supernodes", next]).ok();
        installation.run(["node", "info", "alpha-1"]).ok();
        installation.run(["cluster", "transfer-leader", "--dry-run", "alpha"]).ok();
        assert!(installation.run(["node", "ls", "alpha"]).ok().out.contains("alpha-1"));
    }
}

#[test]
fn admin_transfers_leadership_and_replaces_a_supernode() {
    let mut installation = Installation::start(Shape::ONE_CLUSTER);
    for (group, shown) in [("supernodes", "names"), ("alpha", "alpha")] {
        let before = installation.leader_of(shown);
        installation.run(["cluster", "transfer-leader", "--dry-run", group]).ok();
        assert_eq!(installation.leader_of(shown), before);
        installation.run(["cluster", "transfer-leader", group]).ok();
        until("another leader", || installation.leader_of(shown) != before);
        installation.run(["cluster", "transfer-leader", group, &before]).ok();
        until("the original leader to regain leadership", || installation.leader_of(shown) == before);
    }
    let removal = installation.run(["cluster", "remove-voter", "supernodes", "supernode-1"]);
    removal.refuses("no other member can take its vote");

    let _added = add_supernode(&installation);
    until("the new supernode to catch up", || {
        (supernode(&installation, "supernode-4")?["replication"] == "up_to_date").then_some(())
    });
    installation.generate(300_000, 1);
    let victim = installation.leader_of("names");
    let uploaded = upload_during(&installation.caller(), &installation.source(), || {
        installation.run(["node", "drain", "--wait", &victim]).ok();
    });
    assert!(uploaded > 0);
    let info = installation.run(["node", "info", &victim]).ok();
    assert!(info.out.contains("drained: its machine may be switched off"), "{info:?}");
    assert_eq!(supernode(&installation, "supernode-4").unwrap()["voter"], true);
    installation.process(&victim).kill();
    let listed = installation.run(["list", "--json", "/admin/during"]).ok();
    assert_eq!(listed.out.lines().count(), uploaded);

    installation.run(["node", "decommission", "--yes", "--revoke", &victim]).ok();
    installation.wait_for_status("the old supernode to leave the names group", |status| {
        status["names"]["members"].as_array().is_some_and(|all| all.iter().all(|member| member["name"] != victim))
    });
    installation.restart(&victim, &[]);
    until("the retired process to exit", || installation.process(&victim).has_exited());
    let log = installation.log_of(&victim);
    assert!(log.contains("was retired from the group permanently"), "{log}");
    installation.wait_until_healthy();
}
