//! Clusters and nodes that are added to an encrypted installation, with and without a master key.

use std::fs::File;
use std::process::Stdio;

use dbfs_tests::{Foreground, Installation, Ran, Shape, dbfs_binary, own_ports, until};

use super::{assert_readable, content, files_with_markers, store_markers, text};
use crate::kv::setup::create_store;

fn wait_for_problems(installation: &Installation) {
    let expected = ["node gamma-1 of cluster gamma is not encrypted", "cluster gamma accepts no new files"];
    installation
        .wait_for_status("the problems", |it| expected.iter().all(|text| it["problems"].to_string().contains(text)));
}

#[test]
fn only_added_nodes_with_a_key_receive_data() {
    let mut installation = Installation::nothing_yet(&[]);
    let mut up = installation.up(&dbfs_binary(), Shape::SMALLEST);
    installation.launch(up.arg("--encrypt"));
    let (data, node) = (installation.data(), installation.scratch().join("keyless"));
    let (ca, start) = (data.join("ca"), ["up", "--detach", "--data", text(&data)]);

    assert_eq!(installation.run(["cluster", "add", "beta", "-n", "--json"]).ok().json()["encrypted"], true);
    assert!(!data.join("beta-1").exists());
    for (name, code) in [("alpha", 6), ("Beta", 2), ("../beta", 2), ("supernodes", 2), ("gateway", 2)] {
        assert_eq!(installation.run(["cluster", "add", name]).code, code, "{name}");
    }
    // A login from elsewhere does not know the key file.
    let mut elsewhere = installation.command();
    elsewhere.env("XDG_CONFIG_HOME", installation.scratch().join("elsewhere")).env("DBFS_USER", "admin");
    elsewhere.env("DBFS_PASSWORD", installation.admin_password());
    elsewhere.env("DBFS_ENDPOINTS", &installation.processes[0].control).env("DBFS_CA", ca.join("ca.pem"));
    Ran::of(elsewhere.args(["cluster", "add", "beta", "-n", "--host", "127.0.0.1"])).refuses("--key-file");

    installation.run(["cluster", "add", "beta"]).ok();
    installation.run(["cluster", "add", "gamma", "--unencrypted"]).ok();
    installation.run(start).ok();
    wait_for_problems(&installation);
    assert!(installation.run(["doctor"]).out.contains("set encryption.key_file in the configuration"));
    assert!(installation.run(["kv", "create", "x", "--cluster", "gamma"]).err.contains("no master key"));

    create_store(&installation, "table", 2, 1);
    installation.run(["bucket", "set", "admin", "--clusters", "2"]).ok();
    store_markers(&installation, "old");
    installation.run(["down", "--data", text(&data)]).ok();
    installation.run(start).ok();
    store_markers(&installation, "new");
    wait_for_problems(&installation);
    until("the copies", || installation.try_run(["replication", "status"])?.out.contains("up to date").then_some(()));
    assert_readable(&installation, "old");
    let status = installation.status().unwrap();
    let home = status["clusters"][2]["nodes"][0]["control"].as_str().unwrap();
    let path = "/admin/xmarkerx-new/xmarkerx-200000";
    assert!(installation.run(["cat", "--endpoints", home, path]).ok().out == content(200_000));
    assert_eq!(files_with_markers(&data), "");

    let port = own_ports(2);
    let [control, chunks] = [port, port + 1].map(|port| port.to_string());
    let join = ["node", "join", "alpha", "keyless", text(&node), "--host", "127.0.0.1", "--unencrypted"];
    installation.run(join.into_iter().chain(["--control", &control, "--data", &chunks, "--ca-dir", text(&ca)])).ok();
    let (mut server, log) = (installation.command(), installation.scratch().join("keyless.log"));
    server.args(["chunkserver", "--config", text(&node.join("config.yaml"))]);
    let mut keyless = Foreground(server.stdout(Stdio::null()).stderr(File::create(&log).unwrap()).spawn().unwrap());
    assert!(!until("the refusal of the node", || keyless.0.try_wait().unwrap()).success());
    assert!(std::fs::read_to_string(log).unwrap().contains("the node has no master key"));
    assert_eq!(files_with_markers(&node), "");

    installation.run(["cluster", "drain", "gamma"]).ok();
    until("the retirement", || installation.try_run(["cluster", "retire", "gamma", "--yes"]));
    assert!(installation.run(["cluster", "add", "gamma"]).err.contains("was retired"));
    installation.run(["down", "--data", text(&data)]).ok();
}
