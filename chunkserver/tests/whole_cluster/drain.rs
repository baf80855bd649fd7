//! Tests that no data is lost when a node is drained, switched off and retired.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::files::v1::ChunkLocation;
use proto::names::v1::{DiskStatus, NodeState, NodeStatus, NodeVerb};
use proto::registry::v1::NodeOrder;

use super::installation::{CHUNK, Installation, content, published, shorten_drop_delay};

/// The last reported status of the node `id`.
fn status(installation: &Installation, id: u64) -> Option<NodeStatus> {
    installation.names.received(|received| {
        let nodes = &received.status.as_ref()?.nodes;
        nodes.iter().find(|node| node.member.as_ref().is_some_and(|member| member.node_id == id)).cloned()
    })
}

async fn order(installation: &Installation, node_id: u64, verb: NodeVerb, disk_id: Bytes) {
    let order = NodeOrder { node_id, verb: verb.into(), disk_id, ..NodeOrder::default() };
    let number = installation.names.order(order);
    let outcome = || installation.names.received(|received| received.last_order.clone());
    installation.eventually("the order's outcome", || outcome().number == number).await;
    assert_eq!(outcome().refused, None, "{verb:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_is_drained_switched_off_and_retired() {
    let mut installation = Installation::start_with(shorten_drop_delay).await;
    let sent = content(1, 12 * CHUNK + 9);
    let request = installation.send_to_all_nodes(1, &sent).await;
    published(installation.seal(&request).await);
    // This upload has begun before the drain and ends after it.
    let late = content(2, 6 * CHUNK);
    let mut late_request = installation.send_to_all_nodes(2, &late).await;

    let (leader, id) = (installation.leader(), installation.leader_id());
    order(&installation, id, NodeVerb::Drain, Bytes::new()).await;
    let may_be_off = || {
        let node = status(&installation, id).unwrap();
        node.state() == NodeState::Drained && node.needed_because.is_empty()
    };
    installation.eventually("the node is drained", may_be_off).await;
    assert_ne!(installation.leader(), leader, "another node leads");
    installation.stop_node(leader).await;

    let other = (leader + 1) % 3;
    published(installation.seal_from_copies(2, &mut late_request).await);
    for (version, bytes) in [(1, &sent), (2, &late)] {
        let chunks = installation.manifest(other, version).await.unwrap().chunks;
        for chunk in &chunks {
            let stored = chunk.replicas.iter().map(|replica| replica.node_id).filter(|node| *node != id);
            assert_eq!(stored.collect::<BTreeSet<_>>().len(), 2, "{chunk:?}");
        }
        assert!(installation.read(other, version).await == *bytes);
    }

    order(&installation, id, NodeVerb::Decommission, Bytes::new()).await;
    installation.eventually("the node is no longer a member", || status(&installation, id).is_none()).await;
    installation.start_node(leader);
    let failure = installation.wait_for_failure(leader).await;
    let is_retired = matches!(&failure, dbfs_chunkserver::Error::Group(error) if error.retired_member().is_some());
    assert!(is_retired, "{failure:?}");
    assert!(installation.read(other, 1).await == sent);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_is_emptied_and_used_again() {
    let installation = Installation::start_with(shorten_drop_delay).await;
    let sent = content(1, 5 * CHUNK);
    installation.upload(1, &sent).await;
    let holders = |chunks: &[ChunkLocation]| -> BTreeSet<u64> {
        let replicas = chunks.iter().flat_map(|chunk| &chunk.replicas);
        replicas.map(|replica| replica.node_id).collect()
    };
    let chunks = installation.manifest(0, 1).await.unwrap().chunks;
    let id = *holders(&chunks).first().unwrap();
    let disk = || -> DiskStatus { status(&installation, id).unwrap().disks.remove(0) };

    order(&installation, id, NodeVerb::Drain, disk().disk_id).await;
    installation.eventually("the disk is empty", || disk().draining && disk().copies == 0).await;
    assert_eq!(status(&installation, id).unwrap().state(), NodeState::Live, "the disk's node stays live");
    let chunks = installation.manifest(0, 1).await.unwrap().chunks;
    assert!(chunks.iter().all(|chunk| chunk.replicas.len() == 2) && !holders(&chunks).contains(&id));
    assert!(installation.read(0, 1).await == sent);

    installation.eventually("the disk refuses new data", || !disk().refuses_because.is_empty()).await;
    order(&installation, id, NodeVerb::Undrain, disk().disk_id).await;
    installation.eventually("the disk accepts data again", || disk().refuses_because.is_empty()).await;
}
