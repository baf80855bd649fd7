//! End-to-end tests of requests: plan, seal, publish, read, abandon, reclaim.

use common::error::Kind;
use common::ids::{AttemptId, ClusterUploadSeq, DiskId, Epoch, ReplicaId, UploadId, VersionId};
use common::units::Span;
use dbfs_tests::eventually;
use proto::bulk::grant::{Grant, Operation};
use proto::bulk::receipt::{Copy, Receipt};
use proto::cluster_log::v1 as log;
use proto::files::v1 as wire;
use proto::load::v1::KeyLoad;
use wire::seal_reply::Outcome;

use super::support::{CHUNK, DISK, Member, assert_refused, attempt, code, content};
use crate::cluster::store::upload;
use crate::id_list;

fn replica(receipt: &wire::ChunkReceipt) -> ReplicaId {
    ReplicaId::first(attempt(receipt))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_is_sealed_published_and_read() {
    let member = Member::start().await;
    let bytes = content(3 * CHUNK + 5);
    let request = member.store(11, &bytes).await;
    let Outcome::Published(published) = member.seal(request.clone()).await else {
        panic!("not published");
    };
    assert_eq!(published.version, 11);
    assert_eq!(published.places.len(), 1);
    assert_eq!((published.places[0].chunks, published.places[0].node.as_str()), (4, "a1"));
    let durability = published.durability.unwrap();
    assert!(durability.reduced);
    assert_eq!(durability.copies, 1);

    let Outcome::Published(again) = member.seal(request).await else {
        panic!("the repeated seal did not return `Published`");
    };
    assert_eq!(again, published);
    assert_eq!(member.names.received(|received| received.published[&11]), 1);

    let manifest = member.manifest(11).await.unwrap();
    assert_eq!((manifest.size, manifest.chunk_count), (bytes.len() as u64, 4));
    assert_eq!(manifest.chunks.len(), 4);
    assert!(manifest.chunks.iter().all(|chunk| chunk.replicas.len() == 1));
    assert!(!manifest.chunks[3].replicas[0].grant.is_empty());
    eventually("the outcome is acknowledged", async || {
        member.names.received(|received| received.recorded.contains(&11))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upload_keeps_the_content_it_was_sealed_with() {
    let member = Member::start().await;
    let request = member.store(1, &content(10)).await;
    member.publish(request.clone()).await;
    let otherwise = wire::SealRequest { digest: vec![3; 32].into(), ..request.clone() };
    assert_refused(member.files.clone().seal(otherwise).await, Kind::Conflict, "E_UPLOAD_ENDED");
    // The upload cannot be abandoned either, because that would report a published version as failed.
    assert_refused(member.abandon(1).await, Kind::Conflict, "E_UPLOAD_SEALED");
    member.publish(request).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_file_needs_no_plan() {
    let member = Member::start().await;
    let mut request = member.store(5, b"x").await;
    request.upload_id = 6;
    request.ticket = member.upload_ticket(6);
    request.receipts.clear();
    request.size = 0;
    request.digest = blake3::hash(b"").as_bytes().to_vec().into();
    member.publish(request).await;
    assert_eq!(member.manifest(6).await.unwrap().chunk_count, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publish_is_retried_after_a_lost_reply() {
    let member = Member::start().await;
    let request = member.store(1, &content(10)).await;
    member.names.lose_answers(3);
    member.publish(request).await;
    assert_eq!(member.names.received(|received| received.published[&1]), 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undecided_upload_does_not_block_others() {
    let member = Member::start().await;
    member.names.set_undecidable(1, true);
    let mut puzzling = member.store(1, &content(10)).await;
    let wait = puzzling.wait_millis;
    puzzling.wait_millis = 0;
    assert!(matches!(member.seal(puzzling.clone()).await, Outcome::Pending(_)));
    let other = member.store(2, &content(10)).await;
    member.publish(other).await;
    // The missing answer was not taken for a refusal: the version is published once the names group can decide.
    member.names.set_undecidable(1, false);
    puzzling.wait_millis = wait;
    member.publish(puzzling).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_version_is_reclaimed() {
    let member = Member::start().await;
    let request = member.store(2, &content(CHUNK + 1)).await;
    member.names.refuse(2);
    let Outcome::Refused(refused) = member.seal(request.clone()).await else {
        panic!("not refused");
    };
    assert_eq!(refused.code, "E_CONDITION");
    execute_drop_orders(&member, &request.receipts).await;
    let gone = member.manifest(2).await.unwrap_err();
    assert_eq!(code(gone).0, Kind::NotFound);
    let outcome = member.seal(request).await;
    assert!(matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn released_version_is_reclaimed() {
    let member = Member::start().await;
    let request = member.store(3, &content(CHUNK + 1)).await;
    let kept = member.store(4, &content(7)).await;
    member.publish(request.clone()).await;
    member.publish(kept).await;
    member.names.release(3);
    execute_drop_orders(&member, &request.receipts).await;
    assert_eq!(member.names.received(|received| received.releases_recorded), 1);
    assert_eq!(member.manifest(4).await.unwrap().chunks[0].replicas.len(), 1);
}

/// Executes drop orders until all chunks of `receipts` have been dropped.
async fn execute_drop_orders(member: &Member, receipts: &[wire::ChunkReceipt]) {
    let mut left: Vec<ReplicaId> = receipts.iter().map(replica).collect();
    while !left.is_empty() {
        let reply = member.send_heartbeat().await;
        let ordered: Vec<ReplicaId> = id_list::decode(&reply.drop_replicas);
        assert!(ordered.iter().all(|one| left.contains(one)), "only the expected replicas have drop orders");
        let reply = member.send_heartbeat_with(&[super::support::DISK], &ordered).await;
        let still: Vec<ReplicaId> = id_list::decode(&reply.drop_replicas);
        assert!(still.iter().all(|one| !ordered.contains(one)));
        left.retain(|one| !ordered.contains(one));
        tokio::task::yield_now().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_abandoned_upload_is_never_sealed() {
    let member = Member::start().await;
    let request = member.store(7, &content(10)).await;
    member.abandon(7).await.unwrap();
    member.abandon(7).await.unwrap();
    assert!(matches!(member.seal(request.clone()).await, Outcome::Abandoned(_)));
    assert_refused(member.plan(7, 1).await, Kind::Conflict, "E_UPLOAD_ENDED");
    eventually("the abandoned upload is reported to the names group", async || {
        member.names.received(|received| received.abandoned.contains(&7))
    })
    .await;
    let receipt = &request.receipts[0];
    let item = (replica(receipt), ClusterUploadSeq::new(receipt.upload_number), VersionId::new(7));
    let mut dead: Vec<ReplicaId> = Vec::new();
    while dead.is_empty() {
        dead = id_list::decode(&member.inventory(&[item]).await.drop_replicas);
    }
    assert_eq!(dead, [replica(receipt)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upload_aborted_by_the_supernodes_is_abandoned() {
    let member = Member::start().await;
    let request = member.store(8, &content(10)).await;
    member.names.abort(8);
    member.names.abort(9);
    eventually("both uploads are reported as abandoned", async || {
        member.names.received(|received| received.abandoned.contains(&8) && received.abandoned.contains(&9))
    })
    .await;
    assert!(matches!(member.seal(request).await, Outcome::Abandoned(_)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_upload_is_abandoned() {
    let member = Member::start_with(|config| config.timings.upload_silence_max = Span::millis(300)).await;
    member.store(1, &content(10)).await;
    eventually("the upload expires", async || member.names.received(|received| received.abandoned.contains(&1))).await;
}

/// An upload whose client keeps sending requests does not count as inactive.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upload_activity_is_recorded_in_the_log() {
    let member = Member::start_with(|config| config.timings.upload_silence_max = Span::seconds(2)).await;
    let heard = || async {
        let upload = common::ids::UploadId::new(1);
        let row = member.cluster.read_local(move |connection| upload::find(connection, upload)).await;
        row.unwrap().map(|row| row.heard)
    };
    let mut first = None;
    eventually("the upload's activity is recorded again", async || {
        member.plan(1, 0).await.unwrap();
        let now = heard().await;
        first = first.or(now);
        now > first
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inventory_reply_lists_only_dead_attempts_to_drop() {
    let member = Member::start().await;
    let sealed = member.store(1, &content(10)).await;
    let unused = member.store(1, &content(10)).await;
    let open = member.store(2, &content(10)).await;
    member.publish(sealed.clone()).await;
    let item = |receipt: &wire::ChunkReceipt| {
        let version = VersionId::new(receipt.version);
        (replica(receipt), ClusterUploadSeq::new(receipt.upload_number), version)
    };
    let all = [&sealed, &unused, &open].map(|request| item(&request.receipts[0]));
    let reply = member.inventory(&all).await;
    assert_eq!(id_list::decode::<ReplicaId>(&reply.drop_replicas), [replica(&unused.receipts[0])]);
    assert!(reply.beyond_high_water.is_empty());
    // Planned by a later leader, so this leader must not evaluate it.
    let later = (ReplicaId::first(AttemptId::new(Epoch::new(1 << 40), 1)), all[1].1, all[1].2);
    assert!(member.inventory(&[later]).await.drop_replicas.is_empty());

    let unplanned =
        (ReplicaId::first(AttemptId::new(Epoch::new(1), 999)), ClusterUploadSeq::new(7_777), VersionId::new(5));
    let reply = member.inventory(&[unplanned, all[1]]).await;
    assert_eq!(reply.beyond_high_water.len(), 1);
    assert!(reply.drop_replicas.is_empty(), "an unplanned chunk suspends drops on the node");
    let reply = member.inventory(&[all[1]]).await;
    assert!(reply.drop_replicas.is_empty(), "drops stay suspended until an operator intervenes");
    let reason =
        || member.names.received(|received| received.status.clone()?.repair).unwrap_or_default().reclaim_held_because;
    eventually("the reason to be shown", async || reason().starts_with("node a1 stores chunks")).await;
    let accept = log::SetRepair { accept_unplanned: true, ..log::SetRepair::default() };
    let epoch = member.cluster.require_leadership().unwrap().epoch;
    member.cluster.commit(epoch, log::command::Command::SetRepair(accept)).await.unwrap();
    member.cluster.topology.invalidate();
    let reply = member.inventory(&[unplanned, all[1]]).await;
    assert_eq!(id_list::decode::<ReplicaId>(&reply.drop_replicas), [all[1].0], "the unplanned chunk is kept");
    eventually("reclamation resumes", async || reason().is_empty()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seal_requests_chunks_of_a_missing_disk_again() {
    let member = Member::start().await;
    let request = member.store(1, &content(2 * CHUNK)).await;
    member.send_heartbeat_with(&[DiskId::new([2; 16])], &[]).await;
    let Outcome::Need(need) = member.seal(request).await else {
        panic!("sealed");
    };
    assert_eq!(need.indices, [0, 1]);
}

/// Simulates an upload that existed only in the memory of a leader that died. The client has continued the upload at
/// the new leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attempt_under_an_earlier_number_is_kept_while_its_upload_is_open() {
    let member = Member::start().await;
    let request = member.store(2, &content(10)).await;
    let number = ClusterUploadSeq::new(request.receipts[0].upload_number);
    let other = member.store(1, &content(10)).await;
    let earlier = ClusterUploadSeq::new(other.receipts[0].upload_number + 1);
    assert!(earlier != number);
    let item = (ReplicaId::first(AttemptId::new(Epoch::new(1), 999)), earlier, VersionId::new(2));
    // At first the upload exists only in the leader's memory. Later it also has a row in the log.
    assert!(member.inventory(&[item]).await.drop_replicas.is_empty());
    let recorded = |member: &Member| {
        let leadership = member.cluster.require_leadership().unwrap();
        !leadership.uploads.unrecorded().contains(&UploadId::new(2))
    };
    eventually("the upload has a row", async || recorded(&member)).await;
    assert!(member.inventory(&[item]).await.drop_replicas.is_empty());
    member.publish(request).await;
    assert_eq!(member.inventory(&[item]).await.drop_replicas.len(), 1);
}

/// Simulates an upload that existed only in the memory of a leader that died. The client has not found the new leader
/// yet.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attempt_planned_by_an_earlier_leader_is_kept_for_a_grace_period() {
    let member = Member::start_with(|config| config.timings.mark_undo_window = Span::seconds(600)).await;
    let other = member.store(1, &content(10)).await;
    let number = ClusterUploadSeq::new(other.receipts[0].upload_number + 1);
    let item = |epoch| (ReplicaId::first(AttemptId::new(epoch, 999)), number, VersionId::new(2));
    let epoch = member.cluster.require_leadership().unwrap().epoch;
    assert!(member.inventory(&[item(Epoch::new(0))]).await.drop_replicas.is_empty());
    assert_eq!(member.inventory(&[item(epoch)]).await.drop_replicas.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chunks_that_no_manifest_names_are_located_by_their_own_receipts() {
    let member = Member::start().await;
    let request = member.store(1, &content(2 * CHUNK)).await;
    let receipt = request.receipts[1].clone();
    let located = member.locate(1, &receipt).await.unwrap();
    assert_eq!((located.index, located.length), (1, CHUNK as u64));
    assert_eq!((&located.attempt, &located.digest), (&receipt.attempt, &receipt.digest));
    let [replica] = &located.replicas[..] else {
        panic!("{located:?}");
    };
    let keys = member.cluster.context.keys();
    let me = member.cluster.node_id();
    let grant = Grant::open(&replica.grant, &keys, me, member.cluster.context.now()).unwrap();
    assert_eq!((grant.operation, grant.attempt), (Operation::Read, attempt(&receipt)));

    // The upload number was lost when its leader died. A seal no longer accepts this receipt, but the receipt can still
    // be used to locate the chunk.
    let key = keys.current().unwrap();
    let mut statement = Receipt::try_from(&receipt).unwrap().statement;
    statement.upload = ClusterUploadSeq::new(receipt.upload_number + 1);
    let orphaned = Receipt { statement, copies: vec![Copy::sign(&statement, me, DISK, key)] };
    let located = member.locate(1, &(&orphaned).into()).await.unwrap();
    assert_eq!(located.replicas.len(), 1);

    // Callers learn nothing about chunks of other uploads.
    assert_refused(member.locate(2, &receipt).await, Kind::Denied, "E_RECEIPT_FOREIGN");
    let renamed = wire::ChunkReceipt { version: 2, ..receipt.clone() };
    assert_refused(member.locate(2, &renamed).await, Kind::Denied, "E_RECEIPT_FORGED");
    let guessed = wire::ChunkReceipt { attempt: request.receipts[0].attempt.clone(), ..receipt.clone() };
    assert_refused(member.locate(1, &guessed).await, Kind::Denied, "E_RECEIPT_FORGED");
    let unsigned = wire::ChunkReceipt { copies: Vec::new(), ..guessed };
    assert!(member.locate(1, &unsigned).await.unwrap().replicas.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chunks_of_a_long_upload_are_located_by_receipts_with_an_old_key() {
    let member = Member::start().await;
    let request = member.store(1, &content(10)).await;
    let epoch = member.cluster.require_leadership().unwrap().epoch;
    for secret in 1..=2_u8 {
        let rotation = log::RotateKeys { secret: vec![secret; 32].into(), kept_max: 8 };
        member.cluster.commit(epoch, log::command::Command::RotateKeys(rotation)).await.unwrap();
    }
    // From now on the node accepts only the two new keys.
    member.send_heartbeat().await;
    let located = member.locate(1, &request.receipts[0]).await.unwrap();
    assert_eq!(located.replicas.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_copies_need_two_nodes() {
    let member = Member::start_with(|config| config.durability = crate::config::Durability::Full).await;
    assert_refused(member.plan(1, 1).await, Kind::Retry, "E_NOT_ENOUGH_NODES");
    eventually("the first report", async || member.names.received(|received| received.status.is_some())).await;
    let status = member.names.received(|received| received.status.clone()).unwrap();
    assert!(!status.accepts_files && !status.refuses_because.is_empty());
    // An upload without chunks is refused too, because only one voter would store its metadata.
    assert_refused(member.plan(1, 0).await, Kind::Retry, "E_NOT_ENOUGH_NODES");
    let empty = wire::SealRequest {
        ticket: member.upload_ticket(1),
        upload_id: 1,
        digest: blake3::hash(b"").as_bytes().to_vec().into(),
        ..wire::SealRequest::default()
    };
    assert_refused(member.files.clone().seal(empty).await, Kind::Retry, "E_NOT_ENOUGH_NODES");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_node_is_suspect_until_its_next_heartbeat() {
    let member = Member::start_with(|config| config.timings.suspect_after = Span::millis(200)).await;
    let state = |member: &Member| {
        let status = member.names.received(|received| received.status.clone());
        status.and_then(|status| status.nodes.first().map(|node| node.state()))
    };
    use proto::names::v1::NodeState;
    eventually("the node is suspect", async || state(&member) == Some(NodeState::Suspect)).await;
    member.send_heartbeat().await;
    eventually("the node is live", async || state(&member) == Some(NodeState::Live)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_item_of_a_batch_needs_its_own_ticket() {
    let member = Member::start().await;
    let mut items = Vec::new();
    for (upload, length) in [(1, 10), (2, 10), (3, 10), (4, CHUNK + 1), (5, 10)] {
        items.push(member.store(upload, &content(length)).await);
    }
    (items[1].ticket, items[2].ticket) = (items[0].ticket.clone(), vec![0xff; 8].into());
    member.names.act_as_grantee();
    items.push(member.store(6, &content(10)).await);
    let too_many = wire::BatchSealRequest { items: vec![items[0].clone(); proto::ITEMS_PER_REQUEST_MAX + 1] };
    assert_eq!(code(member.files.clone().batch_seal(too_many).await.unwrap_err()).0, Kind::Invalid);
    let reply = member.files.clone().batch_seal(wire::BatchSealRequest { items }).await.unwrap().into_inner();
    let codes: Vec<_> = reply.outcomes.into_iter().map(|outcome| outcome.refusal.unwrap_or_default().code).collect();
    assert_eq!(codes, ["", "E_TICKET_PURPOSE", "E_TICKET_FORGED", "E_INVALID", "", "E_INVALID"]);
    assert_eq!(member.names.received(|received| received.published.keys().copied().collect::<Vec<_>>()), [1, 5]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_item_of_a_batch_counts_for_its_own_ticket() {
    let member = Member::start().await;
    let mut items = vec![member.names.manifest_request(member.cluster_id(), 1)];
    member.names.act_as_grantee();
    items.extend([2, 3].map(|version| member.names.manifest_request(member.cluster_id(), version)));
    let request = wire::BatchGetManifestRequest { items };
    let requests = |load: &KeyLoad| load.amounts.unwrap().requests;
    eventually("the load of both users", async || {
        member.files_as_user().batch_get_manifest(request.clone()).await.unwrap();
        let mut users = member.cluster.dispatcher.load.read().users;
        users.sort_by_key(|load| load.key.unwrap().user_id);
        matches!(users.as_slice(), [first, second] if requests(second) == 2 * requests(first))
    })
    .await;
}
