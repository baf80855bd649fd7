//! Conversion in both directions, and the conditions that hold it.

use dbfs_tests::until;

use super::{ErasureFixture, FILE, LENGTH, MIB};
use crate::placement::set_capacity;
use crate::settings::{DEAD_SOON, Overrides};

/// A chunk of this size has two rows if K is 4.
const LARGER_CHUNKS: Overrides =
    &[("DBFS__SUPERNODE__LIMITS__CHUNK_BYTES", "8MiB"), ("DBFS__SUPERNODE__LIMITS__CHUNK_BYTES_MIN", "8MiB")];

#[test]
fn coded_bucket_needs_less_space_and_survives_two_destroyed_nodes() {
    let mut coded = ErasureFixture::start(7, &[LARGER_CHUNKS, DEAD_SOON].concat());
    let empty = coded.metric_sum("dbfs_disk_used_bytes");
    for (path, length) in [("/admin/small", 20 << 10), ("/admin/short-row", 4 * MIB + 70_001), (FILE, 8 * MIB + 1)] {
        coded.upload(path, length);
    }
    let bytes: usize = coded.files.values().map(Vec::len).sum();
    let wait_for_usage = |coded: &ErasureFixture, least: usize| {
        until(&format!("the disks to hold {least} % of the content"), || {
            let percent = coded.metric_sum("dbfs_disk_used_bytes").saturating_sub(empty) * 100 / bytes;
            if (least..least + 5).contains(&percent) { Ok(()) } else { Err(percent) }
        });
    };
    wait_for_usage(&coded, 200);

    let status = coded.convert("4+2");
    assert!(status["coded_chunks"] == 4 && status["coded_bytes"] == bytes, "{status}");
    wait_for_usage(&coded, 150);
    coded.wait_for_status("the tolerance", |it| it["tolerance"]["nodes"] == 2 && it["tolerance"]["hosts"] == 0);

    let victims = coded.stripe(FILE);
    let ids = [0, 1].map(|at| coded.retry(&format!("node info --json {}", victims[at])).json()["node"].take());
    victims[..2].iter().for_each(|node| coded.installation.wipe(node));
    coded.assert_readable();

    coded.installation.start_missing();
    for id in ids {
        coded.retry(&format!("node decommission --force --yes alpha/{id}"));
    }
    coded.wait_until_stored_as("4+2");
    coded.installation.wait_until_healthy();

    // Without these two nodes, the file needs both rebuilt fragments.
    coded.stripe(FILE)[4..].iter().for_each(|node| coded.installation.process(node).kill());
    coded.assert_readable();
}

#[test]
fn conversion_that_lowers_the_tolerance_is_held_until_it_is_accepted() {
    const ACCEPT: &str = "bucket set admin --accept-lower-tolerance on";
    let mut coded = ErasureFixture::start(4, &[]);
    coded.installation.restart("alpha-4", &[("DBFS__CHUNKSERVER__HOST", "second")]);
    until("the second host", || coded.retry("node info --json alpha-4").json()["host"] == "second");
    coded.installation.wait_until_healthy();
    coded.upload(FILE, 70_000);
    for (from, to, options, reduction) in
        [("off", "2+2", "--erasure-after 0s", "0 instead of 1 hosts"), ("2+2", "2+1", "", "1 instead of 2 nodes")]
    {
        let explains = |text: &str| ["on hold", reduction, ACCEPT].iter().all(|part| text.contains(part));
        let set = coded.retry(&format!("bucket set admin --erasure {to} {options}"));
        assert!(explains(&set.err), "{set:?}");
        for command in ["status", "heal status", "erasure status"] {
            until(command, || {
                let shown = coded.run(command);
                if explains(&shown.out) { Ok(()) } else { Err(shown) }
            });
        }
        coded.wait_until_stored_as(from);
        assert!(!coded.run(ACCEPT).ok().err.contains("on hold"));
        coded.wait_until_stored_as(to);
        coded.wait_for_status("the end of the hold", |status| status["held_because"].is_null());
        coded.assert_readable();
    }
}

#[test]
#[ignore = "soak"]
fn chunks_follow_every_change_of_the_policy_and_deletion_frees_them() {
    let mut coded = ErasureFixture::start(4, &[]);
    coded.upload(FILE, LENGTH);
    coded.upload("/admin/empty", 0);
    coded.run("bucket set admin --erasure 2+1 --erasure-after 1h").ok();
    let status = coded.run("erasure status --wait --json").ok().json();
    assert_eq!(status["clusters"][0]["waiting_bytes"], LENGTH, "{status}");
    coded.check_placement("off").unwrap();

    for code in ["2+1", "3+1", "off"] {
        assert_eq!(coded.convert(code)["coded_bytes"], if code == "off" { 0 } else { LENGTH });
        coded.assert_readable();
    }
    // Each change arrives before the replaced records of the previous one are dropped.
    for code in ["2+2", "off", "2+2"] {
        coded.set_policy(code);
        until("the conversion", || coded.check_placement(code));
    }
    assert_eq!(coded.upload("/admin/later", 1)["durability"]["copies"], 2);
    coded.wait_until_stored_as("2+2");
    coded.assert_readable();
    coded.upload("/admin/deleted-while-converting", LENGTH);
    coded.delete_all();
}

#[test]
#[ignore = "soak"]
fn conversion_is_held_while_a_disk_is_nearly_full_or_a_node_is_down() {
    let mut coded = ErasureFixture::start(3, &[]);
    let assert_held = |coded: &ErasureFixture, reason: &str| {
        coded.wait_for_status(reason, |status| status["held_because"].as_str().is_some_and(|it| it.contains(reason)));
        assert!(coded.chunks(FILE).iter().all(|chunk| chunk["erasure"].is_null()));
        coded.assert_readable();
    };
    // The disk's reserve takes 256 MiB.
    coded.shrink_disk("alpha-3", 264);
    coded.upload(FILE, LENGTH);
    coded.set_policy("2+1");
    assert_held(&coded, "nearly full");
    coded.run("erasure status --wait").refuses("nearly full");

    coded.installation.process("alpha-3").kill();
    assert_held(&coded, "needs 3 nodes");

    set_capacity(&mut coded.installation, "alpha-3", "4GiB");
    coded.wait_until_stored_as("2+1");
    coded.assert_readable();
}
