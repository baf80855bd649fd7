//! Tests how copy operations start, complete and fail, and how surplus replicas are dropped.

use common::ids::{Generation, ReplicaId};
use common::lifecycle::{Node, Replica};
use proto::cluster_log::v1 as wire;
use wire::command::Command as C;
use wire::reply::Reply;

use super::log::{Log, attempt, attempt_bytes, chunk as sealed_chunk, replica, replica_bytes};
use crate::cluster::repair::chunk_copies::{deficit, read_with_copies};
use crate::cluster::store::overview::Overview;
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::store::{chunk, counter, disk, replica as replicas};

/// Plans a copy of an attempt on the only disk of `node`. Returns its generation, or 0.
pub(super) fn begin(log: &mut Log, node: u64, sequence: u64) -> u64 {
    let copy = wire::PlannedCopy { attempt: attempt_bytes(sequence), disk_id: vec![node as u8; 16].into() };
    let reply = log.apply(C::BeginCopies(wire::BeginCopies { node_id: node, copies: vec![copy] }));
    let Reply::Copies(copies) = reply else { panic!("{reply:?}") };
    copies.generations[0]
}

pub(super) fn end(log: &mut Log, node: u64, copy: ReplicaId, is_stored: bool) {
    let ids = vec![copy.to_bytes().to_vec().into()];
    let (stored, failed) = if is_stored { (ids, Vec::new()) } else { (Vec::new(), ids) };
    log.apply(C::EndCopies(wire::EndCopies { node_id: node, stored, failed }));
}

/// Makes a new copy of an attempt on `node`.
pub(super) fn replicate(log: &mut Log, node: u64, sequence: u64) -> ReplicaId {
    let made = copy(sequence, begin(log, node, sequence));
    end(log, node, made, true);
    made
}

pub(super) fn drop_surplus(log: &mut Log, node: u64, copy: ReplicaId) -> Reply {
    let replicas = vec![copy.to_bytes().to_vec().into()];
    log.apply(C::DropSurplus(wire::DropSurplus { node_id: node, replicas, drop_delay_millis: 10 }))
}

/// Node and state of each copy.
pub(super) fn copies(log: &Log, sequence: u64) -> Vec<(i64, Replica)> {
    let rows = replicas::of_attempt(&log.connection, attempt(sequence)).unwrap();
    rows.iter().map(|row| (row.disk, row.state)).collect()
}

pub(super) fn copy(sequence: u64, generation: u64) -> ReplicaId {
    ReplicaId::new(attempt(sequence), Generation::new(generation))
}

#[test]
fn lost_copy_is_replaced_and_dropped_when_its_node_returns() {
    let mut log = Log::with_sealed(4, &[1]);
    log.declare_dead(2);
    let short = |log: &Log| chunk::under_replicated(&log.connection, None, 9).unwrap();
    assert!(short(&log).is_empty(), "the log has both copies; the survey finds the lost disk");

    let generation = begin(&mut log, 3, 1);
    assert!(generation > Generation::FIRST.get());
    assert_eq!(begin(&mut log, 3, 1), 0, "the node already has a copy in progress");
    assert_eq!(begin(&mut log, 1, 1), 0, "a node must not hold two copies");
    assert_eq!(begin(&mut log, 2, 1), 0, "the node is dead");
    assert_eq!(begin(&mut log, 3, 9), 0, "there is no such chunk");
    assert_eq!(drop_surplus(&mut log, 1, replica(1)), Reply::Rows(0), "a copy in progress does not count");
    end(&mut log, 3, copy(1, generation), true);
    end(&mut log, 3, copy(1, generation), false);
    assert_eq!(copies(&log, 1), [(1, Replica::Stored), (2, Replica::Stored), (3, Replica::Stored)]);
    assert_eq!(chunk::over_replicated(&log.connection, None, 9).unwrap(), [attempt(1)]);

    assert_eq!(log.apply_heartbeat(2, &[2]), Some(Node::Joining));
    assert_eq!(log.apply_heartbeat(2, &[2]), Some(Node::Joining));
    assert_eq!(drop_surplus(&mut log, 3, copy(1, generation)), Reply::Rows(0), "the returned copy does not count yet");
    assert_eq!(log.move_node(2, wire::NodeMove::Admit), Some(Node::Live));
    assert_eq!(drop_surplus(&mut log, 2, replica(1)), Reply::Rows(1));
    assert_eq!(drop_surplus(&mut log, 1, replica(1)), Reply::Rows(0), "only two copies remain");
    assert!(log.drop_orders(2).is_empty(), "the drop is delayed so that reads in progress can finish");
    log.now += 10;
    assert_eq!(log.drop_orders(2), [replica(1)]);
    log.report_dropped(2, &[1]);
    assert_eq!(copies(&log, 1), [(1, Replica::Stored), (3, Replica::Stored)]);
    assert!(chunk::over_replicated(&log.connection, None, 9).unwrap().is_empty());
}

/// The other copies may be lost before the order to drop the surplus copy is due.
#[test]
fn surplus_copy_is_kept_as_repair_source_if_other_copies_are_lost() {
    let mut log = Log::with_sealed(3, &[1]);
    let third = replicate(&mut log, 3, 1);
    assert_eq!(drop_surplus(&mut log, 3, third), Reply::Rows(1));
    for node in [1, 2] {
        log.declare_dead(node);
    }
    log.now += 10;
    assert!(log.drop_orders(3).is_empty(), "the only copy must not be dropped");
    let topology = ClusterTopology::read(&log.connection).unwrap();
    let (chunk, found) = read_with_copies(&log.connection, &topology, attempt(1)).unwrap().unwrap();
    let deficit = deficit(&topology, &found, chunk.copies, chunk.length);
    assert!(deficit.copies == 0 && deficit.has_source && deficit.missing == 2, "{deficit:?}");
    replicate(&mut log, 3, 1);
    assert!(log.drop_orders(3).is_empty(), "one copy is not enough");
    log.apply_heartbeat(1, &[1]);
    assert!(log.drop_orders(3).is_empty(), "the disks of node 1 have not been compared yet");
    log.move_node(1, wire::NodeMove::Admit);
    assert_eq!(log.drop_orders(3), [third]);
}

/// A chunk that no version names is dropped, regardless of earlier plans for its copies.
#[test]
fn surplus_copy_of_a_doomed_chunk_is_dropped_even_if_it_is_the_last() {
    let mut log = Log::with_sealed(3, &[1]);
    let third = replicate(&mut log, 3, 1);
    assert_eq!(drop_surplus(&mut log, 3, third), Reply::Rows(1));
    log.refuse_and_doom(1, &[1]);
    for node in [1, 2] {
        log.declare_dead(node);
    }
    log.now += 100;
    assert_eq!(log.drop_orders(3), [third]);
}

#[test]
fn damaged_copy_can_be_replaced_on_the_same_node() {
    let mut log = Log::with_sealed(2, &[1]);
    let suspect = wire::SuspectReplicas { node_id: 2, replicas: vec![replica_bytes(1)] };
    log.apply(C::SuspectReplicas(suspect));
    assert_eq!(chunk::under_replicated(&log.connection, None, 9).unwrap(), [attempt(1)]);
    assert_eq!(log.counter(counter::SHORT_CHUNKS), 1);
    assert_eq!(drop_surplus(&mut log, 2, replica(1)), Reply::Rows(0), "the damaged copy is not replaced yet");

    let failed = begin(&mut log, 2, 1);
    end(&mut log, 2, copy(1, failed), false);
    assert_eq!(log.drop_orders(2), [copy(1, failed)], "partial data of the failed copy is dropped");
    let made = begin(&mut log, 2, 1);
    assert!(made > failed);
    end(&mut log, 2, copy(1, failed), true);
    assert_eq!(log.counter(counter::SHORT_CHUNKS), 1, "an abandoned copy never counts again");
    end(&mut log, 2, copy(1, made), true);
    assert_eq!(log.counter(counter::SHORT_CHUNKS), 0);
    assert_eq!(drop_surplus(&mut log, 2, replica(1)), Reply::Rows(1));
    log.now += 10;
    assert_eq!(log.drop_orders(2), [copy(1, failed), replica(1)]);
}

/// A disk is drained once no replica is assigned to it, and stays drained until the order is cancelled.
#[test]
fn a_drained_disk_gains_no_copies() {
    let mut log = Log::with_nodes(3);
    let drain = |log: &mut Log, ordered| {
        let order = wire::DrainDisk { node_id: 2, disk_id: vec![2; 16].into(), ordered };
        assert!(matches!(log.apply(C::DrainDisk(order)), Reply::Done(_)));
    };
    log.open_and_seal(1, &[1]);
    drain(&mut log, true);
    log.open_and_seal(2, &[2]);
    assert_eq!(copies(&log, 2).len(), 2, "an upload that began before the drain continues");
    for sequence in [1, 2] {
        assert_eq!(drop_surplus(&mut log, 2, replica(sequence)), Reply::Rows(0), "the copy has no replacement yet");
        assert_eq!(begin(&mut log, 2, sequence), 0, "the draining disk must not receive the new copy");
        replicate(&mut log, 3, sequence);
        assert_eq!(drop_surplus(&mut log, 2, replica(sequence)), Reply::Rows(1));
    }
    let need = |reply| matches!(reply, Reply::Sealed(sealed) if sealed.need == [0]);
    assert!(need(log.open_and_seal(3, &[3])));
    drain(&mut log, false);
    assert!(!need(log.open_and_seal(4, &[4])));
}

/// A node can be drained even in a cluster of three nodes with replication factor 3.
#[test]
fn drain_completes_with_fewer_nodes_than_the_replication_factor() {
    let mut log = Log::with_nodes(3);
    log.open_and_seal_with(3, 1, vec![sealed_chunk(1, &[1, 2, 3])]);
    assert_eq!(drop_surplus(&mut log, 3, replica(1)), Reply::Rows(0), "no copy is surplus");
    log.move_node(3, wire::NodeMove::Drain);
    log.move_node(2, wire::NodeMove::Suspect);
    assert_eq!(drop_surplus(&mut log, 3, replica(1)), Reply::Rows(0), "only one other copy is on a live node");
    log.apply_heartbeat(2, &[2]);
    assert_eq!(drop_surplus(&mut log, 3, replica(1)), Reply::Rows(1));
    log.now += 10;
    assert_eq!(log.drop_orders(3), [replica(1)]);
    assert_eq!(log.move_node(3, wire::NodeMove::Empty), Some(Node::Drained));
}

/// The replicas on a lost disk are forgotten, except those that their chunks still need.
#[test]
fn rows_of_a_lost_disk_are_deleted_once_their_chunks_are_repaired() {
    let mut log = Log::with_sealed(3, &[1, 2]);
    let forget = |log: &mut Log| {
        let replicas = vec![replica_bytes(1), replica_bytes(2)];
        log.apply_reclaim(C::ForgetReplicas(wire::ForgetReplicas { node_id: 2, replicas_max: 9, replicas }));
    };
    let disks = |log: &Log| disk::all(&log.connection).unwrap().len();
    replicate(&mut log, 3, 1);
    forget(&mut log);
    assert_eq!(copies(&log, 1).len(), 3, "the disk is still present");
    log.apply_heartbeat(2, &[]);
    forget(&mut log);
    assert_eq!(copies(&log, 1), [(1, Replica::Stored), (3, Replica::Stored)]);
    assert_eq!(copies(&log, 2), [(1, Replica::Stored), (2, Replica::Stored)], "the other chunk has one copy left");
    assert_eq!((disks(&log), log.counter(counter::SHORT_CHUNKS)), (3, 0));
    replicate(&mut log, 3, 2);
    forget(&mut log);
    assert_eq!((copies(&log, 2).len(), disks(&log)), (2, 2));
}

#[test]
fn unreferenced_chunk_is_not_copied_and_its_copies_are_dropped() {
    let mut log = Log::with_sealed(3, &[1]);
    let generation = begin(&mut log, 3, 1);
    log.refuse_and_doom(1, &[1]);
    assert_eq!(begin(&mut log, 3, 1), 0);
    end(&mut log, 3, copy(1, generation), true);
    assert_eq!(copies(&log, 1), [1, 2, 3].map(|disk| (disk, Replica::Leaving)));
    log.now += 1_000;
    assert_eq!(log.drop_orders(3), [copy(1, generation)]);
    assert_eq!(log.counter(counter::LOSSES_ACCEPTED), 0);
    let none = wire::SetRepair::default();
    log.apply(C::SetRepair(wire::SetRepair { paused: Some(true), accept_losses: true, scrub_now: true, ..none }));
    log.apply(C::SetRepair(wire::SetRepair { rebalance_paused: Some(true), scrub_paused: Some(true), ..none }));
    let overview = Overview::read(&log.connection).unwrap();
    assert!(overview.repair_paused && overview.rebalance_paused && overview.scrub_paused);
    assert_eq!(overview.scrub_ordered.as_millis(), log.now);
    assert_eq!(overview.losses_accepted.as_millis(), log.now);
    assert!(replicas::attempts_on(&log.connection, 3, None, 9).unwrap() == [attempt(1)]);
}

/// If versions with different replication factors share a chunk, the highest factor among the kept versions applies.
#[test]
fn shared_chunk_uses_the_highest_replication_factor() {
    let mut log = Log::with_nodes(3);
    let wanted = |log: &Log| chunk::find(&log.connection, attempt(1)).unwrap().unwrap().copies;
    for (upload, copies, expected) in [(1, 1, 1), (2, 3, 3), (3, 2, 3)] {
        log.open_and_seal_with(copies, upload, vec![sealed_chunk(1, &[1, 2])]);
        log.record_outcome(upload, true);
        assert_eq!(wanted(&log), expected);
    }
    assert_eq!(log.counter(counter::SHORT_CHUNKS), 1);
    log.release(&[(1, 2)]);
    log.mark(2, 10);
    assert_eq!((wanted(&log), log.counter(counter::SHORT_CHUNKS)), (2, 0));
    log.release(&[(2, 3)]);
    log.mark(3, 10);
    assert_eq!(wanted(&log), 1);
    assert_eq!(
        chunk::over_replicated(&log.connection, None, 9).unwrap(),
        [attempt(1)],
        "one of the two copies is surplus"
    );
}
