//! Nodes and disks are drained, removed and added under client load.

use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};

use dbfs_tests::{Installation, Shape, digest_of, signal, until, write_generated};

use crate::paused_upload::{PausedUpload, SOURCE_BYTES};
use crate::restart::StopOnDrop;
use crate::settings::{DROP_SOON, SMALL_CHUNKS, SMALL_SEGMENTS};

const FOUR_NODES: Shape = Shape { supernodes: 3, clusters: 1, nodes: 4 };

/// Uploads small files until `is_over`, and returns how many.
fn upload_until_stopped(installation: &Installation, source: &str, is_over: &AtomicBool) -> usize {
    let mut count = 0;
    while !is_over.load(Ordering::Relaxed) {
        installation.run(["upload", source, &format!("/admin/during/{count}")]).ok();
        count += 1;
    }
    count
}

#[test]
fn a_node_is_drained_under_load_switched_off_and_retired() {
    let mut installation =
        Installation::with_one_supernode(FOUR_NODES, &[SMALL_CHUNKS, SMALL_SEGMENTS, DROP_SOON].concat());
    let file = |name: &str| installation.scratch().join(name).to_str().unwrap().to_owned();
    let (large, small, back) = (file("large"), file("small"), file("back"));
    let digest = write_generated(large.as_ref(), SOURCE_BYTES, 1);
    let small_digest = write_generated(small.as_ref(), 300_000, 2);
    installation.run(["upload", &large, "/admin/before"]).ok();
    let paused = PausedUpload::begin(&installation, &large, "/admin/across");

    let victim = installation.leader_of("alpha");
    let is_over = AtomicBool::new(false);
    let count = std::thread::scope(|scope| {
        let load = scope.spawn(|| upload_until_stopped(&installation, &small, &is_over));
        let drained = installation.run(["node", "drain", "--wait", &victim]);
        is_over.store(true, Ordering::Relaxed);
        drained.ok();
        load.join().unwrap()
    });
    assert!(count > 0);
    installation.process(&victim).kill();

    paused.finish().ok();
    for path in ["/admin/before", "/admin/across"] {
        installation.assert_download(path, &digest);
    }
    installation.run(["download", "-r", "/admin/during", &back]).ok();
    for number in 0..count {
        assert_eq!(digest_of(&std::path::Path::new(&back).join(number.to_string())), small_digest, "{number}");
    }

    installation.run(["node", "decommission", "--yes", &victim]).ok();
    until("the node to have left", || {
        installation.nodes()?.iter().all(|node| node["name"] != victim.as_str()).then_some(())
    });
    installation.restart(&victim, &[]);
    until("the retired process to exit", || installation.process(&victim).has_exited());
    let log = installation.log_of(&victim);
    assert!(log.contains("was retired from the group permanently"), "{log}");
    rejoin_on_retained_volumes(&mut installation, &victim);
    installation.wait_until_healthy();
}

/// Starts the retired node `name` as a StatefulSet does when it is scaled up again.
fn rejoin_on_retained_volumes(installation: &mut Installation, name: &str) {
    let mut command = installation.command();
    // With `--lifeline`, the process exits with the test, even if the test fails.
    command.args(["chunkserver", "--rejoin-if-retired", "--lifeline", "--config"]);
    command.arg(&installation.process(name).config).stdin(Stdio::piped()).stderr(Stdio::null());
    let mut first = command.spawn().unwrap();
    until("the first process to exit", || first.try_wait().unwrap().is_some());
    assert!(!first.wait().unwrap().success());
    let entries = std::fs::read_dir(installation.data().join(name).join("data")).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let kept = paths.filter(|path| path.to_str().unwrap().contains(".retired-") && path.join("identity").exists());
    assert_eq!(kept.count(), 2, "the old chunk directory and Raft directory must both be kept");
    installation.restart(name, &[]);
    until("the new node to be live", || {
        installation.nodes()?.iter().any(|node| node["name"] == name && node["state"] == "live").then_some(())
    });
}

/// The operator edits the configuration and sends SIGHUP, as `systemctl reload` does.
#[test]
fn disks_are_added_and_removed_while_their_node_runs() {
    let mut installation = Installation::with_one_supernode(Shape::ONE_CLUSTER, &[SMALL_SEGMENTS, DROP_SOON].concat());
    let digest = installation.upload("/admin/f", 3 << 20, 1);
    let (config, pid) = {
        let node = installation.process("alpha-1");
        (node.config.clone(), node.pid.unwrap())
    };
    let before = std::fs::read_to_string(&config).unwrap();
    let added = installation.scratch().join("second disk");
    let (start, old) = before.split_once("    directories:\n").unwrap();
    let (old, rest) = old.split_once("  supernodes:\n").unwrap();
    let new = format!("    - path: {}\n", added.display());
    let configure = |disks: &str| {
        std::fs::write(&config, format!("{start}    directories:\n{disks}  supernodes:\n{rest}")).unwrap();
        signal(pid, "HUP");
    };
    let disks = || -> Option<Vec<String>> {
        let info = installation.try_run(["node", "info", "--json", "alpha-1"])?.json();
        let disks = info["disks"].as_array().unwrap().iter();
        disks.map(|disk| disk["path"].as_str().map(str::to_owned)).collect()
    };
    let first = until("the disks", disks).remove(0);
    configure(&format!("{old}{new}"));
    until("the new disk to be used", || (disks()?.len() == 2).then_some(()));

    // Drain the old disk first, because it still holds chunks or may receive some at any time.
    installation.run(["node", "drain", "--wait", "--disk", &first, "alpha-1"]).ok();
    configure(&new);
    until("the old disk to be released", || (disks()? == [added.to_str().unwrap()]).then_some(()));
    std::fs::remove_dir_all(&first).unwrap();
    installation.assert_download("/admin/f", &digest);
}

/// A new node joins during uploads. It receives chunks at once, and no upload fails.
#[test]
#[ignore = "soak"]
fn a_node_that_joins_under_load_takes_its_share() {
    let mut installation = Installation::with_one_supernode(FOUR_NODES, SMALL_SEGMENTS);
    let small = installation.scratch().join("small").to_str().unwrap().to_owned();
    let digest = write_generated(small.as_ref(), 300_000, 2);
    let name = &installation.follower_of("alpha");
    // After its data directory is deleted, the process joins as a new node.
    installation.wipe(name);
    let (caller, is_over) = (installation.caller(), AtomicBool::new(false));
    let count = std::thread::scope(|scope| {
        let load = scope.spawn(|| {
            let mut count = 0;
            while !is_over.load(Ordering::Relaxed) {
                caller.run(["upload", &small, &format!("/admin/during/{count}")]).ok();
                count += 1;
            }
            count
        });
        let ending = StopOnDrop(&is_over);
        installation.restart(name, &[]);
        until("the new node to have chunks", || {
            let node =
                installation.nodes()?.into_iter().find(|node| node["name"] == *name && node["state"] == "live")?;
            (node["copies"].as_u64()? >= 10).then_some(())
        });
        drop(ending);
        load.join().unwrap()
    });
    let back = installation.scratch().join("back");
    installation.run(["download", "-r", "/admin/during", back.to_str().unwrap()]).ok();
    for number in 0..count {
        assert_eq!(digest_of(&back.join(number.to_string())), digest, "{number}");
    }
}
