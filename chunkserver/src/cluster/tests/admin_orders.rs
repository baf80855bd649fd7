//! Tests of administrator orders that a cluster refuses, or that change nothing.

use bytes::Bytes;
use dbfs_tests::eventually;
use proto::names::v1::NodeVerb;
use proto::registry::v1::cluster_order::Order;
use proto::registry::v1::{NodeOrder, RepairOrder};

use super::support::Member;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_needed_is_neither_drained_nor_retired() {
    let member = Member::start().await;
    let own = member.cluster.node_id().get();
    let (none, unknown) = (Bytes::new(), Bytes::from_static(&[9; 16]));
    for (node_id, verb, disk_id, code) in [
        (own, NodeVerb::Drain, &none, "E_NODES_NEEDED"),
        (own, NodeVerb::Decommission, &none, "E_NODE_NEEDED"),
        (own + 7, NodeVerb::Drain, &none, "E_NODE_NOT_FOUND"),
        (own, NodeVerb::Drain, &unknown, "E_DISK_NOT_FOUND"),
        (own, NodeVerb::Unspecified, &none, "E_INVALID"),
        (own, NodeVerb::RemoveVoter, &none, "E_NODE_NEEDED"),
        (own, NodeVerb::AddVoter, &none, ""),
        (own, NodeVerb::Lead, &none, ""),
        (own, NodeVerb::Undrain, &none, ""),
    ] {
        let disk_id = disk_id.clone();
        let order = NodeOrder { node_id, verb: verb.into(), accept_loss: true, disk_id, ..NodeOrder::default() };
        let number = member.names.issue(Order::Node(order));
        let outcome = || member.names.received(|received| received.last_order.clone());
        eventually("the order has an outcome", async || outcome().number == number).await;
        assert_eq!(outcome().refused.unwrap_or_default().code, code, "{verb:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retried_order_does_not_undo_a_later_one() {
    let member = Member::start().await;
    let pause = |paused| Order::Repair(RepairOrder { paused: Some(paused), ..RepairOrder::default() });
    for (number, paused, expected) in [(1, true, true), (2, false, false), (1, true, false)] {
        member.names.issue_as(number, pause(paused));
        let answered = || member.names.received(|received| received.last_order.number);
        eventually("the order has an outcome", async || answered() == number).await;
        assert_eq!(member.cluster.overview.current().await.unwrap().repair_paused, expected);
    }
}
