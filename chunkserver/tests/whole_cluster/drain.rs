//! Tests that no data is lost when a node is drained, switched off and retired.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::names::v1::{DiskStatus, NodeState, NodeVerb};
use proto::registry::v1::{NodeOrder, cluster_order::Order};

use super::installation::{CHUNK, Installation, content, holders, published, shorten_drop_delay};

async fn order(installation: &Installation, node_id: u64, verb: NodeVerb, disk_id: Bytes) {
    let order = NodeOrder { node_id, verb: verb.into(), disk_id, ..NodeOrder::default() };
    installation.order(Order::Node(order)).await;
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
        let node = installation.node_status(id).unwrap();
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
    installation.eventually("the node is no longer a member", || installation.node_status(id).is_none()).await;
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
    let chunks = installation.manifest(0, 1).await.unwrap().chunks;
    let id = *holders(&chunks).first().unwrap();
    let disk = || -> DiskStatus { installation.node_status(id).unwrap().disks.remove(0) };

    order(&installation, id, NodeVerb::Drain, disk().disk_id).await;
    installation.eventually("the disk is empty", || disk().draining && disk().copies == 0).await;
    assert_eq!(installation.node_status(id).unwrap().state(), NodeState::Live, "the disk's node stays live");
    let chunks = installation.manifest(0, 1).await.unwrap().chunks;
    assert!(chunks.iter().all(|chunk| chunk.replicas.len() == 2) && !holders(&chunks).contains(&id));
    assert!(installation.read(0, 1).await == sent);

    installation.eventually("the disk refuses new data", || !disk().refuses_because.is_empty()).await;
    order(&installation, id, NodeVerb::Undrain, disk().disk_id).await;
    installation.eventually("the disk accepts data again", || disk().refuses_because.is_empty()).await;
}
