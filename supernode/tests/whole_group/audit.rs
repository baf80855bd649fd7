//! Tests the audit records of requests that have no log command of their own.

use common::error::Kind;
use dbfs_tests::eventually;
use proto::access::v1::ReadAuditRequest;
use proto::access::v1::access_client::AccessClient;
use proto::names::v1 as names;

use crate::groups::ThreeSupernodes;
use crate::support::{ROOT_PASSWORD, opened, small};

#[tokio::test(flavor = "multi_thread")]
async fn order_has_a_record_before_its_cluster_answers() {
    let (installation, supernode, root, _alpha) = small().await;
    let access = AccessClient::new(installation.channel(&supernode.address));
    let find_record = async || {
        let request = root.request(ReadAuditRequest { action: "cluster.repair".to_owned(), ..Default::default() });
        opened(access.clone().read_audit(request).await).unwrap().records.pop()
    };
    let order = names::SetRepairRequest { cluster: "alpha".to_owned(), ..Default::default() };
    let record = tokio::select! {
        outcome = root.set_repair(order) => panic!("the order has ended without a record: {outcome:?}"),
        record = eventually("the record", find_record) => record,
    };
    assert_eq!([record.user, record.target, record.detail], ["root", "cluster:alpha", "requested"]);
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_redirects_an_order_without_a_record() {
    let three = ThreeSupernodes::start().await;
    let leader = three.leader().await;
    let root = three.client(leader).login("root", ROOT_PASSWORD).await;
    let access = AccessClient::new(three.installation.channel(&three.supernodes[leader].address));
    let read_records = async || {
        let request = root.request(ReadAuditRequest { action: "node.order".to_owned(), ..Default::default() });
        opened(access.clone().read_audit(request).await).map(|reply| reply.records)
    };
    eventually("the audit log", async || read_records().await.ok()).await;
    let follower = three.client_as((leader + 1) % 3, &root);
    eventually("a read at the follower", async || follower.stat_path("/root").await).await;
    let order = names::OrderNodeRequest {
        cluster: proto::SUPERNODES.to_owned(),
        verb: names::NodeVerb::Lead.into(),
        ..Default::default()
    };
    assert_eq!(follower.order_node(order).await.unwrap_err().kind, Kind::NotLeader);
    assert_eq!(read_records().await.unwrap().len(), 0);
    three.stop().await;
}
