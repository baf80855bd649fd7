//! Tests of draining and retiring nodes.

use common::lifecycle::{Node, Replica, Version};
use proto::cluster_log::v1 as wire;
use wire::command::Command as C;
use wire::reply::Reply;
use wire::sealed_reply::Result as Sealed;

use super::log::{Log, chunk, need_chunks, replica, seal, sealed};
use super::repair::{begin, copies, drop_surplus, replicate};
use crate::cluster::store::{counter, disk};

fn forget(log: &mut Log, node_id: u64, replicas_max: u32) -> wire::ReclaimedReply {
    log.apply_reclaim(C::ForgetReplicas(wire::ForgetReplicas { node_id, replicas_max, replicas: Vec::new() }))
}

#[test]
fn drain_completes_only_after_the_copies_have_moved() {
    let mut log = Log::with_sealed(3, &[1]);
    assert_eq!(log.move_node(2, wire::NodeMove::Drain), Some(Node::Draining));
    assert_eq!(begin(&mut log, 2, 1), 0, "a draining node receives no new copies");
    assert_eq!(log.move_node(2, wire::NodeMove::Empty), Some(Node::Draining), "the node's copy is still needed");
    assert_eq!(drop_surplus(&mut log, 2, replica(1)), Reply::Rows(0), "only one other copy exists");
    replicate(&mut log, 3, 1);
    assert_eq!(drop_surplus(&mut log, 2, replica(1)), Reply::Rows(1));
    assert_eq!(log.move_node(2, wire::NodeMove::Empty), Some(Node::Drained));
}

/// An upload that was planned before the drain has a copy on the drained node, which may be switched off by now.
#[test]
fn no_copy_is_recorded_on_a_drained_node() {
    let mut log = Log::with_nodes(3);
    let late = log.open(2);
    log.move_node(2, wire::NodeMove::Drain);
    assert_eq!(log.move_node(2, wire::NodeMove::Empty), Some(Node::Drained));
    assert_eq!(log.apply(seal(2, late, vec![chunk(2, &[1, 2])])), need_chunks(&[0]));
    assert_eq!(log.apply(seal(2, late, vec![chunk(2, &[1, 3])])), sealed(Sealed::Now));
    assert_eq!(log.apply_heartbeat(2, &[2]), Some(Node::Drained));
    assert_eq!(log.move_node(2, wire::NodeMove::Suspect), Some(Node::Drained), "a drained node may be switched off");
    assert_eq!(log.move_node(2, wire::NodeMove::Keep), Some(Node::Live));
}

#[test]
fn a_drain_outlasts_the_death_of_its_node() {
    let mut log = Log::with_nodes(2);
    log.move_node(1, wire::NodeMove::Drain);
    assert_eq!(log.move_node(1, wire::NodeMove::Suspect), Some(Node::Suspect));
    assert_eq!(log.apply_heartbeat(1, &[1]), Some(Node::Draining));
    log.move_node(1, wire::NodeMove::Suspect);
    assert_eq!(log.move_node(1, wire::NodeMove::Die), Some(Node::Dead));
    assert_eq!(log.apply_heartbeat(1, &[1]), Some(Node::Joining));
    assert_eq!(log.move_node(1, wire::NodeMove::Admit), Some(Node::Draining));
    log.move_node(1, wire::NodeMove::Suspect);
    assert_eq!(log.move_node(1, wire::NodeMove::Keep), Some(Node::Suspect));
    assert_eq!(log.apply_heartbeat(1, &[1]), Some(Node::Live), "the drain was cancelled meanwhile");
}

#[test]
fn replicas_of_a_gone_node_are_forgotten_in_batches() {
    let mut log = Log::with_sealed(2, &[1, 2, 3]);
    log.open_and_seal(2, &[4]);
    log.refuse_and_doom(2, &[4]);
    log.report_dropped(1, &[4]);
    assert_eq!(forget(&mut log, 2, 10), wire::ReclaimedReply::default(), "the node is not gone yet");
    log.declare_dead(2);
    assert_eq!(log.move_node(2, wire::NodeMove::Leave), Some(Node::Gone));
    assert_eq!(log.counter(counter::SHORT_CHUNKS), 0);
    forget(&mut log, 2, 2);
    assert_eq!(log.counter(counter::SHORT_CHUNKS), 2);
    assert_eq!(copies(&log, 3), [(1, Replica::Stored), (2, Replica::Stored)]);
    assert_eq!(forget(&mut log, 2, 10).dropped, 1, "no other node holds the doomed chunk");
    assert_eq!((log.chunk_state(4), log.version_state(2)), (None, Some(Version::Gone)));
    assert_eq!(copies(&log, 3), [(1, Replica::Stored)]);
    assert_eq!(disk::all(&log.connection).unwrap().len(), 1);
    assert_eq!(log.apply_heartbeat(2, &[2]), Some(Node::Gone));
}
