//! Tests of the redundancy rules. They place a chunk on a randomly generated cluster, then add missing replicas and
//! drop surplus ones until nothing is left to do.

use std::collections::BTreeMap;

use proptest::prelude::Strategy;
use proptest::{prop_assert, proptest};

use super::*;

const LENGTH: u64 = 100;

fn copy(node: u64, generation: u64, state: Replica, availability: ReplicaAvailability) -> Copy {
    Copy { generation: Generation::new(generation), state, availability, ..sound(node) }
}

fn sound(node: u64) -> Copy {
    Copy::sound(node.cast_signed(), NodeId::new(node))
}

fn domain(node: u64, zone: u64, host: u64) -> Domain {
    Domain { node: NodeId::new(node), zone: format!("z{zone}"), host: format!("h{zone}-{host}") }
}

fn candidate(domain: &Domain, free_bytes: u64) -> Candidate {
    Candidate { domain: domain.clone(), free_bytes, ..Candidate::default() }
}

#[test]
fn damaged_copy_is_not_counted_and_is_dropped_once_replaced() {
    let damaged = copy(2, 1, Replica::Suspect, ReplicaAvailability::Sound);
    let copies = [sound(1), damaged];
    assert_eq!(missing_copies(&copies, 2), 1);
    assert!(!may_drop(&copies, &damaged, 2));
    assert!(may_hold(&copies, NodeId::new(2)), "its node may hold a newer generation");
    let copies = [sound(1), damaged, copy(2, 2, Replica::Stored, ReplicaAvailability::Sound)];
    assert_eq!(missing_copies(&copies, 2), 0);
    assert_eq!(surplus(&copies, 2, |_| None, |_| 0), [damaged]);
}

#[test]
fn copy_in_progress_is_not_replanned_and_makes_no_copy_surplus() {
    let coming = copy(3, 2, Replica::Writing, ReplicaAvailability::Sound);
    let copies = [sound(1), copy(2, 1, Replica::Stored, ReplicaAvailability::Draining), coming];
    assert_eq!(missing_copies(&copies, 2), 0);
    assert_eq!(surplus(&copies, 2, |_| None, |_| 0), []);
    assert!(!may_drop(&copies, &coming, 1));
}

#[test]
fn copy_on_a_silent_node_does_not_allow_dropping_another() {
    let copies = [sound(1), sound(2), copy(3, 1, Replica::Stored, ReplicaAvailability::Silent)];
    assert_eq!(missing_copies(&copies, 3), 0);
    assert!(!may_drop(&copies, &copies[0], 2));
    assert!(may_drop(&copies, &copies[2], 2));
}

#[test]
fn draining_copy_is_surplus_if_no_other_node_can_hold_it() {
    let drained = copy(3, 1, Replica::Stored, ReplicaAvailability::Draining);
    let copies = [sound(1), sound(2), drained];
    assert!(!may_drop(&copies, &drained, attainable_copies(3, 3)), "a third node could hold a copy");
    assert_eq!(surplus(&copies, attainable_copies(3, 2), |_| None, |_| 0), [drained]);
    assert!(!may_drop(&copies[1..], &drained, attainable_copies(3, 1)), "two copies must remain");
    assert!(may_drop(&copies[1..], &drained, attainable_copies(1, 1)), "the replication factor is 1");
    assert!(may_hold(&[drained], drained.node), "the copy may move to another disk of the same node");
    let failing = copy(3, 1, Replica::Stored, ReplicaAvailability::Doubtful);
    assert!(!may_hold(&[failing], failing.node), "the log still counts the failing copy, and would refuse another");
    assert_eq!(missing_copies(&[sound(1), failing], 2), 1);
}

#[test]
fn surplus_copy_is_chosen_to_keep_zone_spread() {
    let domains = [domain(1, 1, 1), domain(2, 1, 2), domain(3, 2, 1)];
    let of = |node: NodeId| domains.iter().find(|domain| domain.node == node).cloned();
    let free = |disk| if disk == 2 { 5 } else { 9 };
    let copies = [sound(1), sound(2), sound(3)];
    assert_eq!(surplus(&copies, 2, of, free), [sound(2)], "the fuller node in the shared zone loses its copy");
}

/// A node, and its initial copy of the chunk.
#[derive(Clone, Debug)]
struct NodeSetup {
    zone: u64,
    host: u64,
    state: Node,
    has_disk: bool,
    has_room: bool,
    copy: Option<Replica>,
}

fn node_setup() -> impl Strategy<Value = NodeSetup> {
    let states = [Node::Live, Node::Live, Node::Live, Node::Suspect, Node::Dead, Node::Draining, Node::Joining];
    let copies = [None, None, Some(Replica::Stored), Some(Replica::Stored), Some(Replica::Suspect)];
    (
        0..3_u64,
        0..3_u64,
        proptest::sample::select(states.to_vec()),
        0..8_u8,
        0..6_u8,
        proptest::sample::select(copies.to_vec()),
    )
        .prop_map(|(zone, host, state, disk, room, copy)| NodeSetup {
            zone,
            host,
            state,
            has_disk: disk > 0,
            has_room: room > 0,
            copy,
        })
}

proptest! {
    #[test]
    fn repair_restores_copies_and_drops_only_surplus_ones(
        places in proptest::collection::vec(node_setup(), 1..12),
        wanted in 1..4_u32,
    ) {
        let domains: BTreeMap<NodeId, Domain> = (1..)
            .zip(&places)
            .map(|(node, place)| (NodeId::new(node), domain(node, place.zone, place.host)))
            .collect();
        let of = |node: NodeId| domains.get(&node).cloned();
        let sets = CopySets::new(&domains.values().cloned().collect::<Vec<_>>());
        let placed = (1..).zip(&places).filter_map(|(node, place)| {
            Some(copy(node, 1, place.copy?, ReplicaAvailability::of(place.state, place.has_disk)))
        });
        let mut copies: Vec<Copy> = placed.collect();
        let candidates: Vec<Candidate> = (1..)
            .zip(&places)
            .filter(|(_, place)| place.state.may_be_chosen() && place.has_disk)
            .map(|(node, place)| candidate(&domains[&NodeId::new(node)], if place.has_room { LENGTH } else { 0 }))
            .collect();
        let began_with = count(&holders(&copies));
        let possible = candidates
            .iter()
            .filter(|one| one.free_bytes >= LENGTH && may_hold(&copies, one.domain.node))
            .map(|one| one.domain.node)
            .collect();
        let possible = count(&possible);

        let mut generation = 1;
        while missing_copies(&copies, wanted) > 0 && copies.iter().any(Copy::is_source) {
            let suiting: Vec<NodeId> = candidates
                .iter()
                .map(|one| one.domain.node)
                .filter(|node| is_best_target(*node, &copies, LENGTH, &candidates, &sets, of))
                .collect();
            let Some(target) = suiting.first() else { break };
            prop_assert!(!holders(&copies).contains(target), "two copies on one node");
            generation += 1;
            copies.push(copy(target.get(), generation, Replica::Stored, ReplicaAvailability::Sound));
        }
        let has_source = copies.iter().any(Copy::is_source);
        let expected = if has_source { wanted.min(began_with + possible) } else { 0 };
        prop_assert!(count(&holders(&copies)) >= expected);

        let whole = count(&holders(&copies));
        for gone in surplus(&copies, wanted, of, |_| 0) {
            prop_assert!(may_drop(&copies, &gone, wanted));
            copies.retain(|copy| *copy != gone);
            prop_assert!(count(&holders(&copies)) >= wanted.min(whole));
        }
        prop_assert!(count(&holders(&copies)) >= wanted.min(began_with));
        prop_assert!(surplus(&copies, wanted, of, |_| 0).is_empty());
    }
}
