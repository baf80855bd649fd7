//! Tests the leader's scan for under-replicated chunks (the survey), and an administrator's controls for repair and
//! scrubbing.

use common::ids::{AttemptId, ReplicaId};
use dbfs_tests::eventually;
use proto::bulk::grant::{self, Grant};
use proto::files::v1::seal_reply::Outcome;
use proto::nodes::v1::{LeaseCopiesRequest, PlannedCopy};
use proto::registry::v1::{ClusterOrder, RepairOrder, cluster_order::Order};

use super::support::{self, DISK, Member};
use crate::cluster::admin_orders;
use crate::cluster::repair::chunk_copies::suspect_copies;
use crate::data_plane::copy;
use crate::id_list;

/// Simulates a seal that was committed after its leader had stopped waiting for it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chunks_that_the_queue_has_missed_are_found() {
    let member = Member::start().await;
    let request = member.store(1, b"on one node").await;
    let attempt = AttemptId::try_from(request.receipts[0].attempt.as_ref()).unwrap();
    assert!(matches!(member.seal(request).await, Outcome::Published(_)));
    let leadership = member.cluster.require_leadership().unwrap();
    let missing = || leadership.repairs.queue.lock().len();
    eventually("the chunk is under-replicated", async || missing() == 1).await;
    // Repeat the check. The first time, the survey may find the chunk only because the node has just joined.
    for _ in 0..3 {
        leadership.repairs.queue.lock().remove(attempt);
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
    let first = ReplicaId::first(AttemptId::try_from(request.receipts[0].attempt.as_ref()).unwrap());
    assert!(matches!(member.seal(request).await, Outcome::Published(_)));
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
    eventually("the group's feature level is raised", async || {
        member.cluster.group.level() > consensus::FeatureLevel::FIRST
    })
    .await;
    order(&member, RepairOrder { scrub_now: true, ..RepairOrder::default() }).await;
    assert!(member.send_heartbeat().await.scrub_ordered_millis > 0);
    order(&member, RepairOrder { scrub_cancel: true, ..RepairOrder::default() }).await;
    let reply = member.send_heartbeat().await;
    assert_eq!((reply.scrub_ordered_millis, reply.scrub_paused), (0, false));
}
