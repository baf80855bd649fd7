//! Tests that every operation needs a grant for exactly that operation (P9).

use std::time::Duration;

use common::error::Kind;
use common::ids::{ClusterId, Epoch, KeyId, NodeId};
use common::time::{ClusterTime, Instant};
use dbfs_chunkserver::node::{HeartbeatUpdate, NodeContext};
use dbfs_tests::eventually;
use proto::bulk::dial::{Dialer, Target};
use proto::bulk::error::Error;
use proto::bulk::grant::{DataPlaneKey, Operation};
use proto::bulk::message::PutBegin;
use proto::registry::v1::{Revocation, TicketRules};

use super::cluster;
use super::harness::{CLUSTER, CLUSTER_ID, Cluster, Node, attempt_id, content, get, put, read_until_error};

async fn refused_put(cluster: &Cluster, begin: &PutBegin) -> (Kind, NodeId) {
    let mut connection = cluster.connect(0).await;
    let error = put(&mut connection, begin, &content(100_000, 1)).await.unwrap_err();
    assert!(connection.is_reusable(), "{error}");
    (error.kind(), error.node())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_put_needs_its_own_grant() {
    let cluster = cluster(2).await;
    let primary = NodeId::new(1);
    let good = cluster.put_request(1, None);
    let with = |grant: Vec<u8>| PutBegin { grant, ..good.clone() };
    let write = Operation::WritePrimary { delegate: Some(NodeId::new(2)) };

    // For another attempt: a grant cannot be replayed.
    let other_attempt = with(cluster.grant(0, 2, write).seal(&cluster.key));
    assert_eq!(refused_put(&cluster, &other_attempt).await, (Kind::Denied, primary));
    // For another node.
    let other_node = with(cluster.grant(1, 1, write).seal(&cluster.key));
    assert_eq!(refused_put(&cluster, &other_node).await, (Kind::Denied, primary));
    // For another operation.
    for operation in [
        Operation::Read,
        Operation::Copy { peer: NodeId::new(2) },
        // This grant is genuine, but only the authenticated primary may use it.
        Operation::WriteDelegate { primary: NodeId::new(2) },
    ] {
        let wrong = with(cluster.grant(0, 1, operation).seal(&cluster.key));
        assert_eq!(refused_put(&cluster, &wrong).await, (Kind::Denied, primary), "{operation:?}");
    }
    // Forged.
    let forged_key = DataPlaneKey::new(KeyId::new(1), &[8; 32]);
    let forged = with(cluster.grant(0, 1, write).seal(&forged_key));
    assert_eq!(refused_put(&cluster, &forged).await, (Kind::Denied, primary));
    assert_eq!(refused_put(&cluster, &with(vec![])).await, (Kind::Denied, primary));
    // Signed with a key that has not reached this node yet.
    let new_key = DataPlaneKey::new(KeyId::new(9), &[8; 32]);
    let unknown = with(cluster.grant(0, 1, write).seal(&new_key));
    assert_eq!(refused_put(&cluster, &unknown).await, (Kind::Retry, primary));
    // Expired.
    let mut expired = cluster.grant(0, 1, write);
    expired.expires = cluster.nodes[0].context.now();
    let expired = with(expired.seal(&cluster.key));
    assert_eq!(refused_put(&cluster, &expired).await, (Kind::Stale, primary));
    // For fewer bytes.
    let mut short = cluster.grant(0, 1, write);
    short.length_max = 99_999;
    let short = with(short.seal(&cluster.key));
    assert_eq!(refused_put(&cluster, &short).await, (Kind::Full, primary));
    let said = PutBegin { length_hint: Some(100_000), ..short };
    assert_eq!(refused_put(&cluster, &said).await, (Kind::Full, primary));
    // The delegate verifies its own grant.
    let bad_second = PutBegin { delegate_grant: cluster.put_request(2, None).delegate_grant, ..good.clone() };
    assert_eq!(refused_put(&cluster, &bad_second).await, (Kind::Denied, NodeId::new(2)));

    // Use another attempt, because the delegate may still be cleaning up the refused attempt.
    let good = cluster.put_request(3, None);
    put(&mut cluster.connect(0).await, &good, &content(100_000, 3)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_small_put_needs_its_own_grant() {
    let cluster = cluster(2).await;
    let good = cluster.put_request(1, Some(100_000));
    let replayed = PutBegin { grant: cluster.put_request(2, None).grant, ..good.clone() };
    let (primary, delegate) = (NodeId::new(1), NodeId::new(2));
    assert_eq!(refused_put(&cluster, &replayed).await, (Kind::Denied, primary));
    let replayed = PutBegin { delegate_grant: cluster.put_request(2, None).delegate_grant, ..good };
    assert_eq!(refused_put(&cluster, &replayed).await, (Kind::Denied, delegate));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_get_needs_its_own_grant() {
    let cluster = cluster(2).await;
    let sent = content(1000, 1);
    let mut connection = cluster.connect(0).await;
    for attempt in [1, 2] {
        put(&mut connection, &cluster.put_request(attempt, None), &sent).await.unwrap();
    }
    let good = cluster.get_request(0, 1, 0, 1000);
    let mut expired = cluster.grant(0, 1, Operation::Read);
    expired.expires = cluster.nodes[0].context.now();
    let mut short = cluster.grant(0, 1, Operation::Read);
    short.length_max = 999;
    let node = NodeId::new(2);
    let others = [
        Operation::Copy { peer: node },
        Operation::WritePrimary { delegate: Some(node) },
        Operation::WriteDelegate { primary: node },
    ];
    let mut cases = vec![
        (cluster.grant(0, 2, Operation::Read), Kind::Denied),
        (cluster.grant(1, 1, Operation::Read), Kind::Denied),
        (expired, Kind::Stale),
        (short, Kind::Invalid),
    ];
    cases.extend(others.map(|operation| (cluster.grant(0, 1, operation), Kind::Denied)));
    for (grant, kind) in cases {
        let error = get(&mut connection, &cluster.get_request_with(grant, 1000)).await.unwrap_err();
        assert_eq!(error.kind(), kind, "{grant:?}");
    }
    // The grant is valid, but this node does not store the chunk.
    let nothing = get(&mut connection, &cluster.get_request(0, 9, 0, 1)).await.unwrap_err();
    assert_eq!(nothing.kind(), Kind::NotFound);
    assert_eq!(get(&mut connection, &good).await.unwrap(), sent);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_grant_is_valid_only_for_its_peer_node() {
    let cluster = cluster(2).await;
    let sent = content(1000, 1);
    put(&mut cluster.connect(0).await, &cluster.put_request(1, None), &sent).await.unwrap();
    for (node, permitted) in [(2, true), (3, false)] {
        let mut connection = cluster.connect_as(cluster.node_tls(2), node, 0).await;
        let copy = Operation::Copy { peer: NodeId::new(2) };
        let request = cluster.get_request_with(cluster.grant(0, 1, copy), 1000);
        assert_eq!(get(&mut connection, &request).await.is_ok(), permitted);
    }
}

/// The delegate accepts a chunk only from its primary, which authenticates itself as a node.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delegate_grant_is_accepted_only_from_the_primary() {
    let cluster = cluster(2).await;
    let of_a_node = cluster.node_tls(1);
    let begin = cluster.delegate_request(1, None);
    // Without a certificate, any client could claim to be node 1.
    let of_another = cluster.node_tls(2);
    let callers =
        [(cluster.client_tls(), 1, false), (of_another, 1, false), (of_a_node.clone(), 3, false), (of_a_node, 1, true)];
    for (tls, node, permitted) in callers {
        let mut connection = cluster.connect_as(tls, node, 1).await;
        let outcome = put(&mut connection, &begin, &content(1000, 1)).await;
        let refused = outcome.map_err(|error| error.kind()).err();
        assert_eq!(refused, (!permitted).then_some(Kind::Denied));
    }
}

/// The delegate may learn of the primary only after the primary has connected.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_recognised_on_a_connection_that_began_before_it_was_known() {
    let cluster = cluster(2).await;
    let primary = NodeId::new(1);
    let key = cluster.node_keys.lock().remove(&primary).unwrap();
    let mut connection = cluster.connect_as(cluster.node_tls(1), 1, 1).await;
    let begin = cluster.delegate_request(1, None);
    let refused = put(&mut connection, &begin, &content(1000, 1)).await.unwrap_err();
    assert_eq!(refused.kind(), Kind::Denied);
    cluster.node_keys.lock().insert(primary, key);
    put(&mut connection, &begin, &content(1000, 1)).await.unwrap();
}

/// Tells a node the time and the epoch, like a heartbeat does.
fn announce_time(context: &NodeContext, time: ClusterTime, epoch: Epoch) {
    let keys = (*context.keys()).clone();
    context.learn(HeartbeatUpdate { time, epoch, keys, peers: Default::default(), unresponsive: Default::default() });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_grant_outlives_a_failover_but_not_a_loss_of_time() {
    let cluster = cluster(2).await;
    let sent = content(1000, 1);
    let mut connection = cluster.connect(0).await;
    put(&mut connection, &cluster.put_request(1, None), &sent).await.unwrap();
    let request = cluster.get_request(0, 1, 0, 1000);
    let context = &cluster.nodes[0].context;
    let begin_epoch = |time| announce_time(context, time, Epoch::new(context.epoch().get() + 1));
    begin_epoch(context.now());
    assert_eq!(get(&mut connection, &request).await.unwrap(), sent);
    begin_epoch(ClusterTime::default());
    assert_eq!(get(&mut connection, &request).await.unwrap_err().kind(), Kind::Stale);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_grant_ends_a_read_in_progress() {
    let cluster = cluster(2).await;
    let sent = content(20 << 20, 1);
    let mut connection = cluster.connect(0).await;
    put(&mut connection, &cluster.put_request(1, None), &sent).await.unwrap();
    let mut grant = cluster.grant(0, 1, Operation::Read);
    let context = &cluster.nodes[0].context;
    grant.expires = context.now() + Duration::from_secs(100);
    let mut reading = connection.get(&cluster.get_request_with(grant, sent.len() as u64)).await.unwrap();
    reading.next(&mut vec![0; 1 << 20]).await.unwrap().unwrap();
    announce_time(context, grant.expires, context.epoch());
    let error = read_until_error(&mut reading, Duration::ZERO).await;
    assert_eq!(error.kind(), Kind::Stale);
}

/// Ends the login for which the tests' grants are issued.
fn end_login(node: &Node) {
    let ended = Revocation { sequence: 1, user_id: 1, login_id: Some(1), generation: 0, expires_millis: u64::MAX };
    node.names.learn(Instant::default(), TicketRules { revocations: vec![ended], ..TicketRules::default() });
}

/// Ending a login invalidates its grants and closes its connections, both at the primary and at the delegate.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grants_and_connections_end_with_their_login() {
    let cluster = cluster(2).await;
    let sent = content(20 << 20, 1);
    put(&mut cluster.connect(0).await, &cluster.put_request(1, None), &sent).await.unwrap();
    let (mut idle, mut reading) = (cluster.connect(0).await, cluster.connect(0).await);
    get(&mut idle, &cluster.get_request(0, 1, 0, 10)).await.unwrap();
    let mut under_way = reading.get(&cluster.get_request(0, 1, 0, sent.len() as u64)).await.unwrap();
    under_way.next(&mut vec![0; 1 << 20]).await.unwrap().unwrap();

    end_login(&cluster.nodes[1]);
    let refused = refused_put(&cluster, &cluster.put_request(2, None)).await;
    assert_eq!(refused, (Kind::Denied, NodeId::new(2)));
    end_login(&cluster.nodes[0]);
    let error = read_until_error(&mut under_way, Duration::ZERO).await;
    assert_eq!(error.kind(), Kind::Denied, "{error}");
    let mut fresh = cluster.connect(0).await;
    let error = get(&mut fresh, &cluster.get_request(0, 1, 0, 10)).await.unwrap_err();
    assert_eq!(error.kind(), Kind::Denied, "{error}");
    let mut other = cluster.grant(0, 1, Operation::Read);
    other.principal.login = 2;
    let other = cluster.get_request_with(other, 10);
    assert_eq!(get(&mut fresh, &other).await.unwrap(), sent[..10]);
    // The node closes the login's connections without waiting for another request.
    let counters = cluster.nodes[0].counters();
    let open = || counters.connections.get();
    eventually("only the other login's connection is left", async || open() == 1).await;
    assert!(get(&mut idle, &other).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_to_the_wrong_cluster_or_node_fails() {
    let cluster = cluster(2).await;
    let target = cluster.nodes[0].target();
    let wrong_node = Target { node: NodeId::new(2), ..target.clone() };
    let error = cluster.dialer().connect(&wrong_node).await.unwrap_err();
    assert!(matches!(error, Error::WrongNode { .. }), "{error}");

    let tls = cluster.node_tls(2);
    let dialer = |name: &str, id| {
        Dialer::new(cluster.network.clone(), tls.clone(), name, id, None, cluster.clock.clone()).unwrap()
    };
    let error = dialer(CLUSTER, ClusterId::new([9; 16])).connect(&target).await.unwrap_err();
    let Error::Refused { goodbye, .. } = &error else {
        panic!("{error}");
    };
    assert_eq!(goodbye.code, "E_WRONG_CLUSTER");
    let error = dialer("beta", CLUSTER_ID).connect(&target).await.unwrap_err();
    assert!(matches!(error, Error::Connect { .. }), "the certificate is alpha's: {error}");
    assert_eq!(attempt_id(1).sequence(), 1);
}
