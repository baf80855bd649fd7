//! Tests uploads and downloads on complete chunkservers, while nodes fail and return.

use std::time::Duration;

use common::error::Kind;
use common::units::Span;
use dbfs_tests::eventually;
use proto::nodes::v1::InventoryRequest;

use super::installation::{CHUNK, Installation, content, published, shorten_drop_delay};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_is_on_two_nodes_and_every_member_knows_where() {
    let installation = Installation::start().await;
    let sent = content(1, 5 * CHUNK + 99);
    let published = installation.upload(1, &sent).await;
    let durability = published.durability.unwrap();
    assert_eq!((durability.copies, durability.hosts, durability.zones), (2, 2, 2));
    assert!(!durability.reduced);
    assert_eq!(published.places.iter().map(|place| place.chunks).sum::<u32>(), 12);
    for node in 0..3 {
        assert!(installation.read(node, 1).await == sent, "node {node}");
        let manifest = installation.manifest(node, 1).await.unwrap();
        for chunk in &manifest.chunks {
            assert_eq!(chunk.replicas.len(), 2);
            for replica in &chunk.replicas {
                let found = installation.get(chunk, replica).await.unwrap();
                assert_eq!(found.len() as u64, chunk.length);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn uploads_continue_after_leader_failover() {
    let mut installation = Installation::start().await;
    let done = content(1, 100);
    installation.upload(1, &done).await;
    // This upload is in progress when the leader stops.
    let under_way = content(2, 4 * CHUNK);
    let mut begun = installation.send(2, &under_way).await;
    let leader = installation.leader();
    installation.stop_node(leader).await;
    published(installation.seal_from_copies(2, &mut begun).await);
    published(installation.outcome(1).await);
    let reader = (leader + 1) % 3;
    assert!(installation.read(reader, 2).await == under_way);
    let fresh = content(3, 2 * CHUNK);
    installation.upload(3, &fresh).await;

    installation.start_node(leader);
    installation.wait_for_live_nodes(3).await;
    assert!(installation.read(leader, 3).await == fresh);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_recovers_after_replies_to_the_leader_are_held_up() {
    let installation = Installation::start().await;
    let done = content(1, 2 * CHUNK);
    installation.upload(1, &done).await;
    let leader = installation.leader();
    // The others receive the leader's heartbeats, so none of them starts an election.
    let others = || (0..3).filter(|node| *node != leader);
    others().for_each(|node| installation.nodes[node].mute.hold());
    installation.eventually("the leader to step down", || !installation.leads(leader)).await;
    others().for_each(|node| installation.nodes[node].mute.release());
    installation.eventually("a leader to be elected", || (0..3).any(|node| installation.leads(node))).await;
    let sent = content(2, 3 * CHUNK);
    installation.upload(2, &sent).await;
    assert!(installation.read(leader, 2).await == sent);
}

/// The old leader is cut off while the other nodes elect a new leader. The old leader must not report that a version
/// does not exist, or that a stored chunk is dead.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deposed_leader_gives_no_definite_answers() {
    let installation = Installation::start().await;
    let old = installation.leader();
    let control = |node: usize| &installation.nodes[node].config.listen.control;
    let others = || (0..3).filter(|node| *node != old);
    let mut nodes = installation.node_client(old);
    let inventory = InventoryRequest {
        cluster_id: installation.cluster_id().bytes().to_vec().into(),
        node_id: installation.leader_id(),
        ..InventoryRequest::default()
    };
    nodes.report_inventory(inventory.clone()).await.unwrap();
    installation.cuts.isolate(control(old), others().map(control));
    // Ask the old leader at once, while it still considers itself the leader.
    let judging = nodes.report_inventory(inventory);
    let judged = installation.clock.timeout(Duration::from_secs(1), judging).await;
    assert!(!matches!(judged, Some(Ok(_))), "{judged:?}");
    installation
        .eventually("a new leader", || !installation.leads(old) && others().any(|node| installation.leads(node)))
        .await;
    let sent = content(1, 2 * CHUNK);
    installation.upload(1, &sent).await;
    // `manifest` retries as long as the node answers with a transient error.
    let asking = installation.manifest(old, 1);
    let asked = installation.clock.timeout(Duration::from_secs(1), asking).await;
    assert!(asked.is_none(), "{asked:?}");
    for node in others() {
        assert!(installation.manifest(node, 1).await.is_ok());
    }
    installation.cuts.heal();
    assert!(installation.read(old, 1).await == sent);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chunks_on_a_lost_node_are_sent_again_from_their_other_copy() {
    let mut installation = Installation::start().await;
    let sent = content(1, 6 * CHUNK);
    let mut request = installation.send_to_all_nodes(1, &sent).await;
    let lost = (installation.leader() + 1) % 3;
    installation.stop_node(lost).await;
    installation.wait_for_live_nodes(2).await;
    let lost_name = &installation.nodes[lost].config.node;
    let published = published(installation.seal_from_copies(1, &mut request).await);
    assert!(published.places.iter().all(|place| &place.node != lost_name));
    assert!(installation.read(installation.leader(), 1).await == sent);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn file_survives_a_restart_of_all_nodes() {
    let mut installation = Installation::start().await;
    let sent = content(1, 3 * CHUNK + 1);
    let request = installation.send(1, &sent).await;
    published(installation.seal(&request).await);
    for node in 0..3 {
        installation.stop_node(node).await;
    }
    for node in [2, 0, 1] {
        installation.start_node(node);
    }
    installation.wait_for_live_nodes(3).await;
    for node in 0..3 {
        assert!(installation.read(node, 1).await == sent, "node {node}");
    }
    published(installation.seal(&request).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_released_versions_are_dropped_from_the_disks() {
    let installation = Installation::start_with(|timings| {
        shorten_drop_delay(timings);
        timings.mark_undo_window = Span::millis(10);
    })
    .await;
    let (gone, kept) = (content(1, 2 * CHUNK), content(2, 2 * CHUNK));
    for (upload, bytes) in [(1, &gone), (2, &kept)] {
        installation.upload(upload, bytes).await;
    }
    let before = installation.manifest(0, 1).await.unwrap();
    installation.names.release(1);
    let left: Vec<_> =
        before.chunks.iter().flat_map(|chunk| chunk.replicas.iter().map(move |replica| (chunk, replica))).collect();
    assert_eq!(left.len(), 4);
    for (chunk, replica) in left {
        eventually("the replica is reclaimed", async || installation.get(chunk, replica).await.is_err()).await;
    }
    installation.eventually("two chunks are left", || installation.status().chunks == 2).await;
    let refused = installation.manifest(0, 1).await.unwrap_err();
    assert_eq!(refused.kind, Kind::NotFound);
    assert!(installation.read(1, 2).await == kept);
}

/// Nobody seals or abandons the second upload, and the leader that knew about this upload has stopped.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_leader_finds_orphans_of_an_unfinished_upload() {
    let mut installation = Installation::start_with(|timings| {
        timings.inventory_delay = Span::millis(100);
        timings.inventory_period = Span::millis(200);
        timings.upload_silence_max = Span::seconds(2);
        timings.mark_undo_window = Span::millis(10);
        shorten_drop_delay(timings);
    })
    .await;
    let sent = content(1, 2 * CHUNK);
    installation.upload(1, &sent).await;
    installation.send_chunk(2, 0, &content(2, 100), None).await;
    let leader = installation.leader();
    installation.stop_node(leader).await;
    installation
        .eventually("the orphan is found", || installation.counter_total("dbfs_orphans_found_total") > 0.0)
        .await;
    installation.start_node(leader);
    installation.wait_for_live_nodes(3).await;
    assert!(installation.read(leader, 1).await == sent);
}
