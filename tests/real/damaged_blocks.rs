//! Tests that no data is lost if every replica of a chunk is damaged, as long as each block is intact in some replica.

use std::fs::File;
use std::os::unix::fs::FileExt;

use dbfs_tests::{Installation, Shape, until};
use serde_json::Value;

use crate::repair::{damage, find, holders};
use crate::settings::{SCRUB_SOON, SMALL_CHUNKS, SMALL_SEGMENTS};

/// For each test file: its path, its length, and the distance between its damaged blocks. Each file has one chunk.
/// Repair streams the first file. The second is small enough for a pipelined request.
const FILES: [(&str, u64, usize); 2] = [("/admin/large", 3 << 20, 1 << 20), ("/admin/small", 200_000, 64 << 10)];

#[test]
fn two_damaged_copies_on_two_nodes_are_combined() {
    damage_every_copy(2);
}

#[test]
#[ignore = "soak"]
fn three_damaged_copies_on_three_nodes_are_combined() {
    damage_every_copy(3);
}

#[test]
fn block_without_a_checksum_is_verified_with_that_of_the_other_replica() {
    let shape = Shape { supernodes: 1, clusters: 1, nodes: 2 };
    let installation = Installation::start_with(shape, &[SMALL_CHUNKS, SMALL_SEGMENTS].concat());
    installation.run(["heal", "pause"]).ok();
    for (path, length, _) in FILES {
        let digest = installation.upload(path, length, length);
        let first_page = &std::fs::read(installation.source()).unwrap()[..4096];
        // One replica loses its first block, and the other its whole trailer.
        damage(&installation, "alpha-1", first_page);
        let (segment, payload_at) = find(&installation.data().join("alpha-2"), first_page).unwrap();
        let segment = File::options().write(true).open(segment).unwrap();
        segment.write_all_at(&[0; 4096], payload_at + length.next_multiple_of(4096)).unwrap();

        installation.assert_download(path, &digest);
    }
    installation.run(["scrub", "start"]).ok();
    wait_for_findings(&installation, 2 * FILES.len(), "waiting");
    installation.run(["heal", "start"]).ok();
    wait_for_findings(&installation, 2 * FILES.len(), "repaired");
}

fn damage_every_copy(nodes: u32) {
    let shape = Shape { supernodes: 1, clusters: 1, nodes };
    let mut installation = Installation::start_with(shape, &[SMALL_CHUNKS, SMALL_SEGMENTS, SCRUB_SOON].concat());
    installation.run(["bucket", "set", "admin", "--copies", nodes.to_string().as_str()]).ok();
    let mut files = Vec::new();
    for (path, length, step) in FILES {
        let digest = installation.upload(path, length, length);
        files.push((path, digest, std::fs::read(installation.source()).unwrap(), step));
    }
    let all_holders = |installation: &Installation, path: &str| {
        until(&format!("a good copy of {path} on every node"), || {
            holders(installation, path)?.pop().filter(|names| names.len() == nodes as usize)
        })
    };
    let names = FILES.map(|(path, _, _)| all_holders(&installation, path));
    installation.run(["heal", "pause"]).ok();
    installation.kill_all();
    for ((_, _, content, step), names) in files.iter().zip(&names) {
        for (intact, node) in names.iter().enumerate() {
            for at in (0..names.len()).filter(|place| *place != intact).map(|place| place * step) {
                damage(&installation, node, &content[at..at + 4096]);
            }
        }
    }
    installation.start_missing();

    let found = wait_for_findings(&installation, FILES.len() * nodes as usize, "waiting");
    for ((path, _, _), names) in FILES.iter().zip(&names) {
        assert!(names.iter().all(|node| found.iter().any(|copy| copy["path"] == *path && copy["node"] == *node)));
    }
    let text = installation.run(["scrub", "status"]).ok().out;
    assert!(text.contains("/admin/small") && text.contains("waiting"), "{text}");
    let check_files = || files.iter().for_each(|(path, digest, _, _)| installation.wait_for_download(path, digest));
    check_files();

    installation.run(["heal", "start"]).ok();
    wait_for_findings(&installation, found.len(), "repaired");
    for (path, _, _) in FILES {
        all_holders(&installation, path);
    }
    check_files();
}

/// Waits until `scrub status` lists `count` damaged replicas. Each must be in `state` and show its file's path.
fn wait_for_findings(installation: &Installation, count: usize, state: &str) -> Vec<Value> {
    until(&format!("{count} damaged copies in state {state}"), || {
        let status = installation.try_run(["scrub", "status", "--json"])?.json();
        let copies = status["scrub"]["damaged_copies"].as_array()?;
        let is_listed = |copy: &Value| copy["state"] == state && copy["path"].is_string();
        (copies.len() == count && copies.iter().all(is_listed)).then(|| copies.clone())
    })
}
