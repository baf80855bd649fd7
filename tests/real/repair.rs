//! Redundancy is restored automatically after the loss of a node and after damage to a copy.

use std::fs::File;
use std::io::{BufReader, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use dbfs_tests::{Installation, Shape, digest_of, until};
use serde_json::Value;
use walkdir::WalkDir;

use crate::settings::{CHUNK, DEAD_SOON, DROP_SOON, Overrides, SCRUB_SOON, SMALL_CHUNKS, SMALL_SEGMENTS};

/// Starts an installation with one supernode, small chunks and segments, and the given timers.
fn start(shape: Shape, timers: &[Overrides]) -> Installation {
    Installation::with_one_supernode(shape, &[SMALL_CHUNKS, SMALL_SEGMENTS, &timers.concat()].concat())
}

/// The nodes with a copy that can be read, for each chunk of `path`.
pub(crate) fn holders(installation: &Installation, path: &str) -> Option<Vec<Vec<String>>> {
    let placement = installation.try_run(["placement", "--json", path])?.json();
    let copies = |chunk: &Value| {
        let copies = chunk["copies"].as_array().unwrap();
        let stored = copies.iter().filter(|copy| copy["state"] == "stored" && copy["node_state"] == "live");
        stored.map(|copy| copy["name"].as_str().unwrap().to_owned()).collect()
    };
    Some(placement["chunks"].as_array()?.iter().map(copies).collect())
}

/// Waits until each chunk has exactly two copies, none of them on `without`.
fn wait_for_two_copies(installation: &Installation, path: &str, without: &str) {
    until(&format!("two copies of each chunk of {path}"), || {
        let holders = holders(installation, path)?;
        let is_whole = |nodes: &Vec<String>| nodes.len() == 2 && !nodes.iter().any(|node| node == without);
        holders.iter().all(is_whole).then_some(())
    });
}

#[test]
#[ignore = "soak"]
fn outage_suspends_repair_until_an_administrator_forces_it() {
    let mut installation = Installation::start_with(
        Shape { supernodes: 1, clusters: 1, nodes: 5 },
        &[SMALL_CHUNKS, SMALL_SEGMENTS, DEAD_SOON].concat(),
    );
    let files = installation.generate_directory("files", 40, |_| 40_000);
    installation.run(["upload", "-r", files.to_str().unwrap(), "/admin/files"]).ok();
    let leader = installation.leader_of("alpha");
    let all = until("the nodes", || installation.nodes());
    let mut others: Vec<&Value> = all.iter().filter(|node| node["name"] != leader.as_str()).collect();
    others.sort_by_key(|node| node["voter"] == true);
    let names: Vec<&str> = others.iter().map(|node| node["name"].as_str().unwrap()).collect();
    let (lost, left) = (&names[..2], [names[2], names[3], &leader]);
    // Pause repair, so that copying does not begin before the second node dies.
    installation.run(["heal", "pause"]).ok();
    lost.iter().for_each(|name| installation.process(name).kill());
    until("both nodes to be declared dead", || {
        (installation.nodes()?.iter().filter(|node| node["state"] == "dead").count() == 2).then_some(())
    });
    let sum = |metric| left.iter().map(|node| installation.metric(node, metric)).sum::<f64>();
    let before = sum("dbfs_data_copied_bytes_total");
    installation.run(["heal", "start"]).ok();
    until("the outage to be shown", || installation.run(["status"]).out.contains("2 of 5 nodes were lost"));
    // Let each node send several heartbeats, because any repair work would be offered in the replies.
    let steps = sum("dbfs_loop_steps_total");
    until("more steps of the background loops", || sum("dbfs_loop_steps_total") > steps + 100.0);
    assert_eq!(sum("dbfs_data_copied_bytes_total"), before);
    installation.run(["heal", "start", "--force"]).ok();
    until("copies to be made", || sum("dbfs_data_copied_bytes_total") > before);
}

#[test]
fn chunks_of_a_dead_node_are_repaired_and_surplus_is_dropped_on_its_return() {
    let mut installation = start(Shape::ONE_CLUSTER, &[DEAD_SOON, DROP_SOON]);
    let small = installation.generate_directory("small", 200, |number| 1 + number * 997);
    let digest = installation.upload("/admin/large", 3 * CHUNK + 1, 1);
    installation.run(["upload", "-r", small.to_str().unwrap(), "/admin/small"]).ok();
    let victim = &installation.follower_of("alpha");
    installation.process(victim).kill();
    until("every chunk to be fully replicated", || {
        let victim = installation.node(victim)?;
        let cluster = installation.status()?["clusters"][0].clone();
        (victim["state"] == "dead" && cluster["under_replicated_chunks"] == 0).then_some(())
    });
    wait_for_two_copies(&installation, "/admin/large", victim);
    installation.assert_download("/admin/large", &digest);

    installation.restart(victim, &[]);
    installation.wait_until_healthy();
    wait_for_two_copies(&installation, "/admin/large", "");
    let back = installation.scratch().join("back-small");
    installation.run(["download", "-r", "/admin/small", back.to_str().unwrap()]).ok();
    for number in 0..200 {
        let name = number.to_string();
        assert_eq!(digest_of(&back.join(&name)), digest_of(&small.join(&name)), "{name}");
    }
}

/// The drain copies nothing, so only the verification reads the remaining replicas.
#[test]
fn surplus_replica_repairs_the_remaining_ones_before_it_is_dropped() {
    let mut installation = start(Shape::ONE_CLUSTER, &[]);
    installation.run(["bucket", "set", "admin", "--copies", "3"]).ok();
    let digest = installation.upload("/admin/f", 200_000, 1);
    let names = until("three replicas", || holders(&installation, "/admin/f")?.pop().filter(|names| names.len() == 3));
    for node in &names[1..] {
        damage(&installation, node, &std::fs::read(installation.source()).unwrap()[..4096]);
    }
    installation.run(["node", "drain", "--wait", &names[0]]).ok();
    installation.process(&names[0]).kill();
    installation.assert_download("/admin/f", &digest);
}

/// The node comes back while its chunks are being copied.
#[test]
#[ignore = "soak"]
fn a_node_returns_while_it_is_replaced() {
    let mut installation = start(Shape::ONE_CLUSTER, &[DEAD_SOON, DROP_SOON]);
    let digest = installation.upload("/admin/f", 12 * CHUNK, 5);
    let leader = installation.leader_of("alpha");
    let victim =
        &holders(&installation, "/admin/f").unwrap().concat().into_iter().find(|name| *name != leader).unwrap();
    installation.process(victim).kill();
    // Check a counter, because all copying can begin and end between two reports of the cluster.
    let others = ["alpha-1", "alpha-2", "alpha-3"].into_iter().filter(|name| name != victim);
    let has_copied = |name| installation.metric(name, "dbfs_data_copied_bytes_total") > 0.0;
    until("copies to have begun", || others.clone().any(has_copied));
    installation.restart(victim, &[]);
    installation.wait_until_healthy();
    wait_for_two_copies(&installation, "/admin/f", "");
    installation.assert_download("/admin/f", &digest);
}

/// The only copy of a file is on a node that is down.
#[test]
fn unreadable_files_are_listed() {
    let mut installation = start(Shape::ONE_CLUSTER, &[DEAD_SOON]);
    installation.generate(300_000, 9);
    let source = &installation.source();
    installation.run(["upload", source, "/admin/safe"]).ok();
    installation.run(["bucket", "set", "admin", "--copies", "1"]).ok();
    let leader = installation.leader_of("alpha");
    let mut paths = (0..).map(|number| format!("/admin/single/{number}"));
    let (lost, victim) = until("a single copy on a node other than the leader", || {
        let path = paths.next()?;
        installation.run(["upload", source, &path]).ok();
        let holder = holders(&installation, &path)?.concat().pop()?;
        (holder != leader).then_some((path, holder))
    });
    assert_eq!(installation.run(["heal", "status", "--files"]).ok().out, "");
    installation.process(&victim).kill();
    until("`heal status` to list the file", || {
        let named = installation.try_run(["heal", "status", "--files"])?.out;
        assert!(!named.contains("/admin/safe"), "{named}");
        named.lines().any(|path| path == lost).then_some(())
    });
    let told = installation.run(["status"]).out;
    assert!(told.contains("no copy that can be read"), "{told}");
    // The file is lost only once an administrator gives up on its node, and only until the node returns.
    assert_eq!(installation.run(["heal", "write-off", "--yes", "--json"]).ok().json()["files"], 0);
    installation.run(["heal", "start", "--force"]).ok();
    until("the loss", || installation.run(["stat", "--json", &lost]).ok().json()["lost"] == true);
    assert_eq!(installation.run(["cat", &lost]).code, 8);
    installation.restart(&victim, &[]);
    until("no unreadable files", || installation.try_run(["heal", "status", "--files"])?.out.is_empty().then_some(()));
}

/// Two of the three nodes with a file are lost permanently, and with them the cluster's majority.
#[test]
fn a_file_with_three_copies_outlives_two_nodes() {
    let mut installation = start(Shape::ONE_CLUSTER, &[]);
    let set = installation.run(["bucket", "set", "admin", "--copies", "3"]).ok();
    assert!(set.out.contains("3 copies of each file that is uploaded from now on"), "{}", set.out);
    let digest = installation.upload("/admin/f", CHUNK + CHUNK / 8, 3);
    until("three copies of each chunk", || {
        let holders = holders(&installation, "/admin/f")?;
        holders.iter().all(|nodes| nodes.len() == 3).then_some(())
    });
    for victim in ["alpha-1", "alpha-3"] {
        installation.process(victim).kill();
    }
    installation.assert_download("/admin/f", &digest);
}

/// Searches the files below `directory` for the bytes of `page`. Returns the file and the offset.
pub(crate) fn find(directory: &Path, page: &[u8]) -> Option<(PathBuf, u64)> {
    let mut files = WalkDir::new(directory).into_iter().flatten().filter(|entry| entry.file_type().is_file());
    files.find_map(|file| position(file.path(), page).map(|at| (file.into_path(), at)))
}

/// Only page-aligned offsets are searched, because the payloads of large records are page-aligned.
fn position(file: &Path, page: &[u8]) -> Option<u64> {
    // A file that was deleted meanwhile holds nothing.
    let mut file = BufReader::with_capacity(1 << 20, File::open(file).ok()?);
    let mut read = vec![0; page.len()];
    let mut at = 0;
    while file.read_exact(&mut read).is_ok() {
        if read == page {
            return Some(at);
        }
        at += page.len() as u64;
    }
    None
}

/// Changes a byte of the page on the disks of `node`, and returns the damaged page.
pub(crate) fn damage(installation: &Installation, node: &str, page: &[u8]) -> Vec<u8> {
    let (file, at) = find(&installation.data().join(node), page).expect("the node has the record");
    let mut damaged = page.to_vec();
    damaged[9] ^= 1;
    let file = File::options().write(true).open(file).unwrap();
    file.write_all_at(&damaged, at).unwrap();
    damaged
}

/// Removes the records of a node whose process does not run.
fn remove_records(directory: &Path) {
    for entry in std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap()) {
        let name = entry.file_name().into_string().unwrap();
        if entry.path().is_dir() {
            remove_records(&entry.path());
        } else if name.starts_with("segment-") || name.starts_with("checkpoint-") {
            std::fs::remove_file(entry.path()).unwrap();
        }
    }
}

/// A node has silently lost its records. The other nodes serve the readers. Copies that readers find missing are
/// repaired long before an inventory or the scrubber would notice.
#[test]
#[ignore = "soak"]
fn missing_copies_reported_by_readers_are_repaired() {
    // Use long timers, so that neither an inventory nor the node's restart triggers repair.
    let patient =
        &[("DBFS__CHUNKSERVER__TIMINGS__INVENTORY_DELAY", "2h"), ("DBFS__CHUNKSERVER__TIMINGS__DEAD_AFTER", "2m")];
    let mut installation = start(Shape::ONE_CLUSTER, &[DROP_SOON, patient]);
    let source = installation.generate_directory("source", 16, |_| 1 << 20);
    let back = installation.scratch().join("back");
    installation.run(["upload", "-r", source.to_str().unwrap(), "/admin/d"]).ok();
    let leader = installation.leader_of("alpha");
    let of_file = |number| holders(&installation, &format!("/admin/d/{number}")).unwrap()[0][0].clone();
    let copies: Vec<String> = (0..16).map(of_file).collect();
    // Choose the node that is listed first for the most chunks, because readers try the first copy first. A node that
    // has just joined may never be listed first.
    let others = ["alpha-1", "alpha-2", "alpha-3"].into_iter().filter(|name| *name != leader);
    let victim = others.max_by_key(|name| copies.iter().filter(|copy| copy == name).count()).unwrap();
    installation.process(victim).kill();
    remove_records(&installation.data().join(victim));
    installation.restart(victim, &[]);
    installation.wait_until_healthy();

    let missed = until(&format!("a reader to report a missing copy on {victim}"), || {
        let ran = installation.run(["download", "-r", "--json", "/admin/d", back.to_str().unwrap()]).ok();
        std::fs::remove_dir_all(&back).unwrap();
        let is_missed = |file: &Value| file["bad_copies"].as_array().is_some_and(|bad| !bad.is_empty());
        Some(ran.rows().into_iter().filter(is_missed).collect::<Vec<Value>>()).filter(|missed| !missed.is_empty())
    });
    for file in missed {
        let name = Path::new(file["path"].as_str().unwrap()).file_name().unwrap().to_owned();
        let page = std::fs::read(source.join(&name)).unwrap()[..4096].to_vec();
        until(&format!("two copies of {name:?}"), || {
            let nodes = ["alpha-1", "alpha-2", "alpha-3"].map(|node| installation.data().join(node));
            let copies = nodes.iter().filter(|node| find(node, &page).is_some()).count();
            copies == 2
        });
    }
}

/// The copy that readers try first is damaged. A read finds the damage, and the copy is replaced. The same then happens
/// a second time.
#[test]
#[ignore = "soak"]
fn a_damaged_copy_is_replaced() {
    let installation = start(Shape::ONE_CLUSTER, &[DROP_SOON]);
    let digest = installation.upload("/admin/f", 3 << 20, 7);
    let page = std::fs::read(installation.source()).unwrap()[..4096].to_vec();
    for _ in 0..2 {
        wait_for_two_copies(&installation, "/admin/f", "");
        let node = holders(&installation, "/admin/f").unwrap()[0][0].clone();
        let damaged = damage(&installation, &node, &page);
        // A hedged read may use the other copy, so repeat until a read finds the damage.
        until(&format!("the damaged copy on {node} to be replaced"), || {
            installation.assert_download("/admin/f", &digest);
            find(&installation.data().join(&node), &damaged).is_none()
        });
    }
    installation.wait_until_healthy();
}

/// The scrubber finds a damaged copy that no client reads.
#[test]
fn scrubbing_finds_and_replaces_unread_corruption() {
    let installation = start(Shape::ONE_CLUSTER, &[DROP_SOON, SCRUB_SOON]);
    installation.upload("/admin/f", 3 << 20, 8);
    let page = std::fs::read(installation.source()).unwrap()[..4096].to_vec();
    let node = holders(&installation, "/admin/f").unwrap()[0][0].clone();
    let damaged = damage(&installation, &node, &page);
    until("the damaged copy to be replaced", || find(&installation.data().join(&node), &damaged).is_none());
    wait_for_two_copies(&installation, "/admin/f", "");
}
