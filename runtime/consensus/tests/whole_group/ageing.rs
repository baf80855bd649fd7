//! Replaces all members many times over. This takes the longest, and tests start in alphabetical order.

use dbfs_consensus::MemberOrder;
use dbfs_tests::eventually;

use crate::orders::{id, order};
use crate::support::{Node, cluster, propose_somewhere, running, set, times, voters};

/// Simulates decades of operation: the original members and the next 30 are all replaced.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn group_survives_repeated_replacement_of_all_members() {
    const REPLACEMENTS: u64 = 34;
    let (_installation, mut nodes) = cluster(3, |_| {}).await;
    for number in 1..=REPLACEMENTS {
        let mut new = Node::joiner(&nodes, &format!("new-{number}"), |_| {}).await;
        new.start().await;
        nodes.push(new);
        let old = id(&nodes[0]);
        let retire = MemberOrder::Retire { accept_loss: false, revoke: number % 2 == 0 };
        let plan = order(&nodes, old, retire).await;
        assert!(plan.contains("votes in place of"), "{plan}");
        eventually("the old member is gone", async || {
            let now = nodes[1].group().status();
            now.member(old).is_none() && voters(&now).len() == 3
        })
        .await;
        nodes.remove(0).stop().await;
        assert_eq!(propose_somewhere(&running(&nodes), set("k")).await.times, number);
    }
    for node in &nodes {
        assert_eq!(times(node.group(), "k").await, REPLACEMENTS);
        assert_eq!(node.group().status().members.len(), 3);
    }
}
