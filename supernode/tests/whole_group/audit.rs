//! Tests the audit records of requests that have no log command of their own.

use dbfs_tests::eventually;
use proto::access::v1::ReadAuditRequest;
use proto::access::v1::access_client::AccessClient;
use proto::names::v1 as names;

use crate::support::{opened, small};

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
