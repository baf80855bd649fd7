//! Tests the leader's scan for under-replicated chunks (the survey), and an administrator's controls for repair and
//! scrubbing.

use common::ids::{ClusterUploadSeq, Generation, ReplicaId, VersionId};
use dbfs_tests::eventually;
use prost::bytes::Bytes;
use proto::bulk::grant::{self, Grant};
use proto::nodes::v1::{HeartbeatRequest, InventoryRequest, LeaseCopiesRequest, PlannedCopy};
use proto::registry::v1::{ClusterOrder, RepairOrder, cluster_order::Order};

use super::support::{self, DISK, Member};
use crate::cluster::admin_orders;
use crate::cluster::repair::chunk_copies::{end_copies, suspect_copies};
use crate::data_plane::copy;
use crate::id_list;

/// Simulates a seal that was committed after its leader had stopped waiting for it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chunks_that_the_queue_has_missed_are_found() {
    let member = Member::start().await;
    let request = member.store(1, b"on one node").await;
    let attempt = support::attempt(&request.receipts[0]);
    member.publish(request).await;
    let leadership = member.cluster.require_leadership().unwrap();
    let missing = || leadership.repairs.count_known();
    eventually("the chunk is under-replicated", async || missing() == 1).await;
    // Repeat the check. The first time, the survey may find the chunk only because the node has just joined.
    for _ in 0..3 {
        leadership.repairs.dequeue(attempt);
        assert_eq!(missing(), 0);
        eventually("the survey finds the chunk again", async || missing() == 1).await;
    }
}

async fn order(member: &Member, repair: RepairOrder) {
    let order = ClusterOrder { number: 1, order: Some(Order::Repair(repair)), ..ClusterOrder::default() };
    let outcome = admin_orders::execute(&member.cluster, &member.cluster.require_leadership().unwrap(), order).await;
    assert_eq!(outcome.unwrap().refused, None);
}

/// Stores a chunk, reports its only replica as damaged, and leases the copy operation that replaces it.
async fn lease_a_copy(member: &Member) -> PlannedCopy {
    let request = member.store(1, b"damaged").await;
    let first = ReplicaId::first(support::attempt(&request.receipts[0]));
    member.publish(request).await;
    let (cluster, beat) = (&member.cluster, member.heartbeat_request(&[DISK], &[]));
    let damaged = id_list::encode([first.to_bytes()]);
    suspect_copies(cluster, &cluster.require_leadership().unwrap(), beat.node_id, &damaged).await.unwrap();
    let request = LeaseCopiesRequest {
        cluster_id: beat.cluster_id,
        node_id: beat.node_id,
        incarnation: beat.incarnation,
        bytes_max: 1 << 20,
        copies_max: 1,
        ..LeaseCopiesRequest::default()
    };
    eventually("a repair copy is leased", async || {
        member.send_heartbeat().await;
        member.nodes().lease_copies(request.clone()).await.unwrap().into_inner().copies.pop()
    })
    .await
}

/// A copy operation that is throttled or uses a slow link can take longer than an ordinary grant lasts. With an
/// ordinary grant, the operation would restart forever.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_grant_for_a_copy_lasts_as_long_as_the_copy_may_take() {
    let member = Member::start().await;
    let keys = support::keys(&member.send_heartbeat().await);
    let before = member.cluster.group.now();
    let copy = lease_a_copy(&member).await;
    let lifetime = member.cluster.config.timings.grant_lifetime.get() + copy::duration_max(copy.length);
    let open = |now| Grant::open(&copy.sources[0].grant, &keys, member.cluster.node_id(), now);
    assert!(open(before).unwrap().expires >= before + lifetime);
    assert_eq!(open(member.cluster.group.now() + lifetime), Err(grant::Error::Expired));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_cancels_the_copies_that_a_pause_lets_finish() {
    let member = Member::start().await;
    let copy = lease_a_copy(&member).await.replica;
    let (none, yes) = (RepairOrder::default(), Some(true));
    order(&member, RepairOrder { paused: yes, ..none }).await;
    order(&member, RepairOrder { rebalance_paused: yes, cancel_copies: true, ..none }).await;
    assert!(member.send_heartbeat().await.drop_replicas.is_empty(), "cancelling moves must not cancel a repair");
    order(&member, RepairOrder { paused: yes, cancel_copies: true, ..none }).await;
    assert_eq!(member.send_heartbeat().await.drop_replicas, [copy]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_scrub_order_is_sent_to_nodes() {
    let member = Member::start().await;
    member.send_heartbeat().await;
    order(&member, RepairOrder { scrub_now: true, ..RepairOrder::default() }).await;
    assert!(member.send_heartbeat().await.scrub_ordered_millis > 0);
    order(&member, RepairOrder { scrub_cancel: true, ..RepairOrder::default() }).await;
    let reply = member.send_heartbeat().await;
    assert_eq!((reply.scrub_ordered_millis, reply.scrub_paused), (0, false));
}

/// Waits for the order to verify `replica`, and reports the result. No drop may be ordered until then.
async fn verify(member: &Member, replica: &Bytes, is_intact: bool) {
    eventually("the order to verify the replica", async || {
        let reply = member.send_heartbeat().await;
        assert!(reply.drop_replicas.is_empty());
        reply.verify_replicas.contains(replica)
    })
    .await;
    let request = HeartbeatRequest {
        verified_replicas: vec![replica.clone()],
        failed_verifications: Vec::from_iter((!is_intact).then(|| replica.clone())),
        ..member.heartbeat_request(&[DISK], &[])
    };
    member.nodes().heartbeat(request).await.unwrap();
}

/// Starts a member whose disk is compared with the log, and whose chunks need one replica.
async fn start_compared() -> Member {
    let member = Member::start().await;
    member.names.set_copies(1);
    member.send_heartbeat().await;
    let disk_ids = id_list::encode([*DISK.bytes()]);
    let request = InventoryRequest { disk_ids, complete: true, ..member.inventory_request() };
    member.nodes().report_inventory(request).await.unwrap();
    member
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replacement_is_verified_before_the_commit_and_again_before_the_damaged_copy_is_erased() {
    let member = start_compared().await;
    let encoded = lease_a_copy(&member).await.replica;
    let new = ReplicaId::try_from(encoded.as_ref()).unwrap();
    let cluster = &member.cluster;
    end_copies(cluster, &cluster.require_leadership().unwrap(), cluster.node_id(), &[new], &[]).await.unwrap();
    for _ in 0..2 {
        verify(&member, &encoded, true).await;
    }
    assert_eq!(
        id_list::decode::<ReplicaId>(&member.send_heartbeat().await.drop_replicas),
        [ReplicaId::first(new.attempt())]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unrecorded_copy_is_dropped_only_if_the_recorded_one_is_intact() {
    let member = start_compared().await;
    for (upload, is_intact) in [(1, false), (2, true)] {
        let request = member.store(upload, b"stored twice").await;
        let receipt = request.receipts[0].clone();
        member.publish(request).await;
        let attempt = support::attempt(&receipt);
        let unrecorded = ReplicaId::new(attempt, Generation::new(99));
        let items = [(unrecorded, ClusterUploadSeq::new(receipt.upload_number), VersionId::new(receipt.version))];
        assert!(member.inventory(&items).await.drop_replicas.is_empty());
        verify(&member, &ReplicaId::first(attempt).to_bytes().to_vec().into(), is_intact).await;
        let reply = member.inventory(&items).await;
        assert_eq!((reply.drop_replicas.len(), reply.awaits_verification), (is_intact.into(), !is_intact));
    }
}
