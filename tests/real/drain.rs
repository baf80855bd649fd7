//! Nodes and disks are drained, removed and added under client load.

use std::process::Stdio;

use dbfs_tests::{Installation, Shape, digest_of, signal, until, write_generated};

use crate::paused_upload::{PausedUpload, SOURCE_BYTES};
use crate::restart::upload_during;
use crate::settings::{DROP_SOON, SMALL_CHUNKS, SMALL_SEGMENTS};

const FOUR_NODES: Shape = Shape { supernodes: 3, clusters: 1, nodes: 4 };

/// Checks the `count` files of [`upload_during`].
fn check_uploads(installation: &Installation, count: usize, digest: &str) {
    let back = installation.scratch().join("back");
    installation.run(["download", "-r", "/admin/during", back.to_str().unwrap()]).ok();
    for number in 0..count {
        assert_eq!(digest_of(&back.join(number.to_string())), digest, "{number}");
    }
}

#[test]
fn a_node_is_drained_under_load_switched_off_and_retired() {
    let mut installation =
        Installation::with_one_supernode(FOUR_NODES, &[SMALL_CHUNKS, SMALL_SEGMENTS, DROP_SOON].concat());
    let file = |name: &str| installation.scratch().join(name).to_str().unwrap().to_owned();
    let [large, small] = ["large", "small"].map(file);
    let digest = write_generated(large.as_ref(), SOURCE_BYTES, 1);
    let small_digest = write_generated(small.as_ref(), 300_000, 2);
    installation.run(["upload", &large, "/admin/before"]).ok();
    let paused = PausedUpload::begin(&installation, &large, "/admin/across");

    let victim = installation.leader_of("alpha");
    let count = upload_during(&installation.caller(), &small, || {
        installation.run(["node", "drain", "--wait", &victim]).ok();
    });
    assert!(count > 0);
    installation.process(&victim).kill();

    paused.finish().ok();
    for path in ["/admin/before", "/admin/across"] {
        installation.assert_download(path, &digest);
    }
    check_uploads(&installation, count, &small_digest);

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
    let installation = Installation::with_one_supernode(Shape::ONE_CLUSTER, &[SMALL_SEGMENTS, DROP_SOON].concat());
    let digest = installation.upload("/admin/f", 3 << 20, 1);
    let node = installation.find("alpha-1");
    let before = std::fs::read_to_string(&node.config).unwrap();
    let added = installation.scratch().join("second disk");
    let (start, old) = before.split_once("    directories:\n").unwrap();
    let (old, rest) = old.split_once("  supernodes:\n").unwrap();
    let new = format!("    - path: {}\n", added.display());
    let configure = |disks: &str| {
        std::fs::write(&node.config, format!("{start}    directories:\n{disks}  supernodes:\n{rest}")).unwrap();
        signal(node.pid.unwrap(), "HUP");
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
    let digest = installation.generate(300_000, 2);
    let name = &installation.follower_of("alpha");
    // After its data directory is deleted, the process joins as a new node.
    installation.wipe(name);
    let count = upload_during(&installation.caller(), &installation.source(), || {
        installation.restart(name, &[]);
        until("the new node to have chunks", || {
            let node =
                installation.nodes()?.into_iter().find(|node| node["name"] == *name && node["state"] == "live")?;
            (node["copies"].as_u64()? >= 10).then_some(())
        });
    });
    check_uploads(&installation, count, &digest);
}
