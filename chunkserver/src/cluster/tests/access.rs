//! Tests the authorization of calls, and the expiry of tickets and grants (P9).

use bytes::Bytes;
use common::error::Kind;
use common::ids::{ClusterId, NodeId};
use common::tls::Role;
use proto::bulk::grant::{self, Grant};
use proto::files::v1 as wire;
use proto::nodes::v1 as nodes;

use super::support::{self, CHUNK, DISK, Member, assert_refused, code, content};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn heartbeat_of_an_old_release_is_refused() {
    let member = Member::start().await;
    let heartbeat = nodes::HeartbeatRequest { received_bytes: None, ..member.heartbeat_request(&[DISK], &[]) };
    assert_refused(member.nodes().heartbeat(heartbeat).await, Kind::Invalid, "E_PROTOCOL_VERSION");
}

/// Outsiders must be denied, because a heartbeat reply contains the keys with which grants are made.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_rpcs_are_denied_to_callers_outside_the_cluster() {
    let member = Member::start().await;
    let heartbeat = member.heartbeat_request(&[DISK], &[]);
    let denied = (Kind::Denied, "E_NOT_A_NODE".to_owned());
    let others = [Role::Supernode, Role::Chunkserver("beta".to_owned())];
    for role in [None, Some(&others[0]), Some(&others[1])] {
        let mut non_member = member.nodes_as(role);
        let refused = non_member.heartbeat(heartbeat.clone()).await.unwrap_err();
        assert_eq!(code(refused), denied, "{role:?}");
        let refused = non_member.report_inventory(member.inventory_request()).await.unwrap_err();
        assert_eq!(code(refused), denied, "{role:?}");
    }
    // A node of another cluster is refused, even if both clusters have the same name. So is a node that has not joined.
    let elsewhere = nodes::HeartbeatRequest { cluster_id: vec![0; 16].into(), ..heartbeat.clone() };
    let unknown = nodes::HeartbeatRequest { node_id: 99, ..heartbeat };
    for request in [elsewhere, unknown] {
        assert_refused(member.nodes().heartbeat(request).await, Kind::Denied, "E_NOT_A_NODE");
    }
    let inventory = nodes::InventoryRequest::default();
    assert_refused(member.nodes().report_inventory(inventory).await, Kind::Denied, "E_NOT_A_NODE");
    // A process with a different certificate of this cluster is refused too.
    let mut another = member.nodes_as(Some(&Role::Chunkserver("alpha".to_owned())));
    assert_refused(another.heartbeat(member.heartbeat_request(&[DISK], &[])).await, Kind::Denied, "E_NOT_A_NODE");
    assert_refused(another.report_inventory(member.inventory_request()).await, Kind::Denied, "E_NOT_A_NODE");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ticket_outside_its_scope_is_denied() {
    let member = Member::start().await;
    let (here, elsewhere) = (member.cluster_id(), ClusterId::new([0; 16]));
    let request = member.store(1, &content(10)).await;
    member.publish(request).await;
    let names = &member.names;
    let wrong = [
        names.read_ticket(here, 2),
        names.read_ticket(elsewhere, 1),
        names.upload_ticket(here, 2, CHUNK as u64),
        names.upload_ticket(elsewhere, 1, CHUNK as u64),
        vec![1, 2, 3].into(),
    ];
    for (at, ticket) in wrong.into_iter().enumerate() {
        let request =
            wire::GetManifestRequest { ticket, version: 1, first_index: 0, limit: None, with_fragments: false };
        let refused = member.files.clone().get_manifest(request).await.unwrap_err();
        assert_eq!(code(refused).0, Kind::Denied, "ticket {at}");
    }
    let wrong = [
        names.upload_ticket(here, 1, CHUNK as u64),
        names.upload_ticket(elsewhere, 2, CHUNK as u64),
        names.read_ticket(here, 2),
        names.upload_ticket(here, 2, 1000),
        names.upload_ticket(here, 2, 1 << 40),
    ];
    for (at, ticket) in wrong.into_iter().enumerate() {
        let request = wire::PlanChunksRequest { ticket, upload_id: 2, chunks: Vec::new(), ..Default::default() };
        let refused = member.files.clone().plan_chunks(request).await.unwrap_err();
        assert_eq!(code(refused).0, Kind::Denied, "ticket {at}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tickets_end_with_their_login() {
    let member = Member::start().await;
    let here = member.cluster_id();
    let request = member.store(1, &content(10)).await;
    member.publish(request.clone()).await;
    let (upload, read) = (member.names.upload_ticket(here, 1, CHUNK as u64), member.names.read_ticket(here, 1));
    member.names.end_logins();
    let names = &member.cluster.names;
    dbfs_tests::eventually("the node learns of the revocation", async || names.verify(&read).is_err()).await;
    let mut files = member.files.clone();
    let locate =
        wire::LocateChunkRequest { ticket: upload.clone(), upload_id: 1, receipt: request.receipts.first().cloned() };
    let refused = [
        files.plan_chunks(member.plan_request(1, 1)).await.map(drop),
        files.seal(request).await.map(drop),
        files.locate_chunk(locate).await.map(drop),
        files
            .get_outcome(wire::GetOutcomeRequest { ticket: upload.clone(), upload_id: 1, wait_millis: 0 })
            .await
            .map(drop),
        files.abandon(wire::AbandonRequest { ticket: upload, upload_id: 1 }).await.map(drop),
        files.get_manifest(wire::GetManifestRequest { ticket: read, version: 1, ..Default::default() }).await.map(drop),
    ];
    for (at, outcome) in refused.into_iter().enumerate() {
        assert_eq!(code(outcome.unwrap_err()), (Kind::Denied, "E_TICKET_REVOKED".to_owned()), "call {at}");
    }
}

/// Only a caller who may read a copy can have it verified.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_are_reported_with_a_grant_to_read_them() {
    let member = Member::start().await;
    member.publish(member.store(1, &content(10)).await).await;
    let to_read = member.manifest(1).await.unwrap().chunks[0].replicas[0].grant.clone();
    let to_write = member.plan(2, 1).await.unwrap().plans[0].grant.clone();
    let report = async |read_grants: &[&Bytes]| {
        let read_grants = read_grants.iter().copied().cloned().collect();
        member.files.clone().report_copies(wire::ReportCopiesRequest { read_grants }).await.map(drop)
    };
    let mut forged = to_read.to_vec();
    forged[20] ^= 1;
    let (forged, short) = (Bytes::from(forged), Bytes::from_static(b"x"));
    let denied = (Kind::Denied, "E_GRANT_INVALID".to_owned());
    for wrong in [&[][..], &[&forged], &[&to_write], &[&Bytes::new(), &short]] {
        assert_eq!(code(report(wrong).await.unwrap_err()), denied);
    }
    assert_eq!(code(report(&[&to_read; 65]).await.unwrap_err()).0, Kind::Invalid);
    let reported =
        || member.cluster.require_leadership().unwrap().repairs.due_reader_reports(member.cluster.node_id()).len();
    assert_eq!(reported(), 0);
    report(&[&forged, &to_read]).await.unwrap();
    assert_eq!(reported(), 1);
    member.names.end_logins();
    let ticket = member.names.read_ticket(member.cluster_id(), 1);
    dbfs_tests::eventually("the node learns of the revocation", async || member.cluster.names.verify(&ticket).is_err())
        .await;
    assert_eq!(code(report(&[&to_read]).await.unwrap_err()), (Kind::Denied, "E_GRANT_REVOKED".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grants_expire_after_their_lifetime() {
    let member = Member::start().await;
    let keys = support::keys(&member.send_heartbeat().await);
    let node = member.cluster.node_id();
    member.publish(member.store(1, &content(10)).await).await;
    let to_write = member.plan(2, 1).await.unwrap().plans[0].grant.clone();
    let to_read = member.manifest(1).await.unwrap().chunks[0].replicas[0].grant.clone();
    let lifetime = member.cluster.config.timings.grant_lifetime.get();
    let now = member.cluster.group.now();
    for grant in [to_write, to_read] {
        assert!(Grant::open(&grant, &keys, node, now).is_ok());
        let late = Grant::open(&grant, &keys, node, now + lifetime);
        assert_eq!(late, Err(grant::Error::Expired));
        let elsewhere = Grant::open(&grant, &keys, NodeId::new(99), now);
        assert_eq!(elsewhere, Err(grant::Error::Invalid));
    }
}
