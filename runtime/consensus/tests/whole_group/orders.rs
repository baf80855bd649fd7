//! Tests administrators' orders: moving votes and leadership.

use crate::support::{Node, cluster, cut_off_all, leader, start_all, voters};
use common::ids::NodeId;
use dbfs_consensus::{MemberOrder, VotePolicy};
use dbfs_tests::eventually;

/// Sends an order to the current leader and retries until it is accepted, because a new member must catch up first.
pub(crate) async fn order(nodes: &[Node], node: NodeId, order: MemberOrder) -> String {
    retry_order(nodes, node, order, false).await
}

async fn retry_order(nodes: &[Node], node: NodeId, order: MemberOrder, dry_run: bool) -> String {
    eventually(&format!("{order:?} of {node}"), async || {
        nodes[leader(nodes).await].group().order_member(node, order, dry_run).await
    })
    .await
}

pub(crate) fn id(node: &Node) -> NodeId {
    node.group().status().node_id
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn votes_and_leadership_move_by_order() {
    let (_installation, mut nodes) = cluster(4, |_| {}).await;
    let at = leader(&nodes).await;
    let before = nodes[at].group().status();
    let old = voters(&before);
    let learner = nodes.iter().map(id).find(|node| !old.contains(node)).unwrap();

    let plan = retry_order(&nodes, learner, MemberOrder::AddVoter, true).await;
    assert!(plan.contains(&format!("{} votes in place of", before.member(learner).unwrap().name)), "{plan}");
    assert_eq!(nodes[at].group().status().member(learner).unwrap().vote_policy, VotePolicy::Automatic);
    let lead = MemberOrder::Lead;
    let refused = nodes[at].group().order_member(learner, lead, true).await.unwrap_err();
    assert!(refused.to_string().contains("no vote"), "{refused}");
    order(&nodes, learner, MemberOrder::AddVoter).await;
    eventually("the learner replaces a voter", async || {
        let now = voters(&nodes[at].group().status());
        now.contains(&learner) && now.len() == 3
    })
    .await;

    order(&nodes, learner, lead).await;
    let at = leader(&nodes).await;
    assert_eq!(id(&nodes[at]), learner);
    assert_eq!(order(&nodes, learner, lead).await, "", "once more");

    order(&nodes, learner, MemberOrder::RemoveVoter).await;
    eventually("leadership and the vote move to other members", async || {
        let leads = nodes.iter().find(|node| node.group().status().epoch.is_some());
        leads.is_some_and(|leads| {
            let now = voters(&leads.group().status());
            id(leads) != learner && now.len() == 3 && !now.contains(&learner)
        })
    })
    .await;
    // The policy survives a restart of all members.
    cut_off_all(&mut nodes).await;
    start_all(&mut nodes).await;
    let at = leader(&nodes).await;
    let now = nodes[at].group().status();
    assert_eq!(now.member(learner).unwrap().vote_policy, VotePolicy::Excluded);
    assert!(!now.member(learner).unwrap().voter);
}
