//! Tests each command against the tables, alone and in the sequences that crashes and retries cause.

use common::ids::{ClusterUploadSeq, DiskId, Generation, NodeId, UploadId, VersionId};
use common::lifecycle::{Chunk, Node, Replica, Upload, Version};
use common::time::ClusterTime;
use proto::cluster_log::v1 as wire;
use raft_server::row::TableRow;
use wire::ReclaimedReply;
use wire::command::Command as C;
use wire::opened_reply::Result as Opened;
use wire::reply::Reply;
use wire::sealed_reply::Result as Sealed;

use super::log::{
    Log, abandon, abandoned, attempt, chunk, need_chunks, not_opened, number, open, replica as first_copy,
    replica_bytes, seal, sealed,
};
use crate::cluster::store::apply::{ApplyContext, apply};
use crate::cluster::store::replica::ReplicaRow;
use crate::cluster::store::{chunk as chunks, counter, disk, key, manifest, replica, upload, version};

fn is_ended(reply: &Reply) -> bool {
    matches!(reply, Reply::Opened(opened) if opened.result() == Opened::Ended)
}

/// The seal of an upload that only its leader knows, with the one attempt `sequence`.
fn seal_without_row(upload: u64, number: u64, sequence: u64) -> C {
    let C::Seal(seal) = seal(upload, ClusterUploadSeq::new(number), vec![chunk(sequence, &[1, 2])]) else {
        unreachable!("a seal");
    };
    C::Seal(wire::Seal { chunk_bytes: Some(8192), ..seal })
}

#[test]
fn opening_twice_gives_the_same_number() {
    let mut log = Log::new();
    let first = log.open(7);
    log.now = 2_000;
    assert_eq!(log.open(7), first);
    assert_eq!(log.open(8).get(), first.get() + 1);
    assert_eq!(log.counter(counter::UPLOADS_OPEN), 2);
    assert_eq!(log.apply(open(9, 2)), not_opened(Opened::TooMany));
    let row = upload::find(&log.connection, UploadId::new(7)).unwrap().unwrap();
    assert_eq!(row.heard, ClusterTime::from_millis(1_000));
    assert_eq!(upload::find_by_number(&log.connection, first).unwrap(), Some(row));
}

#[test]
fn sealed_and_abandoned_exclude_each_other() {
    let mut log = Log::with_nodes(2);
    assert_eq!(log.open_and_seal(1, &[1]), sealed(Sealed::Now));
    assert_eq!(log.apply(abandon(&[1], None)), abandoned(&[]));
    assert_eq!(log.version_state(1), Some(Version::Sealed));

    let number = log.open(2);
    assert_eq!(log.apply(abandon(&[2], None)), abandoned(&[2]));
    assert_eq!(log.apply(abandon(&[2], None)), abandoned(&[2]));
    let late = log.apply(seal(2, number, vec![chunk(5, &[1, 2])]));
    assert_eq!(late, sealed(Sealed::Abandoned));
    assert_eq!(log.version_state(2), None);
    assert!(is_ended(&log.apply(open(2, 10))));
    assert_eq!(log.counter(counter::UPLOADS_OPEN), 0);
}

#[test]
fn abandoning_an_unknown_upload_prevents_opening_it() {
    let mut log = Log::new();
    log.apply(abandon(&[5], None));
    assert!(is_ended(&log.apply(open(5, 10))));
    let unreported = upload::abandons_unreported(&log.connection, 10).unwrap();
    assert_eq!(unreported, [UploadId::new(5)]);
    log.apply(C::AbandonsReported(wire::AbandonsReported { upload_ids: vec![5] }));
    assert!(upload::abandons_unreported(&log.connection, 10).unwrap().is_empty());
}

#[test]
fn upload_inactivity_is_rechecked_when_abandon_is_applied() {
    let mut log = Log::new();
    log.open(1);
    log.open(2);
    log.now = 5_000;
    log.apply(C::TouchUploads(wire::TouchUploads { upload_ids: vec![2], hold_millis: 0 }));
    let silent = upload::inactive_since(&log.connection, ClusterTime::from_millis(4_000), 10).unwrap();
    assert_eq!(silent, [UploadId::new(1)]);
    // The client of upload 1 becomes active after the leader plans to abandon the upload, but before the command is
    // applied.
    log.apply(C::TouchUploads(wire::TouchUploads { upload_ids: vec![1], hold_millis: 0 }));
    assert_eq!(log.apply(abandon(&[1, 2], Some(4_000))), abandoned(&[]));
}

#[test]
fn repeated_seal_is_idempotent() {
    let mut log = Log::with_nodes(2);
    let number = log.open(1);
    let command = seal(1, number, vec![chunk(1, &[1, 2]), chunk(2, &[2, 1])]);
    assert_eq!(log.apply(command.clone()), sealed(Sealed::Now));
    assert_eq!(log.apply(command), sealed(Sealed::Before));
    let renumbered = seal(1, ClusterUploadSeq::new(99), vec![chunk(1, &[1, 2]), chunk(2, &[2, 1])]);
    assert_eq!(log.apply(renumbered), sealed(Sealed::Before));
    let otherwise = seal(1, number, vec![chunk(1, &[1, 2])]);
    assert_eq!(log.apply(otherwise), sealed(Sealed::Otherwise));
    log.open(2);
    let foreign = seal(2, ClusterUploadSeq::new(99), Vec::new());
    assert_eq!(log.apply(foreign), sealed(Sealed::Unknown));

    let row = version::find(&log.connection, VersionId::new(1)).unwrap().unwrap();
    assert_eq!((row.size, row.chunk_count, row.chunk_bytes), (20, 2, 4096));
    let placed = manifest::placed_chunks(&log.connection, VersionId::new(1), 0, 10).unwrap();
    assert_eq!(placed.len(), 2);
    assert!(placed.iter().all(|one| one.replicas.len() == 2));
    assert_eq!(manifest::placed_chunks(&log.connection, VersionId::new(1), 1, 10).unwrap().len(), 1);
    assert_eq!(log.counter(counter::CHUNKS), 2);
    assert_eq!(log.counter(counter::CHUNK_BYTES), 20);
    let disks = disk::all(&log.connection).unwrap();
    assert!(disks.iter().all(|disk| disk.replicas == 2));
}

#[test]
fn a_seal_records_an_upload_that_only_its_leader_knew() {
    let mut log = Log::with_nodes(2);
    let reserved = log.apply(C::ReserveNumbers(wire::ReserveNumbers { count: 10 }));
    assert_eq!(reserved, Reply::Numbers(wire::NumbersReply { first: 1, last: 10 }));
    assert_eq!(log.apply(seal_without_row(7, 3, 1)), sealed(Sealed::Now));
    assert_eq!(log.apply(seal_without_row(7, 3, 1)), sealed(Sealed::Before));
    let row = upload::find(&log.connection, UploadId::new(7)).unwrap().unwrap();
    assert_eq!((row.state, row.number.get(), row.chunk_bytes), (Upload::Sealed, 3, 8192));
    assert_eq!(row.ended, None);
    assert_eq!(log.counter(counter::UPLOADS_OPEN), 0);
    // These seals are refused: one uses the sequence number of another upload, one uses a number that was never
    // reserved, and one requires an existing row.
    assert_eq!(log.apply(seal_without_row(8, 3, 2)), sealed(Sealed::Unknown));
    assert_eq!(log.apply(seal_without_row(8, 11, 2)), sealed(Sealed::Unknown));
    let plain = seal(8, ClusterUploadSeq::new(4), vec![chunk(2, &[1, 2])]);
    assert_eq!(log.apply(plain), sealed(Sealed::Unknown));
    // Abandoning this upload before it is sealed creates its row with a different sequence number.
    log.apply(abandon(&[9], None));
    assert_eq!(log.apply(seal_without_row(9, 5, 3)), sealed(Sealed::Abandoned));
    assert_eq!(log.open(10).get(), 12);
    assert_eq!(upload::highest_id(&log.connection).unwrap(), UploadId::new(10));
}

#[test]
fn recorded_upload_keeps_its_reserved_number() {
    let mut log = Log::with_nodes(2);
    log.apply(C::ReserveNumbers(wire::ReserveNumbers { count: 10 }));
    let lasting = |upload_id, number| {
        C::OpenUpload(wire::OpenUpload { upload_id, chunk_bytes: 4096, open_max: 100, upload_number: Some(number) })
    };
    let mut number_of = |upload, given| number(&log.apply(lasting(upload, given))).unwrap().get();
    assert_eq!(number_of(1, 4), 4);
    assert_eq!(number_of(1, 5), 4);
    // A number that belongs to another upload, or was never reserved, is not used.
    assert_eq!(number_of(2, 4), 11);
    assert_eq!(number_of(3, 99), 12);
}

#[test]
fn copies_on_unknown_or_absent_disks_are_asked_for_again() {
    let mut log = Log::with_nodes(3);
    log.apply_heartbeat(3, &[9]);
    let number = log.open(1);
    let chunks = vec![chunk(1, &[1, 2]), chunk(2, &[1, 3]), chunk(3, &[1, 8])];
    let need = need_chunks(&[1, 2]);
    assert_eq!(log.apply(seal(1, number, chunks)), need);
    assert_eq!(log.version_state(1), None);
    let bad = wire::SealedChunk { digest: vec![1; 3].into(), ..chunk(1, &[1, 2]) };
    let malformed = sealed(Sealed::Malformed);
    assert_eq!(log.apply(seal(1, number, vec![bad])), malformed);
    let twice = vec![chunk(1, &[1, 2]), chunk(1, &[1, 2])];
    assert_eq!(log.apply(seal(1, number, twice)), malformed);
    assert_eq!(log.apply(seal(1, number, Vec::new())), sealed(Sealed::Now));
}

#[test]
fn outcomes_are_recorded_once_and_contradictions_counted() {
    let mut log = Log::with_sealed(2, &[1]);
    log.open_and_seal(2, &[2]);
    let undecided = version::undecided(&log.connection, 10).unwrap();
    assert_eq!(undecided.len(), 2);
    assert_eq!(log.record_outcome(1, true), Reply::Contradictions(0));
    assert_eq!(log.record_outcome(1, true), Reply::Contradictions(0));
    assert_eq!(log.record_outcome(2, false), Reply::Contradictions(0));
    assert_eq!(log.record_outcome(1, false), Reply::Contradictions(1));
    assert_eq!(log.version_state(1), Some(Version::Published));
    let refused = version::find(&log.connection, VersionId::new(2)).unwrap().unwrap();
    assert_eq!(refused.state, Version::Refused);
    assert_eq!(refused.refused_code, "E_CONFLICT");
    assert_eq!(log.counter(counter::CONTRADICTIONS), 1);
    assert!(version::undecided(&log.connection, 10).unwrap().is_empty());
    assert_eq!(version::outcomes_unreported(&log.connection, 10).unwrap().len(), 2);
    log.apply(C::PublishOutcomes(wire::PublishOutcomes { outcomes: Vec::new(), acknowledged: vec![1, 2] }));
    assert!(version::outcomes_unreported(&log.connection, 10).unwrap().is_empty());
}

#[test]
fn releases_are_recorded_without_gaps() {
    let mut log = Log::with_sealed(2, &[1]);
    log.open_and_seal(2, &[2]);
    log.record_outcome(1, true);
    log.record_outcome(2, true);
    let recorded = |reply: Reply| match reply {
        Reply::Released(released) => released.recorded,
        other => panic!("{other:?}"),
    };
    assert_eq!(recorded(log.release(&[(2, 2)])), 0);
    assert_eq!(log.version_state(2), Some(Version::Published));
    assert_eq!(recorded(log.release(&[(1, 1), (3, 2)])), 1);
    assert_eq!(recorded(log.release(&[(1, 1), (2, 2), (3, 99)])), 3);
    assert_eq!(log.version_state(2), Some(Version::Released));
}

#[test]
fn released_version_is_reclaimed_in_stages() {
    let mut log = Log::with_sealed(2, &[1, 2, 3]);
    log.record_outcome(1, true);
    log.release(&[(1, 1)]);
    assert_eq!(version::to_mark(&log.connection, 10).unwrap(), [VersionId::new(1)]);
    assert_eq!(log.mark(1, 2).marked, 2);
    assert_eq!(log.mark(1, 2).marked, 1);
    assert_eq!(log.mark(1, 2).marked, 0);
    assert!(version::to_mark(&log.connection, 10).unwrap().is_empty());
    assert_eq!(log.doom(&[1, 2, 3]).doomed, 0, "the undo window is open");
    log.now += 100;
    let now = ClusterTime::from_millis(log.now);
    assert_eq!(chunks::marked_past_deadline(&log.connection, now, 10).unwrap().len(), 3);
    assert_eq!(log.doom(&[1, 2, 3]).doomed, 3);
    assert_eq!(log.doom(&[1, 2, 3]).doomed, 0);
    assert!(log.drop_orders(1).is_empty(), "reads may still be in progress");
    log.now += 50;
    assert_eq!(log.drop_orders(1).len(), 3);
    assert_eq!(log.report_dropped(1, &[1, 2, 3]).dropped, 0);
    assert!(log.drop_orders(1).is_empty());
    assert_eq!(log.report_dropped(2, &[1, 2]).dropped, 2);
    assert_eq!(log.version_state(1), Some(Version::Released));
    let last = log.report_dropped(2, &[3, 3]);
    assert_eq!((last.dropped, last.versions_gone), (1, 1));
    assert_eq!(log.version_state(1), Some(Version::Gone));
    assert_eq!(log.chunk_state(1), None);
    assert_eq!(log.counter(counter::CHUNKS), 0);
    assert_eq!(log.counter(counter::CHUNK_BYTES), 0);
    assert!(disk::all(&log.connection).unwrap().iter().all(|disk| disk.replicas == 0));
}

#[test]
fn live_chunk_is_kept_when_a_node_reports_it_dropped() {
    let mut log = Log::with_sealed(2, &[1]);
    log.record_outcome(1, true);
    assert_eq!(log.report_dropped(1, &[1]), ReclaimedReply::default());
    assert_eq!(log.doom(&[1]), ReclaimedReply::default());
    assert_eq!(replica::of_attempt(&log.connection, attempt(1)).unwrap().len(), 2);
}

#[test]
fn a_shared_chunk_outlives_the_version_that_made_it() {
    let mut log = Log::with_sealed(2, &[1, 2]);
    log.record_outcome(1, true);
    log.open_and_seal(2, &[1, 3]);
    log.record_outcome(2, true);
    assert_eq!(log.counter(counter::CHUNKS), 3);
    log.release(&[(1, 1)]);
    assert_eq!(log.mark(1, 10).marked, 1);
    assert_eq!(log.chunk_state(1), Some(Chunk::Live));
    log.now += 100;
    assert_eq!(log.doom(&[1, 2]).doomed, 1);
    log.now += 50;
    log.report_dropped(1, &[2]);
    assert_eq!(log.report_dropped(2, &[2]).versions_gone, 1);
    let shared = manifest::placed_chunks(&log.connection, VersionId::new(2), 0, 10).unwrap();
    assert_eq!(shared.len(), 2);
    log.release(&[(2, 2)]);
    assert_eq!(log.mark(2, 10).marked, 2);
}

#[test]
fn seal_that_references_a_marked_chunk_keeps_it_live() {
    let mut log = Log::with_sealed(2, &[1]);
    log.record_outcome(1, false);
    log.mark(1, 10);
    assert_eq!(log.chunk_state(1), Some(Chunk::Marked));
    assert_eq!(log.open_and_seal(2, &[1]), sealed(Sealed::Now));
    log.now += 100;
    let done = log.doom(&[1]);
    assert_eq!((done.spared, done.doomed, done.versions_gone), (1, 0, 1));
    assert_eq!(log.chunk_state(1), Some(Chunk::Live));
    assert_eq!(log.version_state(1), Some(Version::Gone));
}

#[test]
fn a_seal_that_names_a_doomed_chunk_is_refused() {
    let mut log = Log::with_sealed(2, &[1]);
    log.refuse_and_doom(1, &[1]);
    assert_eq!(log.open_and_seal(2, &[1]), need_chunks(&[0]));
}

#[test]
fn known_chunk_with_another_length_or_digest_is_requested_again() {
    let mut log = Log::with_sealed(2, &[1]);
    log.record_outcome(1, true);
    let number = log.open(2);
    let other = [
        wire::SealedChunk { length: 11, ..chunk(1, &[1, 2]) },
        wire::SealedChunk { digest: vec![9; 32].into(), ..chunk(1, &[1, 2]) },
    ];
    for named in other {
        assert_eq!(log.apply(seal(2, number, vec![named])), need_chunks(&[0]));
    }
    assert_eq!(log.apply(seal(2, number, vec![chunk(1, &[1, 2])])), sealed(Sealed::Now));
}

/// Two nodes with chunks that the cluster never planned prove that its state was lost. A single node may be faulty.
#[test]
fn unplanned_chunks_on_two_nodes_suspend_reclaim_until_accepted() {
    let mut log = Log::with_sealed(3, &[1]);
    log.record_outcome(1, false);
    log.mark(1, 10);
    log.now += 100;
    let hold = |log: &mut Log, node_id| log.apply(C::HoldReclaim(wire::HoldReclaim { node_id }));
    let accept = |log: &mut Log| {
        log.apply(C::SetRepair(wire::SetRepair { accept_unplanned: true, ..wire::SetRepair::default() }))
    };
    hold(&mut log, 1);
    hold(&mut log, 3);
    assert_eq!(log.doom(&[1]), ReclaimedReply::default());
    log.open_and_seal(2, &[2]);
    log.record_outcome(2, false);
    assert_eq!(log.mark(2, 10), ReclaimedReply::default());
    accept(&mut log);
    hold(&mut log, 1);
    assert_eq!(log.doom(&[1]).doomed, 1, "an operator has already acknowledged these chunks");
    log.now += 50;
    hold(&mut log, 2);
    assert_eq!(
        (log.drop_orders(1), log.drop_orders(2)),
        (vec![first_copy(1)], Vec::new()),
        "only node 2 suspends its drops"
    );
    log.apply_heartbeat(2, &[2]);
    assert!(log.drop_orders(2).is_empty());
}

#[test]
fn node_states_follow_the_transition_table() {
    let mut log = Log::with_nodes(1);
    assert_eq!(log.move_node(1, wire::NodeMove::Die), Some(Node::Live));
    assert_eq!(log.move_node(1, wire::NodeMove::Suspect), Some(Node::Suspect));
    assert_eq!(log.move_node(1, wire::NodeMove::Die), Some(Node::Dead));
    assert_eq!(log.move_node(9, wire::NodeMove::Die), None);
    assert_eq!(log.apply_heartbeat(1, &[1, 2]), Some(Node::Joining));
    assert_eq!(log.move_node(1, wire::NodeMove::Admit), Some(Node::Live));
    let present = |log: &Log, disk| {
        disk::find_present(&log.connection, NodeId::new(1), DiskId::new([disk; 16])).unwrap().is_some()
    };
    assert!(present(&log, 1) && present(&log, 2));
    log.apply_heartbeat(1, &[2]);
    assert!(!present(&log, 1) && present(&log, 2));
}

#[test]
fn damaged_copies_do_not_count_any_more() {
    let mut log = Log::with_sealed(2, &[1]);
    let command = C::SuspectReplicas(wire::SuspectReplicas {
        node_id: 2,
        replicas: vec![replica_bytes(1), replica_bytes(7), vec![0xff; 24].into()],
    });
    assert_eq!(log.apply(command.clone()), Reply::Rows(1));
    assert_eq!(log.apply(command), Reply::Rows(0));
    let states: Vec<_> =
        replica::of_attempt(&log.connection, attempt(1)).unwrap().iter().map(|copy| copy.state).collect();
    assert_eq!(states, [Replica::Stored, Replica::Suspect]);
    assert_eq!(log.counter(counter::SHORT_CHUNKS), 1);
}

/// A node may store an attempt again after its copy was damaged or dropped. Late reports about the old copy do not
/// affect the new one.
#[test]
fn replica_report_affects_only_its_generation() {
    let mut log = Log::with_sealed(2, &[1]);
    let copies = |log: &Log| replica::of_attempt(&log.connection, attempt(1)).unwrap();
    let first = copies(&log)[0];
    let second = ReplicaRow { generation: Generation::new(2), ..first };
    second.insert(&log.connection).unwrap();
    let suspect = |replicas| C::SuspectReplicas(wire::SuspectReplicas { node_id: 1, replicas });
    assert_eq!(log.apply(suspect(vec![replica_bytes(1)])), Reply::Rows(1));
    assert_eq!(copies(&log)[..2], [ReplicaRow { state: Replica::Suspect, ..first }, second]);
    log.refuse_and_doom(1, &[1]);
    log.now += 100;
    assert_eq!(log.drop_orders(1), [first.id(), second.id()]);
    log.report_dropped(1, &[1]);
    log.report_dropped(1, &[1]);
    assert_eq!(log.drop_orders(1), [second.id()]);
    assert_eq!(copies(&log)[0], ReplicaRow { state: Replica::Leaving, ..second });
}

#[test]
fn key_rotation_removes_the_oldest_keys() {
    let mut log = Log::new();
    for secret in 1..=4_u8 {
        log.apply(C::RotateKeys(wire::RotateKeys { secret: vec![secret; 32].into(), kept_max: 2 }));
    }
    let rows = key::all(&log.connection).unwrap();
    let ids: Vec<u64> = rows.iter().map(|row| row.id.get()).collect();
    assert_eq!(ids, [4, 3]);
    assert_eq!(key::to_data_plane_keys(&rows).current().map(|key| key.id().get()), Some(4));
    let short = C::RotateKeys(wire::RotateKeys { secret: vec![1; 5].into(), kept_max: 2 });
    log.apply(short);
    assert_eq!(key::all(&log.connection).unwrap().len(), 2);
    assert_eq!(log.counter(counter::KEY), 4);
}

#[test]
fn ended_uploads_are_forgotten_once_the_supernodes_acknowledge_them() {
    let mut log = Log::with_nodes(2);
    log.open(1);
    log.apply(abandon(&[1], None));
    log.open_and_seal(2, &[]);
    log.record_outcome(2, false);
    assert_eq!(log.mark(2, 10).versions_gone, 1);
    let forget = C::ForgetUploads(wire::ForgetUploads { ended_before_millis: 10_000, upload_ids: vec![1, 2, 3] });
    assert_eq!(log.apply(forget.clone()), Reply::Rows(0));
    log.apply(C::AbandonsReported(wire::AbandonsReported { upload_ids: vec![1] }));
    log.apply(C::PublishOutcomes(wire::PublishOutcomes { outcomes: Vec::new(), acknowledged: vec![2] }));
    log.open_and_seal(4, &[7]);
    assert_eq!(log.apply(forget), Reply::Rows(2));
    assert_eq!(log.version_state(2), None);
    assert_eq!(log.counter(counter::UPLOAD_NUMBER), 3);
}

#[test]
fn a_forgotten_upload_is_never_begun_again() {
    let mut log = Log::with_nodes(2);
    log.apply(C::ReserveNumbers(wire::ReserveNumbers { count: 10 }));
    let late_seal = |upload, number| seal_without_row(upload, number, upload);
    assert_eq!(log.apply(late_seal(5, 1)), sealed(Sealed::Now));
    log.record_outcome(5, false);
    assert_eq!(log.mark(5, 10).marked, 1);
    log.apply(abandon(&[6], None));
    log.apply(C::AbandonsReported(wire::AbandonsReported { upload_ids: vec![6] }));
    log.now += 1_000;
    let open_before = log.open(3);
    // The command has the same effect whichever leader proposes it.
    log.apply(C::ForgetUploads(wire::ForgetUploads { ended_before_millis: log.now, upload_ids: vec![3, 6] }));
    assert_eq!(upload::find(&log.connection, UploadId::new(6)).unwrap(), None);
    assert_eq!(log.apply(open(6, 100)), not_opened(Opened::Forgotten));
    assert_eq!(log.apply(late_seal(6, 2)), sealed(Sealed::Unknown));
    assert_eq!(log.apply(open(4, 100)), not_opened(Opened::Forgotten));
    assert_eq!(upload::highest_id(&log.connection).unwrap(), UploadId::new(6));
    // Uploads that still have a row can continue, and so can uploads with a higher id.
    assert_eq!(log.open(3), open_before);
    assert_eq!(log.apply(late_seal(7, 3)), sealed(Sealed::Now));
}

#[test]
fn unknown_command_fails_with_an_upgrade_hint() {
    let mut log = Log::with_nodes(1);
    // A protobuf enum field preserves values that this build does not know.
    let moves = vec![wire::MoveNode { node_id: 1, r#move: 99 }];
    for command in [None, Some(C::MoveNodes(wire::MoveNodes { moves }))] {
        let transaction = log.connection.transaction().unwrap();
        let at = ApplyContext { tables: &transaction, now: ClusterTime::default() };
        let reply = apply(at, &wire::Command { command });
        assert!(reply.unwrap_err().to_string().contains("upgrade this member"));
    }
}
