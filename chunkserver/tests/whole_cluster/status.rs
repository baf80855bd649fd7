//! Tests that the cluster reports misplaced chunks, unreadable chunks and blocked drains.

use common::units::Span;
use proto::names::v1::{NodeVerb, RepairStatus};
use proto::registry::v1::{NodeOrder, RepairOrder, cluster_order::Order};

use super::installation::{CHUNK, Installation, content, published};

const CHUNKS: u64 = 6;

fn repair(installation: &Installation) -> RepairStatus {
    installation.status().repair.unwrap()
}

/// Stores version 1 while `absent` is stopped, so that every chunk is on the two other nodes.
async fn store_without(installation: &mut Installation, absent: usize) -> Vec<u8> {
    installation.stop_node(absent).await;
    installation.wait_for_live_nodes(2).await;
    let sent = content(1, CHUNKS as usize * CHUNK);
    installation.upload(1, &sent).await;
    installation.start_node(absent);
    installation.wait_for_live_nodes(3).await;
    sent
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_on_one_host_are_counted_and_moved() {
    let mut installation = Installation::start_with(|timings| timings.inventory_delay = Span::millis(50)).await;
    let leader = installation.leader();
    let (neighbour, apart) = ((leader + 1) % 3, (leader + 2) % 3);
    let sent = store_without(&mut installation, apart).await;
    assert_eq!(installation.status().misplaced_chunks, Some(0));
    let pause = |paused| Order::Repair(RepairOrder { rebalance_paused: Some(paused), ..RepairOrder::default() });
    installation.order(pause(true)).await;

    // A node without a `host` setting uses its own name as its host name.
    installation.stop_node(neighbour).await;
    installation.nodes[neighbour].config.host = installation.nodes[leader].config.node.clone();
    installation.start_node(neighbour);
    let are_misplaced = |chunks| installation.status().misplaced_chunks == Some(chunks);
    installation.eventually("all chunks are misplaced", || are_misplaced(CHUNKS)).await;
    assert_eq!(repair(&installation).misplaced_held_because, "rebalancing is paused");

    installation.order(pause(false)).await;
    let has_moved = || {
        let status = installation.status();
        status.misplaced_chunks == Some(0) && status.nodes.iter().map(|node| node.copies).sum::<u64>() == 2 * CHUNKS
    };
    installation.eventually("the copies have moved", has_moved).await;
    let name = &installation.nodes[apart].config.node;
    let nodes = installation.status().nodes;
    let node = nodes.iter().find(|node| node.member.as_ref().unwrap().name == *name).unwrap();
    assert_eq!(node.copies, CHUNKS);
    assert!(installation.read(leader, 1).await == sent);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn emptied_disks_are_counted_before_repair_begins() {
    let mut installation = Installation::start_with(|timings| {
        // Repair waits this long for a missing disk, but the status must report the loss without waiting.
        (timings.dead_after, timings.inventory_delay) = (Span::seconds(3600), Span::millis(50));
    })
    .await;
    let leader = installation.leader();
    let sent = content(1, 40 * CHUNK);
    let request = installation.send_to_all_nodes(1, &sent).await;
    published(installation.seal(&request).await);
    let (survivor, chunks) = (installation.leader_id(), installation.manifest(leader, 1).await.unwrap().chunks);
    let lost = chunks.iter().filter(|chunk| chunk.replicas.iter().all(|replica| replica.node_id != survivor)).count();

    for node in [(leader + 1) % 3, (leader + 2) % 3] {
        installation.stop_node(node).await;
        let directory = installation.nodes[node].config.store.directories[0].path.clone();
        std::fs::remove_dir_all(&directory).unwrap();
        std::fs::create_dir(&directory).unwrap();
        installation.start_node(node);
    }
    let is_known = || {
        let status = installation.status();
        assert!(status.under_replicated_chunks <= status.chunks, "{status:?}");
        let repair = status.repair.unwrap();
        let is_complete = status.under_replicated_chunks == 40 && repair.unreadable_unknown_because.is_empty();
        is_complete && repair.unreadable_chunks == lost as u64 && repair.at_risk_chunks == 40
    };
    installation.eventually("the loss is counted", is_known).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocked_drains_give_their_reason() {
    let installation = Installation::start().await;
    installation.upload(1, &content(1, CHUNK)).await;
    let replicas = installation.locate(0, 1, 0).await.replicas;
    let replica = replicas.iter().find(|replica| replica.node_id != installation.leader_id()).unwrap();
    installation.order(Order::Repair(RepairOrder { paused: Some(true), ..RepairOrder::default() })).await;

    let node = NodeOrder { node_id: replica.node_id, verb: NodeVerb::Drain.into(), ..NodeOrder::default() };
    let disk = NodeOrder { disk_id: replica.disk_id.clone(), ..node.clone() };
    let reason = "repair is suspended (an administrator has paused it)";
    installation.order(Order::Node(disk.clone())).await;
    let of_disk = || repair(&installation).blocked_disk_drains.iter().any(|drain| drain.reason.contains(reason));
    installation.eventually("the status explains the blocked disk drain", of_disk).await;
    installation.order(Order::Node(NodeOrder { verb: NodeVerb::Undrain.into(), ..disk })).await;

    installation.order(Order::Node(node)).await;
    let of_node = || installation.status().nodes.iter().any(|node| node.needed_because.contains(reason));
    installation.eventually("the status explains the blocked node drain", of_node).await;
}
