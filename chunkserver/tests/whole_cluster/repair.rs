//! Tests that redundancy is restored automatically.

use std::collections::BTreeSet;

use bytes::Bytes;
use common::error::Kind;
use common::units::Span;
use dbfs_tests::{eventually, transient};
use proto::files::v1::ChunkLocation;
use proto::names::v1::NodeState;

use super::installation::{CHUNK, Installation, content, holders, published, shorten_dead_after, shorten_drop_delay};

/// Waits until every chunk of the version has exactly `wanted` copies on live nodes, and returns the manifest's chunks.
async fn wait_for_copies(wanted: usize, installation: &Installation, node: usize, version: u64) -> Vec<ChunkLocation> {
    eventually(&format!("{wanted} copies of each chunk"), async || {
        let chunks = installation.manifest(node, version).await.unwrap().chunks;
        let live = |chunk: &ChunkLocation| {
            let live = chunk.replicas.iter().filter(|replica| replica.node_state() == NodeState::Live);
            live.map(|replica| replica.node_id).collect::<BTreeSet<_>>().len()
        };
        if chunks.iter().all(|chunk| live(chunk) == wanted && chunk.replicas.len() == wanted) {
            Ok(chunks)
        } else {
            Err(chunks)
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chunks_of_a_dead_node_are_repaired_and_surplus_is_dropped_on_its_return() {
    let mut installation = Installation::start_with(|timings| {
        shorten_dead_after(timings);
        shorten_drop_delay(timings);
    })
    .await;
    let sent = content(1, 20 * CHUNK + 99);
    let request = installation.send_to_all_nodes(1, &sent).await;
    published(installation.seal(&request).await);
    let leader = installation.leader();
    let (dead, alive) = ((leader + 1) % 3, (leader + 2) % 3);
    installation.stop_node(dead).await;
    installation.wait_for_live_nodes(2).await;
    let survivors = holders(&wait_for_copies(2, &installation, leader, 1).await);
    // A follower can still report the dead node as live.
    let repaired = eventually("the follower to apply the repairs", async || {
        let chunks = wait_for_copies(2, &installation, alive, 1).await;
        if holders(&chunks) == survivors { Ok(chunks) } else { Err(chunks) }
    });
    for chunk in repaired.await {
        for copy in 0..2 {
            let read = async || {
                let chunk = installation.locate(alive, 1, chunk.index).await;
                let found = installation.get(&chunk, &chunk.replicas[copy]).await;
                found.inspect_err(|error| assert_eq!(error.kind(), Kind::Stale, "{error:?}"))
            };
            let found = eventually("a read before its grant expires", read).await;
            let at = chunk.index as usize * CHUNK;
            assert!(found == sent[at..at + found.len()] && found.len() as u64 == chunk.length);
        }
    }
    installation.start_node(dead);
    installation.wait_for_live_nodes(3).await;
    wait_for_copies(2, &installation, alive, 1).await;
    assert!(installation.read(alive, 1).await == sent);
}

/// Removes all records of `node` while it is stopped. Afterwards they are missing from its index, but still in the
/// leader's log.
async fn lose_records(installation: &mut Installation, node: usize) {
    installation.stop_node(node).await;
    let directory = installation.nodes[node].config.store.directories[0].path.clone();
    let mut removed = 0;
    for entry in std::fs::read_dir(directory).unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().into_string().unwrap();
        if name.starts_with("segment-") || name.starts_with("checkpoint-") {
            std::fs::remove_file(entry.path()).unwrap();
            removed += 1;
        }
    }
    assert!(removed > 1, "the node had chunks and a checkpoint");
    installation.start_node(node);
    installation.wait_for_live_nodes(3).await;
}

/// Waits until two copies of each chunk of version 1 can be read. Calls `missed` with the grant of each unreadable
/// copy.
pub(crate) async fn wait_for_readable_copies(
    installation: &Installation,
    node: usize,
    sent: &[u8],
    missed: impl AsyncFn(Bytes),
) {
    for index in 0..sent.len().div_ceil(CHUNK) {
        eventually(&format!("two readable copies of chunk {index}"), async || {
            let chunk = installation.locate(node, 1, index as u32).await;
            let (mut found, at) = (0, index * CHUNK);
            for replica in &chunk.replicas {
                let bytes = transient(installation.get(&chunk, replica).await);
                if bytes.is_some_and(|bytes| bytes == sent[at..at + bytes.len()]) {
                    found += 1;
                } else {
                    missed(replica.grant.clone()).await;
                }
            }
            found >= 2
        })
        .await;
    }
}

/// An upload writes two copies, or one if the bucket's replication factor is 1. Repair adds as many further copies as
/// the number of nodes allows. Copies that it cannot place are reported as missing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_match_the_bucket_replication_factor() {
    let installation = Installation::start().await;
    let sent = content(1, 6 * CHUNK + 99);
    for (upload, wanted, acknowledged, found) in [(1, 1, 1, 1), (2, 3, 2, 3), (3, 5, 2, 3), (4, 2, 2, 2)] {
        installation.names.set_copies(wanted);
        let request = installation.send(upload, &sent).await;
        assert!(request.receipts.iter().all(|receipt| receipt.copies.len() == acknowledged));
        let durability = published(installation.seal(&request).await).durability.unwrap();
        assert_eq!((durability.copies as usize, durability.reduced), (acknowledged, wanted == 1));
        let chunks = wait_for_copies(found, &installation, 0, upload).await;
        assert!(chunks.iter().all(|chunk| chunk.copies_wanted == wanted));
    }
    let repair = || installation.status().repair.unwrap();
    installation.eventually("all possible repairs to finish", || repair().left_bytes == 0).await;
    let is_counted = || installation.status().under_replicated_chunks == 7;
    installation.eventually("a count of the chunks that need more nodes", is_counted).await;
    assert!(repair().needs_nodes && repair().at_risk_chunks == 0);
    wait_for_copies(1, &installation, 0, 1).await;
}

/// One node is down while files are written, so its disk is empty when it rejoins. Rebalancing gives its disk an equal
/// share and then stops.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_disk_gets_its_share() {
    let mut installation = Installation::start_with_small_disks(|timings| {
        // Grants last long enough to read the whole file with one manifest.
        (timings.grant_lifetime, timings.drop_delay) = (Span::seconds(30), Span::seconds(30));
        timings.reclaim_period = Span::millis(50);
    })
    .await;
    let empty = (installation.leader() + 1) % 3;
    installation.stop_node(empty).await;
    installation.wait_for_live_nodes(2).await;
    let sent = content(1, 160 * CHUNK);
    installation.upload(1, &sent).await;
    installation.start_node(empty);
    installation.wait_for_live_nodes(3).await;
    let balance = || installation.status().balance.unwrap();
    // The empty disk takes part in rebalancing only after it has been compared with the log.
    let has_share = || installation.status().nodes.iter().all(|node| node.copies > 40);
    let is_even = || {
        let balance = balance();
        has_share() && balance.fullest_permille - balance.emptiest_permille <= 50 && balance.moves.is_empty()
    };
    installation.eventually("balanced disk usage", || balance().fullest_permille > 0 && is_even()).await;
    let chunks = wait_for_copies(2, &installation, empty, 1).await;
    let mut per_node = std::collections::BTreeMap::<u64, usize>::new();
    for replica in chunks.iter().flat_map(|chunk| &chunk.replicas) {
        *per_node.entry(replica.node_id).or_default() += 1;
    }
    assert!(per_node.len() == 3 && per_node.values().all(|count| *count > 40), "{per_node:?}");
    assert!(installation.read(empty, 1).await == sent);
}

/// Some records vanish from a disk, and the node does not notice.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inventory_detects_lost_records_and_repairs_them() {
    let mut installation = Installation::start_with(|timings| timings.inventory_delay = Span::millis(50)).await;
    let sent = content(1, 9 * CHUNK);
    let request = installation.send_to_all_nodes(1, &sent).await;
    published(installation.seal(&request).await);
    let node = (installation.leader() + 1) % 3;
    lose_records(&mut installation, node).await;
    wait_for_readable_copies(&installation, node, &sent, async |_| {}).await;
    wait_for_copies(2, &installation, node, 1).await;
}

/// Records vanish from a disk long before the next inventory, and a reader reports the missing copies.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_copy_reported_by_a_reader_is_repaired() {
    let mut installation = Installation::start_with(|timings| timings.inventory_delay = Span::seconds(3600)).await;
    let sent = content(1, 9 * CHUNK);
    let request = installation.send_to_all_nodes(1, &sent).await;
    published(installation.seal(&request).await);
    let node = (installation.leader() + 1) % 3;
    lose_records(&mut installation, node).await;
    let report = async |grant| installation.report_copy(grant).await;
    wait_for_readable_copies(&installation, node, &sent, report).await;
}
