//! Single processes are killed during operations, or all processes are suspended. Acknowledged data survives, and
//! unacknowledged data is not visible.

use std::path::PathBuf;
use std::time::Duration;

use dbfs_tests::{Installation, Shape, signal, until};
use serde_json::Value;

use crate::chain::Chain;
use crate::paused_upload::{PausedUpload, SOURCE_BYTES};
use crate::settings::{DEAD_SOON, SMALL_CHUNKS};

/// Longer than any timeout between members of a group.
const STANDSTILL: Duration = Duration::from_secs(4);

static CHAIN: Chain = Chain::new(|| Installation::with_one_supernode(Shape::ONE_CLUSTER, SMALL_CHUNKS));

/// Waits until the copies on `name` no longer count as available, so that a streaming upload has to read its chunks
/// back from the other copies.
fn wait_until_suspect(installation: &Installation, name: &str) {
    until(&format!("{name} to become suspect"), || installation.node(name).filter(|node| node["state"] != "live"));
}

#[test]
fn upload_survives_the_death_of_a_receiving_node() {
    CHAIN.run(|installation| {
        let digest = installation.generate(SOURCE_BYTES, 1);
        let victim = installation.follower_of("alpha");
        let upload = PausedUpload::begin(installation, &installation.source(), "/admin/receiver");
        installation.process(&victim).kill();
        wait_until_suspect(installation, &victim);
        let receipt = upload.finish().ok().json();
        assert_eq!(receipt["durability"]["copies"], 2, "with one of three down, writes continue with two copies");
        installation.assert_download("/admin/receiver", &digest);
        // The file is still complete once the killed node is back.
        installation.restart(&victim, &[]);
        installation.wait_until_healthy();
        installation.assert_download("/admin/receiver", &digest);
    });
}

#[test]
fn upload_survives_the_death_of_the_cluster_leader() {
    CHAIN.run(|installation| {
        let digest = installation.generate(SOURCE_BYTES, 2);
        let leader = installation.leader_of("alpha");
        let upload = PausedUpload::begin(installation, &installation.source(), "/admin/leader");
        installation.process(&leader).kill();
        wait_until_suspect(installation, &leader);
        upload.finish().ok();
        installation.assert_download("/admin/leader", &digest);
        assert_ne!(installation.leader_of("alpha"), leader);
    });
}

#[test]
fn upload_survives_the_death_of_a_supernode() {
    let mut installation = Installation::start_with(Shape::ONE_CLUSTER, SMALL_CHUNKS);
    let digest = installation.generate(SOURCE_BYTES, 3);
    let leader = installation.leader_of("names");
    let upload = PausedUpload::begin(&installation, &installation.source(), "/admin/f");
    installation.process(&leader).kill();
    upload.finish().ok();
    installation.assert_download("/admin/f", &digest);
    installation.restart(&leader, &[]);
    installation.wait_until_healthy();
    installation.assert_download("/admin/f", &digest);
}

#[test]
#[ignore = "soak"]
#[allow(clippy::disallowed_methods, reason = "time that passes is the fault here")]
fn upload_survives_a_suspension_of_all_processes() {
    let installation = Installation::start_with(Shape::ONE_CLUSTER, SMALL_CHUNKS);
    let digest = installation.generate(SOURCE_BYTES, 6);
    let upload = PausedUpload::begin(&installation, &installation.source(), "/admin/f");
    // Suspends all processes, as when a laptop is closed.
    let servers = installation.processes.iter().filter_map(|process| process.pid);
    let all: Vec<u32> = servers.chain([upload.child.id()]).collect();
    all.iter().for_each(|pid| signal(*pid, "STOP"));
    std::thread::sleep(STANDSTILL);
    all.iter().for_each(|pid| signal(*pid, "CONT"));
    upload.finish().ok();
    installation.assert_download("/admin/f", &digest);
    installation.wait_until_healthy();
}

#[test]
fn a_client_that_dies_leaves_nothing_visible_and_its_upload_is_abandoned() {
    let silence = [
        // The timeouts allow for a busy machine, which can take seconds to store a chunk.
        ("DBFS__CHUNKSERVER__TIMINGS__GRANT_LIFETIME", "10s"),
        ("DBFS__CHUNKSERVER__TIMINGS__UPLOAD_SILENCE_MAX", "10s"),
    ];
    let installation = Installation::with_one_supernode(Shape::ONE_CLUSTER, &[SMALL_CHUNKS, &silence].concat());
    let digest = installation.generate(SOURCE_BYTES, 4);
    let mut upload = PausedUpload::begin(&installation, &installation.source(), "/admin/f");
    upload.child.kill().unwrap();
    upload.child.wait().unwrap();
    assert_eq!(installation.run(["stat", "/admin/f"]).code, 3);
    installation.wait_for_status("the upload to be abandoned", |it| it["uploads_open"] == 0);
    assert_eq!(installation.run(["stat", "/admin/f"]).code, 3);
    installation.run(["upload", &installation.source(), "/admin/f"]).ok();
    installation.assert_download("/admin/f", &digest);
}

#[test]
#[ignore = "soak"]
fn an_emptied_disk_is_a_new_node_and_the_old_one_is_retired() {
    let mut installation = Installation::with_one_supernode(Shape::ONE_CLUSTER, DEAD_SOON);
    let digest = installation.upload("/admin/f", 3 << 20, 5);
    installation.wipe("alpha-3");
    let before = ids(&installation);
    installation.restart("alpha-3", &[]);
    until("the emptied node to have joined under a new id", || {
        let new: Vec<u64> = ids(&installation).into_iter().filter(|id| !before.contains(id)).collect();
        new.len() == 1
    });
    installation.assert_download("/admin/f", &digest);
    until("the old node id to be retired", || retire_dead_nodes(&installation) == 1);
    // The new node becomes a voter now, long before a silent voter would be replaced automatically.
    installation.wait_until_healthy();
}

/// The databases are restored from the other members, and the node keeps its chunks.
#[test]
fn members_with_damaged_databases_fetch_them_from_the_others() {
    let mut installation = Installation::start(Shape::ONE_CLUSTER);
    let digest = installation.upload("/admin/f", 3 << 20, 6);
    let before = ids(&installation);
    let node = &installation.follower_of("alpha");
    let supernode = &installation.follower_of("names");
    let mut damaged = Vec::new();
    for (name, file) in [(node, "data/group/log.db"), (supernode, "data/state-1.db")] {
        installation.process(name).kill();
        let path = installation.data().join(name).join(file);
        std::fs::write(&path, vec![0xa5; 100_000]).unwrap();
        std::fs::remove_file(path.with_extension("db-wal")).unwrap();
        damaged.push(path);
        installation.restart(name, &[]);
    }
    until("the databases to be replaced", || {
        let is_damaged = |path: &PathBuf| std::fs::read(path).is_ok_and(|bytes| bytes.starts_with(&[0xa5]));
        !damaged.iter().any(is_damaged)
    });
    installation.wait_until_healthy();
    assert_eq!(ids(&installation), before, "the nodes keep their ids");
    installation.assert_download("/admin/f", &digest);
}

/// Retires all dead nodes, which are the old identities of machines that lost their disks. Returns how many were
/// retired.
pub(crate) fn retire_dead_nodes(installation: &Installation) -> usize {
    let nodes = installation.nodes().unwrap_or_default();
    let dead = nodes.iter().filter(|node| node["state"] == "dead");
    let retire = |node: &Value| {
        let number = format!("alpha/{}", node["node"]);
        installation.run(["node", "decommission", "--force", "--yes", &number]).ok();
    };
    dead.map(retire).count()
}

fn ids(installation: &Installation) -> Vec<u64> {
    installation.nodes().unwrap_or_default().iter().filter_map(|node| node["node"].as_u64()).collect()
}
