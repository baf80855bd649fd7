//! A node loses its system disk but keeps its chunk disks.

use std::path::{Path, PathBuf};

use dbfs_tests::{Installation, Shape, until};
use serde_json::Value;

/// A long failure timeout, so that the node's absence triggers no repair.
const PATIENT: [(&str, &str); 2] =
    [("DBFS__CHUNKSERVER__STORE__SEGMENT_BYTES", "64MiB"), ("DBFS__CHUNKSERVER__TIMINGS__DEAD_AFTER", "600s")];

/// Deletes everything that the node `name` stores, except its chunks.
fn lose_metadata(installation: &Installation, name: &str) {
    let data = installation.data().join(name).join("data");
    for entry in std::fs::read_dir(&data).unwrap().map(Result::unwrap) {
        match entry.file_type().unwrap().is_dir() {
            _ if entry.file_name() == "chunks" => {}
            true => std::fs::remove_dir_all(entry.path()).unwrap(),
            false => std::fs::remove_file(entry.path()).unwrap(),
        }
    }
}

fn reset(installation: &Installation, name: &str, more: &[&str]) -> dbfs_tests::Ran {
    let config = installation.data().join(name).join("config.yaml");
    let arguments = ["node", "reset", "--keep-chunks", "--config", config.to_str().unwrap()];
    installation.run(arguments.into_iter().chain(more.iter().copied()))
}

/// Waits until the status reports `copies` copies in total, and returns the status of the node `name`.
fn wait_for_copy_count(installation: &Installation, copies: u64, name: &str) -> Value {
    until("all copies to be counted", || {
        let counted = installation.nodes()?.iter().filter_map(|node| node["copies"].as_u64()).sum::<u64>();
        if counted == copies { installation.node(name) } else { None }
    })
}

/// Waits until the node is live and a voter again, with the same id and number of copies.
fn wait_until_back(installation: &Installation, name: &str, before: &Value) {
    until(&format!("{name} to rejoin with its chunks"), || {
        let now = installation.node(name)?;
        let is_same = ["node", "copies"].iter().all(|field| now[field] == before[field]);
        (is_same && now["state"] == "live" && now["voter"] == true).then_some(())
    });
}

#[test]
fn a_node_that_has_lost_its_metadata_keeps_its_chunks() {
    let mut installation = Installation::with_one_supernode(Shape::ONE_CLUSTER, &PATIENT);
    let upload = |number| installation.upload(&format!("/admin/{number}"), 1 << 20, number);
    let digests: Vec<String> = (0..8).map(upload).collect();
    installation.wait_until_healthy();
    let leader = installation.leader_of("alpha");
    let victim = ["alpha-1", "alpha-2", "alpha-3"].into_iter().find(|name| *name != leader).unwrap();
    let before = wait_for_copy_count(&installation, 2 * digests.len() as u64, victim);
    assert!(before["copies"].as_u64().unwrap() > 0);

    reset(&installation, victim, &[]).refuses("another process uses it");
    installation.process(victim).kill();
    lose_metadata(&installation, victim);
    let planned = reset(&installation, victim, &["-n"]).ok();
    assert!(planned.out.contains(victim), "{}", planned.out);
    let group = installation.data().join(victim).join("data/group");
    assert!(!group.exists(), "a dry run writes nothing");
    reset(&installation, victim, &[]).ok();
    installation.restart(victim, &[]);
    wait_until_back(&installation, victim, &before);
    installation.wait_until_healthy();

    // Destroy another node's chunks, so that some files depend on the copies of the reset node.
    let other = ["alpha-1", "alpha-2", "alpha-3"].into_iter().find(|name| ![victim, &leader].contains(name)).unwrap();
    let chunks = installation.data().join(other).join("data/chunks");
    installation.process(other).kill();
    std::fs::remove_dir_all(chunks).unwrap();
    installation.restart(other, &[]);
    for (number, digest) in digests.iter().enumerate() {
        installation.assert_download(&format!("/admin/{number}"), digest);
    }
}

/// The node's key is lost too, so an administrator must accept the new one.
#[test]
#[ignore = "soak"]
fn a_node_that_has_lost_its_key_needs_an_administrator() {
    let mut installation = Installation::with_one_supernode(Shape::ONE_CLUSTER, &PATIENT);
    let digest = installation.upload("/admin/0", 1 << 20, 1);
    installation.wait_until_healthy();
    let victim = &installation.follower_of("alpha");
    let before = wait_for_copy_count(&installation, 2, victim);
    installation.process(victim).kill();
    lose_metadata(&installation, victim);
    let (identity, ca) = (installation.data().join(victim).join("identity"), installation.data().join("ca"));
    std::fs::remove_dir_all(&identity).unwrap();
    let text = |path: &Path| path.to_str().unwrap().to_owned();
    let issue = ["cert", "issue", "--chunkserver", "alpha", "--host", "127.0.0.1", "--ca-dir"];
    installation.run(issue.into_iter().map(str::to_owned).chain([text(&ca), text(&identity)])).ok();

    let refused = reset(&installation, victim, &[]);
    assert!(refused.err.contains("E_NODE_KEY"), "{}", refused.err);
    let key =
        refused.err.split([' ', ',', '\n', ':']).find(|word| word.len() == 64).expect("the digest of the new key");
    until("the node to count as stopped", || installation.try_run(["node", "accept-key", victim, key]));
    reset(&installation, victim, &[]).ok();
    installation.restart(victim, &[]);
    wait_until_back(&installation, victim, &before);
    installation.assert_download("/admin/0", &digest);
}

/// The whole cluster is down, and a single node cannot recreate it.
#[test]
#[ignore = "soak"]
fn reset_node_cannot_recreate_its_cluster() {
    let mut installation = Installation::with_one_supernode(Shape::ONE_CLUSTER, &PATIENT);
    installation.wait_until_healthy();
    let nodes = ["alpha-1", "alpha-2", "alpha-3"];
    nodes.iter().for_each(|name| installation.process(name).kill());
    lose_metadata(&installation, nodes[0]);
    let refused = reset(&installation, nodes[0], &[]);
    assert!(refused.err.contains("E_NO_LEADER") && refused.err.contains("cannot rebuild it alone"), "{}", refused.err);
    let group: PathBuf = installation.data().join(nodes[0]).join("data/group/identity");
    assert!(!group.exists());
}
