//! Disks fail, vanish and are exchanged, and whole machines are replaced. The stored file must regain two replicas.

use std::path::{Path, PathBuf};

use dbfs_tests::{DiskFault, DiskFaults, Installation, Ran, Shape, until};
use serde_json::Value;

use crate::repair::holders;
use crate::settings::{DEAD_SOON, DROP_SOON, Overrides, SMALL_SEGMENTS};

const NODES: [&str; 3] = ["alpha-1", "alpha-2", "alpha-3"];
const FILE: &str = "/admin/f";

/// An installation with one file of one chunk.
struct SingleFileFixture {
    installation: Installation,
    digest: String,
}

impl SingleFileFixture {
    fn start(timers: Overrides) -> Self {
        let installation =
            Installation::with_one_supernode(Shape::ONE_CLUSTER, &[SMALL_SEGMENTS, DROP_SOON, timers].concat());
        let digest = installation.upload(FILE, 300_000, 1);
        Self { installation, digest }
    }

    fn check_file(&self) {
        self.installation.assert_download(FILE, &self.digest);
    }

    /// Waits until the file is on exactly two live nodes other than `without`, and returns them.
    fn wait_for_two_holders(&self, without: &str) -> Vec<String> {
        until(&format!("two copies on nodes other than '{without}'"), || {
            let mut nodes = holders(&self.installation, FILE)?.concat();
            nodes.retain(|node| node != without);
            (nodes.len() == 2).then_some(nodes)
        })
    }

    fn live_node(&self, name: &str) -> Option<Value> {
        self.installation.nodes()?.into_iter().find(|node| node["name"] == name && node["state"] == "live")
    }

    fn first_disk(&self, node: &str) -> PathBuf {
        self.installation.data().join(node).join("data/chunks")
    }

    /// Whether `dbfs status` has a row for the first disk of `node` with all of `words`.
    fn shows_disk(&self, node: &str, words: &[&str]) -> bool {
        let (status, start) =
            (self.installation.run(["status"]).out, format!("    {} ", self.first_disk(node).display()));
        status
            .lines()
            .filter_map(|line| line.strip_prefix(&start))
            .any(|row| words.iter().all(|word| row.contains(word)))
    }

    fn change_disk(&self, node: &str, verb: &str, path: &Path) -> Ran {
        let config = self.installation.data().join(node).join("config.yaml");
        self.installation.run(["node", "disk", verb, path.to_str().unwrap(), "--config", config.to_str().unwrap()])
    }
}

#[test]
#[ignore = "soak"]
fn an_emptied_directory_is_a_missing_disk_until_it_is_replaced() {
    let mut stored = SingleFileFixture::start(DEAD_SOON);
    let victim = stored.wait_for_two_holders("").remove(0);
    let disk = stored.first_disk(&victim);
    assert!(stored.change_disk(&victim, "replace", &disk).err.contains("is not empty"));
    stored.installation.run(["heal", "stop"]).ok();
    stored.installation.process(&victim).kill();
    std::fs::remove_dir_all(&disk).unwrap();
    std::fs::create_dir(&disk).unwrap();
    stored.installation.restart(&victim, &[]);
    until("the disk to be reported missing", || stored.shows_disk(&victim, &["offline", "is missing"]));
    until("the disk's repair to be planned", || {
        stored.installation.run(["heal", "plan"]).out.contains("1 chunk with 1 of 2 copies: copy")
    });
    until("repair to start", || stored.installation.try_run(["heal", "start"]));
    stored.wait_for_two_holders(&victim);
    assert_eq!(std::fs::read_dir(&disk).unwrap().count(), 0, "the node must not write to the directory");

    stored.change_disk(&victim, "replace", &disk).ok();
    until("the new disk to work", || stored.shows_disk(&victim, &[" ok ", "free", "fsync"]));
    stored.installation.wait_until_healthy();
    stored.check_file();
}

#[test]
fn commands_exchange_the_disk_of_a_running_node() {
    let stored = SingleFileFixture::start(&[]);
    let node = stored.wait_for_two_holders("").remove(0);
    let (old, new) = (stored.first_disk(&node), stored.installation.scratch().join("second disk"));
    assert!(stored.change_disk(&node, "remove", &old).err.contains("the only disk"));
    assert!(stored.change_disk(&node, "add", stored.installation.scratch()).err.contains("contains files"));
    stored.change_disk(&node, "add", &new).ok();
    // Retry, because a drain is refused while another node is silent.
    until("the disk to be removed", || stored.change_disk(&node, "remove", &old).code == 0);
    std::fs::remove_dir_all(&old).unwrap();
    until("the node to have only the new disk", || {
        (stored.live_node(&node)?["disks"][0]["path"] == new.to_str().unwrap()).then_some(())
    });

    // Simulates `umount --lazy` of a disk that the node still has open.
    common::disk::rename_durably(&new, &stored.installation.scratch().join("pulled")).unwrap();
    stored.change_disk(&node, "replace", &new).ok();
    assert!(new.join("identity").exists());
    stored.check_file();
}

#[test]
fn io_error_at_read_write_or_fsync_fails_the_disk_but_not_the_node() {
    let mut stored = SingleFileFixture::start(DEAD_SOON);
    let faults = DiskFaults::prepare(&stored.installation.scratch().join("faults"));
    for node in NODES {
        stored.installation.process(node).environment.extend(faults.environment());
        stored.installation.restart(node, &[]);
    }
    let mut paths = (0..).map(|number| format!("/admin/{number}"));
    // The fsync fault comes last, because it disables the disk until the node is restarted.
    for fault in [DiskFault::Read, DiskFault::Write, DiskFault::Sync] {
        stored.installation.wait_until_healthy();
        let victim = stored.wait_for_two_holders("").remove(0);
        faults.begin(fault, &stored.first_disk(&victim));
        until(&format!("{fault:?} to fail the disk of {victim}"), || {
            match fault {
                DiskFault::Read => drop(stored.installation.run(["scrub", "start"])),
                _ => drop(stored.installation.run(["upload", &stored.installation.source(), &paths.next()?]).ok()),
            }
            stored.check_file();
            stored.shows_disk(&victim, &["failing"]).then_some(())
        });
        stored.wait_for_two_holders(&victim);
        until("the node to be a live voter", || (stored.live_node(&victim)?["voter"] == true).then_some(()));
        faults.end();
    }
    stored.check_file();
}

/// In each round, a machine with a copy loses its data and returns as a new node. `DBFS_REPLACEMENTS` sets the number
/// of rounds.
#[test]
#[ignore = "soak"]
fn machines_are_replaced_one_after_the_other() {
    let rounds = std::env::var("DBFS_REPLACEMENTS").map_or(2, |text| text.parse::<usize>().unwrap());
    let mut stored = SingleFileFixture::start(DEAD_SOON);
    stored.installation.wait_until_healthy();
    let mut survivor = stored.wait_for_two_holders("").remove(0);
    for round in 1..=rounds {
        // Destroy the older copy, so that the file depends on the copy made in the previous round.
        let mut pair = stored.wait_for_two_holders("");
        pair.sort_by_key(|node| *node != survivor);
        let victim = pair.remove(0);
        survivor = pair.remove(0);
        let old = until("the node to be live", || stored.live_node(&victim))["node"].clone();
        stored.installation.wipe(&victim);
        stored.installation.restart(&victim, &[]);
        until("the new node to be live", || {
            let is_new = |node: &Value| node["name"] == victim && node["node"] != old && node["state"] == "live";
            stored.installation.nodes()?.into_iter().find(is_new)
        });
        until("the old node to be retired", || {
            stored.installation.run(["node", "decommission", "--force", "--yes", &format!("alpha/{old}")]);
            let nodes = stored.installation.nodes()?;
            (nodes.len() == NODES.len() && nodes.iter().all(|node| node["node"] != old && node["voter"] == true))
                .then_some(())
        });
        stored.installation.wait_until_healthy();
        stored.wait_for_two_holders("");
        stored.check_file();
        eprintln!("replacement {round}: {victim}, which was node {old}");
    }
}
