//! Tests a cluster with `durability: automatic` at each of its sizes.

use proto::names::v1::{ClusterStatus, NodeState, NodeVerb};
use proto::registry::v1::{NodeOrder, cluster_order::Order};

use super::installation::{CHUNK, Installation, content, published};

async fn upload(installation: &Installation, upload: u64) -> u32 {
    installation.upload(upload, &content(1, CHUNK)).await.durability.unwrap().copies
}

fn count_voters(status: &ClusterStatus) -> u32 {
    status.nodes.iter().filter(|node| node.member.as_ref().unwrap().voter).count() as u32
}

async fn wait_until_complete(installation: &Installation, voters: u32, copies: u64) {
    let is_complete = || {
        let status = installation.status();
        [count_voters(&status), status.voters_wanted] == [voters; 2]
            && status.nodes.iter().map(|node| node.copies).sum::<u64>() == copies
            && status.under_replicated_chunks == 0
            && status.repair.is_some_and(|it| it.at_risk_chunks == 0 && !it.needs_nodes && it.plan.is_empty())
    };
    installation.eventually(&format!("{voters} voters and {copies} copies"), is_complete).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_grows_from_one_node_to_three_during_an_upload() {
    let mut installation = Installation::start_first_node().await;
    assert_eq!(upload(&installation, 1).await, 1);
    wait_until_complete(&installation, 1, 1).await;
    let unsealed = installation.send(2, &content(2, CHUNK)).await;

    installation.start_node(1);
    installation.wait_for_live_nodes(2).await;
    assert_eq!(upload(&installation, 3).await, 2);
    wait_until_complete(&installation, 1, 4).await;
    assert!(installation.status().durability.unwrap().reduced);

    installation.start_node(2);
    installation.wait_for_live_nodes(3).await;
    assert_eq!(published(installation.seal(&unsealed).await).durability.unwrap().copies, 1);
    wait_until_complete(&installation, 3, 6).await;
    installation.eventually("full durability", || !installation.status().durability.unwrap().reduced).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn arbiter_keeps_a_mirror_writable_and_can_be_retired() {
    let mut installation = Installation::start_first_node().await;
    installation.nodes[2].config.store.directories.clear();
    installation.start_node(1);
    installation.start_node(2);
    installation.wait_for_live_nodes(3).await;
    assert_eq!(upload(&installation, 1).await, 2);
    wait_until_complete(&installation, 3, 2).await;
    assert!(!installation.status().plans_single_replicas);

    installation.stop_node(0).await;
    installation.wait_for_live_nodes(2).await;
    assert_eq!(upload(&installation, 2).await, 1);
    installation.eventually("room for single replicas", || installation.status().plans_single_replicas).await;
    installation.eventually("a missing copy", || installation.status().under_replicated_chunks > 0).await;
    installation.start_node(0);
    wait_until_complete(&installation, 3, 4).await;

    let arbiter = || installation.status().nodes.into_iter().find(|node| node.arbiter).unwrap();
    let node_id = arbiter().member.unwrap().node_id;
    let of_arbiter = |verb: NodeVerb| Order::Node(NodeOrder { node_id, verb: verb.into(), ..NodeOrder::default() });
    installation.order(of_arbiter(NodeVerb::Drain)).await;
    let is_drained = || arbiter().state() == NodeState::Drained && arbiter().needed_because.is_empty();
    installation.eventually("the drain", is_drained).await;
    installation.stop_node(2).await;
    installation.order(of_arbiter(NodeVerb::Decommission)).await;
    wait_until_complete(&installation, 1, 4).await;
}
