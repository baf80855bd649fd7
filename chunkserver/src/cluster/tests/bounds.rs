//! Tests the cluster's limits, and its behaviour when the disk is full (P10, P11).

use std::collections::BTreeSet;

use common::error::Kind;
use common::ids::{AttemptId, DiskId, NodeId, ReplicaId};
use common::task;
use common::units::{ByteCount, Span};
use dbfs_tests::eventually;
use proto::bulk::grant::Grant;
use proto::cluster_log::v1 as log;
use proto::files::v1 as wire;
use proto::nodes::v1 as nodes;

use super::support::{CHUNK, DISK, Member, assert_refused, code, content, keys};
use crate::id_list;
use log::command::Command as C;

/// Starts a member that allows no bytes beyond the quota, and drops leftovers at once.
async fn start_without_spare_bytes() -> Member {
    Member::start_with(|config| {
        config.limits.quota_spare_bytes = ByteCount::new(0);
        config.timings.drop_delay = Span::millis(0);
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn uploads_and_plans_have_limits() {
    let member = Member::start_with(|config| config.limits.uploads_open_max = 2).await;
    member.plan(1, 1).await.unwrap();
    let request = member.store(2, &content(10)).await;
    assert_refused(member.plan(3, 1).await, Kind::Busy, "E_BUSY");
    member.publish(request).await;
    member.plan(3, 64).await.unwrap();
    assert_eq!(code(member.plan(3, 65).await.unwrap_err()).0, Kind::Invalid);
    let mut beyond = member.plan_request(3, 1);
    beyond.chunks[0].index = proto::CHUNKS_PER_VERSION_MAX;
    let refused = member.files.clone().plan_chunks(beyond).await.unwrap_err();
    assert_eq!(code(refused).0, Kind::Invalid);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_heartbeats_and_inventories_are_refused() {
    let member = Member::start().await;
    let heartbeat = |disks: u8, dropped| {
        let disks: Vec<DiskId> = (0..disks).map(|disk| DiskId::new([disk; 16])).collect();
        member
            .heartbeat_request(&[disks.clone(), disks].concat(), &vec![ReplicaId::first(AttemptId::default()); dropped])
    };
    for request in [heartbeat(129, 0), heartbeat(1, 8193)] {
        let refused = member.nodes().heartbeat(request).await.unwrap_err();
        assert_eq!(code(refused).0, Kind::Invalid);
    }
    let inventory =
        nodes::InventoryRequest { items: vec![nodes::InventoryItem::default(); 10_001], ..member.inventory_request() };
    let refused = member.nodes().report_inventory(inventory).await.unwrap_err();
    assert_eq!(code(refused).0, Kind::Invalid);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upload_larger_than_its_ticket_allows_is_refused() {
    let member = Member::start().await;
    let request = member.store(1, &content(10)).await;
    let with = |size_max| {
        member.names.set_quota(size_max);
        wire::SealRequest { ticket: member.upload_ticket(1), ..request.clone() }
    };
    assert_refused(member.files.clone().seal(with(9)).await, Kind::Full, "E_OVER_RESERVATION");
    member.publish(with(10)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upload_larger_than_the_room_of_its_directory_is_refused() {
    let member = Member::start().await;
    let request = member.store(1, &content(10)).await;
    let with = |size_max| {
        member.names.set_directory_quota(size_max);
        wire::SealRequest { ticket: member.upload_ticket(1), ..request.clone() }
    };
    assert_refused(member.files.clone().seal(with(9)).await, Kind::Full, "E_OVER_RESERVATION");
    member.publish(with(10)).await;
}

/// A client tries to store as much as possible for a user whose quota has room for one chunk.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quota_limits_planned_but_unsealed_bytes() {
    let member = start_without_spare_bytes().await;
    member.names.set_quota(CHUNK as u64);
    let keys = keys(&member.send_heartbeat().await);
    let length_max = |plan: &wire::ChunkPlan| {
        let node = NodeId::new(plan.primary.as_ref().unwrap().node_id);
        Grant::open(&plan.grant, &keys, node, member.cluster.context.now()).unwrap().length_max
    };
    let mut asked = member.plan_request(1, 2);
    asked.chunks[0].length_hint = Some(10);
    let plans = member.files.clone().plan_chunks(asked.clone()).await.unwrap().into_inner().plans;
    assert_eq!(plans.iter().map(length_max).collect::<Vec<_>>(), [10], "the second chunk is beyond the quota");
    asked.chunks.remove(0);
    assert_refused(member.files.clone().plan_chunks(asked).await, Kind::Full, "E_OVER_RESERVATION");

    let mut attempts = vec![plans[0].attempt.clone()];
    for _ in 0..9 {
        let plan = member.plan(1, 1).await.unwrap().plans.remove(0);
        assert_eq!(length_max(&plan), CHUNK as u64);
        attempts.push(plan.attempt);
    }
    attempts.dedup();
    assert_eq!(attempts.len(), 2, "a client that keeps retrying gets the same attempt");
    assert_refused(member.plan(2, 1).await, Kind::Busy, "E_BUSY");
    member.names.act_as_grantee();
    // All writers share the owner's allowance.
    assert_refused(member.plan(2, 1).await, Kind::Busy, "E_BUSY");

    // The leftovers of an ended upload stay charged until they are dropped.
    member.abandon(1).await.unwrap();
    let left: Vec<AttemptId> = id_list::decode(&attempts);
    let left: Vec<_> = left.into_iter().map(ReplicaId::first).collect();
    assert_eq!(id_list::decode::<ReplicaId>(&member.send_heartbeat().await.drop_replicas), left);
    assert_refused(member.plan(2, 1).await, Kind::Busy, "E_BUSY");
    member.send_heartbeat_with(&[DISK], &left).await;
    let unused = member.plan(2, 1).await.unwrap().plans.remove(0).attempt;
    member.publish(member.store(2, &content(10)).await).await;
    let unused = ReplicaId::first(AttemptId::try_from(unused.as_ref()).unwrap());
    let ordered: Vec<ReplicaId> = id_list::decode(&member.send_heartbeat().await.drop_replicas);
    assert_eq!(ordered, [unused], "only attempts unused by the version are dropped");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_quota_repeated_chunks_take_a_share_of_the_free_space() {
    let member = start_without_spare_bytes().await;
    let mut small = member.heartbeat_request(&[DISK], &[]);
    small.disks[0].free_bytes = 16 * CHUNK as u64;
    member.nodes().heartbeat(small).await.unwrap();
    let mut attempts = BTreeSet::new();
    for _ in 0..20 {
        attempts.insert(member.plan(1, 1).await.unwrap().plans.remove(0).attempt);
    }
    assert_eq!(attempts.len(), 1 + 4, "the first attempt, plus retries up to 25 % of the free space");
    // The leftovers are dropped without waiting for the next inventory.
    member.abandon(1).await.unwrap();
    assert_eq!(member.send_heartbeat().await.drop_replicas.len(), attempts.len());
}

/// Tests the limit on requests in progress, and the limit on requests that wait for an outcome.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_beyond_the_limit_are_refused_as_busy() {
    let member = Member::start_with(|config| {
        config.limits.requests_in_flight_max = 2;
        config.limits.seals_waiting_max = 1;
        config.limits.control_threads = 1;
    })
    .await;
    let cluster = &member.cluster;
    let mut requests = Vec::new();
    for upload in 1..=3 {
        member.names.set_undecidable(upload, true);
        requests.push(member.store(upload, &content(10)).await);
    }
    let seal = |at: usize| {
        let (mut files, request) = (member.files.clone(), requests[at].clone());
        async move { files.seal(request).await }
    };
    let first = task::spawn(seal(0));
    eventually("the first seal waits for its outcome", async || cluster.waiting.free() == 0).await;
    assert_refused(seal(1).await, Kind::Busy, "E_BUSY");
    // Each of these requests waits either for a lock that the test holds or in the admission queue.
    let leadership = cluster.require_leadership().unwrap();
    let numbers = leadership.uploads.reserved_numbers().lock().await;
    let plans = (4..8).map(|upload| {
        let (mut files, request) = (member.files.clone(), member.plan_request(upload, 1));
        task::spawn(async move { files.plan_chunks(request).await })
    });
    let plans: Vec<_> = plans.collect();
    eventually("the admission queue is full", async || cluster.lookups.usage().used == 2).await;
    assert_refused(member.plan(8, 1).await, Kind::Busy, "E_BUSY");
    drop(numbers);
    let outcomes = futures::future::join_all(plans).await;
    assert!(outcomes.iter().any(|outcome| matches!(outcome, Ok(Ok(_)))), "{outcomes:?}");
    for upload in 1..=3 {
        member.names.set_undecidable(upload, false);
    }
    first.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_chunk_disks_are_reported_as_no_space() {
    let member = Member::start_with(|_| {}).await;
    member.send_heartbeat().await;
    let mut request = member.heartbeat_request(&[DISK], &[]);
    (request.disks[0].free_bytes, request.disks[0].refuses_because) = (0, "it is full".to_owned());
    let full = Some((Kind::Full, "E_NO_SPACE".to_owned()));
    eventually("plans and the status report a lack of space", async || {
        let is_sent = member.nodes.clone().heartbeat(request.clone()).await.is_ok();
        let leadership = member.cluster.require_leadership().unwrap();
        let status = crate::cluster::api::status::build(&member.cluster, &leadership).await.unwrap();
        let refused = member.plan(1, 1).await.err().map(code);
        is_sent && refused == full && status.refuses_because == proto::no_space::CHUNK_DISKS
    })
    .await;
}

/// On a full disk, commands that end or free something are committed, and commands that add something are refused.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_disk_accepts_only_commands_that_free_space() {
    let member = Member::start_with(|config| config.limits.disk_reserve_bytes = ByteCount::new(u64::MAX)).await;
    let cluster = &member.cluster;
    eventually("the disk counts as full", async || cluster.group.check_space().is_err()).await;
    assert_refused(member.plan(1, 1).await, Kind::Full, "E_NO_SPACE");
    let leadership = cluster.require_leadership().unwrap();
    let status = crate::cluster::api::status::build(cluster, &leadership).await.unwrap();
    assert!(!status.accepts_files && proto::no_space::is_node_metadata(&status.refuses_because), "{status:?}");
    // An upload is refused even if its sequence number was reserved before the disk filled up, because the upload could
    // not be sealed.
    leadership.uploads.reserved_numbers().lock().await.free.extend(1..9);
    assert_refused(member.plan(1, 1).await, Kind::Full, "E_NO_SPACE");
    let epoch = leadership.epoch;
    let adds = [
        C::ReserveNumbers(log::ReserveNumbers::default()),
        C::OpenUpload(log::OpenUpload::default()),
        C::Seal(log::Seal::default()),
    ];
    for command in adds {
        let outcome = cluster.commit(epoch, command.clone()).await;
        assert!(outcome.is_err_and(|error| error.kind == Kind::Full), "{command:?}");
    }
    let frees = [
        C::PublishOutcomes(log::PublishOutcomes::default()),
        C::TouchUploads(log::TouchUploads::default()),
        C::AbandonUploads(log::AbandonUploads::default()),
        C::AbandonsReported(log::AbandonsReported::default()),
        C::ReleaseVersions(log::ReleaseVersions::default()),
        C::MarkVersions(log::MarkVersions::default()),
        C::DoomChunks(log::DoomChunks::default()),
        C::ChunksDropped(log::ChunksDropped::default()),
        C::ForgetUploads(log::ForgetUploads::default()),
        C::HoldReclaim(log::HoldReclaim::default()),
        C::SuspectReplicas(log::SuspectReplicas::default()),
        C::MoveNodes(log::MoveNodes::default()),
        C::DrainDisk(log::DrainDisk::default()),
        C::RotateKeys(log::RotateKeys::default()),
    ];
    for command in frees {
        let outcome = cluster.commit(epoch, command.clone()).await;
        assert!(outcome.is_ok(), "{command:?}: {outcome:?}");
    }
}
