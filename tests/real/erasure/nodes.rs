//! Nodes with fragments fail, are drained, and join.

use dbfs_tests::until;

use super::{ErasureFixture, FILE, LENGTH, holders};
use crate::placement::set_capacity;
use crate::settings::DEAD_SOON;

#[test]
#[ignore = "soak"]
fn stripe_is_readable_without_every_pair_of_its_nodes() {
    // With no spare node, repair cannot move a fragment.
    let mut coded = ErasureFixture::start(6, &[]);
    coded.upload(FILE, LENGTH);
    coded.convert("4+2");
    let stripe = coded.stripe(FILE);
    for (at, first) in stripe.iter().enumerate() {
        for second in &stripe[at + 1..] {
            eprintln!("without {first} and {second}");
            [first, second].into_iter().for_each(|node| coded.installation.process(node).kill());
            coded.assert_readable();
            coded.start_missing();
        }
    }
    coded.wait_until_stored_as("4+2");
    assert_eq!(coded.stripe(FILE), stripe);
}

#[test]
#[ignore = "soak"]
fn drain_moves_fragments_and_is_refused_without_a_spare_node() {
    let mut coded = ErasureFixture::start(4, &[]);
    coded.upload(FILE, LENGTH);
    coded.convert("2+1");
    let stripe = coded.stripe(FILE);
    coded.run(&format!("node drain --wait {}", stripe[0])).ok();
    coded.run(&format!("node drain {}", stripe[1])).refuses("2+1 needs 3 nodes");

    coded.installation.wipe(&stripe[0]);
    coded.wait_until_stored_as("2+1");
    coded.installation.process(&stripe[1]).kill();
    coded.assert_readable();
}

#[test]
#[ignore = "soak"]
fn fragments_whose_only_target_is_full_wait_for_space_and_block_nothing() {
    for (code, capacity) in [("off", None), ("2+1", Some("4GiB"))] {
        let mut coded = ErasureFixture::start(4, DEAD_SOON);
        // This leaves 1 MiB beside the reserve, which is too little for a fragment.
        coded.shrink_disk("alpha-4", 257);
        coded.upload(FILE, 4 << 20);
        coded.convert("2+1");
        coded.installation.wipe("alpha-1");
        until("repair to lack a node", || coded.run("heal status").out.contains("need more nodes"));
        match capacity {
            Some(capacity) => set_capacity(&mut coded.installation, "alpha-4", capacity),
            None => coded.set_policy(code),
        }
        coded.wait_until_stored_as(code);
        coded.assert_readable();
    }
}

/// Codes 12 chunks on three nodes, while `alpha-4` is drained.
fn start_with_empty_node() -> ErasureFixture {
    let chunks =
        [("DBFS__SUPERNODE__LIMITS__CHUNK_BYTES", "1MiB"), ("DBFS__SUPERNODE__LIMITS__CHUNK_BYTES_MIN", "1MiB")];
    let mut coded = ErasureFixture::start(4, &chunks);
    coded.run("node drain --wait alpha-4").ok();
    coded.upload(FILE, 12 << 20);
    coded.convert("2+1");
    coded
}

/// Undrains `alpha-4`, and waits until it has exactly one fragment of every chunk.
fn wait_for_rebalancing(coded: &mut ErasureFixture) {
    coded.retry("node undrain alpha-4");
    until("a fragment of every chunk to move", || {
        coded.chunks(FILE).iter().all(|chunk| holders(&chunk["fragments"]).iter().any(|node| node == "alpha-4"))
    });
    coded.wait_until_stored_as("2+1");
    coded.installation.process("alpha-1").kill();
    coded.assert_readable();
}

#[test]
#[ignore = "soak"]
fn fragments_spread_to_a_new_host() {
    let mut coded = start_with_empty_node();
    coded.installation.restart("alpha-4", &[("DBFS__CHUNKSERVER__HOST", "second")]);
    wait_for_rebalancing(&mut coded);
}

#[test]
#[ignore = "soak"]
fn rebalancing_fills_an_empty_node_without_joining_siblings() {
    let mut coded = start_with_empty_node();
    for node in ["alpha-1", "alpha-2", "alpha-3"] {
        // This leaves 48 MiB beside the reserve, so the disk is still overfull when all possible moves are made.
        set_capacity(&mut coded.installation, node, "304MiB");
    }
    wait_for_rebalancing(&mut coded);
}
