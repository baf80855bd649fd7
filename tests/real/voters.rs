//! Voters follow the hosts that join an installation, and the failures that its buckets promise to survive (P16).

use std::collections::BTreeSet;
use std::process::Stdio;

use dbfs_tests::{Foreground, Installation, Ran, Shape, own_ports, until};
use serde_json::json;

use crate::kv::setup::{create_store, rows};

/// Adds the server `name` to `group` with `dbfs node join`, and starts it as if on the machine `host`.
fn join(installation: &Installation, group: &str, name: &str, host: &str) -> Foreground {
    let directory = installation.scratch().join(name);
    let role = if group == "supernodes" { "supernode" } else { "chunkserver" };
    let port = own_ports(2);
    let mut join = installation.command();
    join.args(["node", "join", group, name]).arg(&directory).arg("--ca-dir").arg(installation.data().join("ca"));
    join.args(["--host", "127.0.0.1", "--control", &port.to_string()]);
    if role == "chunkserver" {
        join.args(["--data", &(port + 1).to_string()]);
    }
    Ran::of(&mut join).ok();

    let mut server = installation.command();
    server.args([role, "--set", &format!("{role}.host={host}"), "--config"]).arg(directory.join("config.yaml"));
    // Without a capacity, the node would count as full on a file system that is nearly full.
    let disks = json!([{ "path": directory.join("disk"), "capacity_bytes": "1GiB" }]);
    server.env("DBFS__CHUNKSERVER__STORE__DIRECTORIES", disks.to_string());
    Foreground(server.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
}

/// Replaces the profile of `dbfs up`, which knows only the first supernodes.
fn log_in(installation: &Installation) {
    Ran::of(installation.command().arg("login").env("DBFS_PASSWORD", installation.admin_password())).ok();
}

pub(crate) fn wait_for_live_nodes(installation: &Installation, count: usize) {
    until("the nodes to be live", || {
        installation.nodes().is_some_and(|nodes| nodes.iter().filter(|node| node["state"] == "live").count() == count)
    });
}

fn voters(installation: &Installation) -> BTreeSet<String> {
    let nodes = until("the nodes", || installation.nodes());
    nodes.iter().filter(|node| node["voter"] == true).map(|node| node["name"].as_str().unwrap().to_owned()).collect()
}

/// Uploads a file that is too large to be stored inline.
fn upload(installation: &Installation, path: &str) -> String {
    let digest = installation.generate(300_000, 1);
    until("the upload", || installation.try_run(["upload", &installation.source(), path]));
    digest
}

#[test]
fn all_groups_survive_the_first_host_once_two_more_have_joined() {
    let mut installation = Installation::start(Shape::ONE_CLUSTER);
    create_store(&installation, "data", 2, 3);
    installation.run(["kv", "put", "data", "old", "kept"]).ok();
    let digest = upload(&installation, "/admin/old");

    let _servers = ["second", "third"]
        .map(|host| ["supernodes", "alpha"].map(|group| join(&installation, group, &format!("{group}-{host}"), host)));
    wait_for_live_nodes(&installation, 5);
    installation.wait_for_status("five supernodes", |it| rows(&it["names"]["members"]).len() == 5);
    // The status must stay degraded until the votes of every group have moved.
    installation.wait_until_healthy();
    log_in(&installation);

    installation.kill_all();
    upload(&installation, "/admin/new");
    installation.wait_for_download("/admin/old", &digest);
    for key in ["a", "b", "c", "d"] {
        until("a write to the store", || installation.try_run(["kv", "put", "data", key, "new"]));
    }
    assert_eq!(until("a read of the store", || installation.try_run(["kv", "get", "data", "old"])).out.trim(), "kept");
}

#[test]
fn grown_cluster_with_two_parity_fragments_accepts_uploads_after_two_failures() {
    let mut installation = Installation::with_one_supernode(Shape::ONE_CLUSTER, &[]);
    let hosts = ["b", "c", "d"];
    let mut servers = hosts.map(|host| Some(join(&installation, "alpha", host, host)));
    wait_for_live_nodes(&installation, 6);
    installation.wait_until_healthy();
    until("three voters", || voters(&installation).len() == 3);

    let set = installation.run(["bucket", "set", "admin", "--erasure", "4+2"]).ok();
    assert!(!set.err.contains("voters"), "{set:?}");
    let wait_for_five = || until("five voters", || Some(voters(&installation)).filter(|voters| voters.len() == 5));
    let five = wait_for_five();
    assert!(hosts.iter().all(|name| five.contains(*name)), "{five:?}");

    // Without this node, the first host would hold three of five votes.
    until("the drain", || installation.try_run(["node", "drain", "d"]));
    until("three voters", || voters(&installation).len() == 3);
    let undrained = installation.run(["node", "undrain", "d"]).ok();
    assert!(undrained.err.contains("get votes"), "{undrained:?}");
    let five = wait_for_five();

    // The leader fails with one other voter. A joined node then leads, and its configuration must allow five voters.
    until("a leader on the first host", || {
        installation.try_run(["cluster", "transfer-leader", "alpha", five.first().unwrap()])
    });
    five.iter().take(2).for_each(|name| installation.process(name).kill());
    let digest = upload(&installation, "/admin/new");
    until("the new leader's report", || !installation.leader_of("alpha").starts_with("alpha"));
    let problems = until("the status", || installation.status())["problems"].to_string();
    assert!(!problems.contains("needs 5 voters"), "{problems}");
    assert_eq!(voters(&installation), five);

    // Reads need no majority.
    drop(servers[0].take());
    installation.wait_for_download("/admin/new", &digest);
}
