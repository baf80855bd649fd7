//! Tests of the eviction order, with a manual clock.

use futures::FutureExt;

use super::*;
use common::time::ManualTime;

const ANNA: UserId = UserId::new(1);
const BERT: UserId = UserId::new(2);

fn slots(count_max: usize, time: &ManualTime) -> ConnectionSlots {
    let limits = ConnectionLimits {
        unauthenticated_max: count_max,
        principals_max: count_max,
        principal_share_percent: 75,
        members_max: count_max,
        held_bytes_max: 100,
    };
    ConnectionSlots::new("test", limits, ConnectionCounts::default(), time.clock())
}

/// Takes a slot for a connection from `host`, if one is free or can be freed at once.
fn enter(slots: &ConnectionSlots, host: u8) -> Option<ConnectionSlot> {
    slots.acquire(format!("10.0.0.{host}:7")).now_or_never()
}

/// Takes a slot for a connection of `principal`, if the principal is admitted.
fn enter_as(slots: &ConnectionSlots, principal: UserId) -> Option<ConnectionSlot> {
    let slot = enter(slots, 1).unwrap();
    slot.admit_principal(principal).then_some(slot)
}

fn begin_handshake(slot: &ConnectionSlot) {
    let mut state = slot.slots.0.state.lock();
    state.unauthenticated.open.get_mut(&slot.number).unwrap().is_silent = false;
}

fn eviction_flags(slots: &[&ConnectionSlot]) -> Vec<bool> {
    slots.iter().map(|slot| slot.end().is_triggered()).collect()
}

#[test]
fn flood_of_silent_connections_evicts_its_own_connections() {
    let time = ManualTime::default();
    let slots = slots(4, &time);
    let alone = enter(&slots, 1).unwrap();
    let flood: Vec<ConnectionSlot> = (0..3).map(|_| enter(&slots, 2).unwrap()).collect();
    // The oldest connection is not evicted, because it is the only connection from its address.
    let _newcomer = enter(&slots, 3).unwrap();
    assert_eq!(eviction_flags(&[&alone, &flood[0], &flood[1], &flood[2]]), [false, true, false, false]);
    begin_handshake(&flood[1]);
    let _newcomer = enter(&slots, 4).unwrap();
    assert_eq!(eviction_flags(&[&alone, &flood[1], &flood[2]]), [false, false, true]);
    assert_eq!(slots.0.counts.evicted(), 2);
}

#[test]
fn a_handshake_that_has_begun_keeps_its_slot_for_a_while() {
    let time = ManualTime::default();
    let slots = slots(2, &time);
    let (first, second) = (enter(&slots, 1).unwrap(), enter(&slots, 1).unwrap());
    begin_handshake(&first);
    begin_handshake(&second);
    let mut waiting = std::pin::pin!(slots.acquire("10.0.0.1:7".to_owned()));
    assert!(waiting.as_mut().now_or_never().is_none());
    time.advance(PATIENCE);
    let third = waiting.as_mut().now_or_never().unwrap();
    assert_eq!(eviction_flags(&[&first, &second]), [true, false]);
    begin_handshake(&third);
    let fourth = enter(&slots, 1).unwrap();
    assert!(second.end().is_triggered(), "the grace period has ended");
    begin_handshake(&fourth);
    // A slot that becomes free also ends the wait.
    let mut waiting = std::pin::pin!(slots.acquire("10.0.0.1:7".to_owned()));
    assert!(waiting.as_mut().now_or_never().is_none());
    drop(third);
    assert!(waiting.as_mut().now_or_never().is_some() && !fourth.end().is_triggered());
}

#[test]
fn unauthenticated_clients_take_no_slot_of_principals_or_members() {
    let time = ManualTime::default();
    let slots = slots(2, &time);
    let (user, node) = (enter(&slots, 1).unwrap(), enter(&slots, 1).unwrap());
    assert!(user.admit_principal(ANNA) && node.admit_member(b"certificate"));
    let unauthenticated: Vec<ConnectionSlot> = (0..9).map(|_| enter(&slots, 1).unwrap()).collect();
    assert_eq!(eviction_flags(&[&user, &node]), [false, false]);
    assert_eq!(slots.0.counts.open(), [("unauthenticated", 2), ("principal", 1), ("member", 1)]);
    assert!(!unauthenticated[0].admit_principal(BERT), "it was evicted");
    assert!(user.admit_principal(BERT), "the first principal keeps the connection");
    drop((user, node, unauthenticated));
    assert_eq!(slots.0.counts.open(), [("unauthenticated", 0), ("principal", 0), ("member", 0)]);
    let state = slots.0.state.lock();
    assert!([&state.unauthenticated, &state.principals, &state.members].iter().all(|kind| kind.held.is_empty()));
}

#[test]
fn principal_is_limited_to_its_share_and_evicted_for_smaller_holders() {
    let time = ManualTime::default();
    let slots = slots(4, &time);
    let of = |principal| enter_as(&slots, principal);
    let annas: Vec<ConnectionSlot> = (0..3).map(|_| of(ANNA).unwrap()).collect();
    assert!(of(ANNA).is_none(), "one user may have 3 of the 4 slots");
    let first = of(BERT).unwrap();
    assert!(annas[0].admit_principal(ANNA), "an admitted connection can be used again");
    let second = of(BERT).unwrap();
    assert_eq!(eviction_flags(&[&annas[0], &annas[1], &annas[2]]), [false, true, false]);
    assert!(of(BERT).is_none(), "each user already has 2 slots");
    assert_eq!(eviction_flags(&[&annas[0], &annas[2], &first, &second]), [false; 4]);
    assert!(of(UserId::new(3)).is_some());
}

#[test]
fn idle_connections_of_a_holder_are_evicted_before_busy_ones() {
    let time = ManualTime::default();
    let slots = slots(4, &time);
    let of = |principal| enter_as(&slots, principal).unwrap();
    let annas = [of(ANNA), of(ANNA), of(ANNA)];
    annas[0].busy_while(|| true);
    let _berts = [of(BERT), of(BERT)];
    assert_eq!(eviction_flags(&[&annas[0], &annas[1], &annas[2]]), [false, true, false]);
}

#[test]
fn overload_ends_when_a_quarter_of_the_slots_is_free() {
    let time = ManualTime::default();
    let slots = slots(8, &time);
    let mut taken: Vec<_> = (0..8).map(|_| enter(&slots, 1).unwrap()).collect();
    let is_saturated = || slots.0.state.lock().unauthenticated.is_saturated;
    assert!(!is_saturated());
    taken.push(enter(&slots, 1).unwrap());
    assert!(is_saturated());
    // One connection closes, and the next one takes its slot at once.
    taken.pop();
    taken.push(enter(&slots, 1).unwrap());
    assert!(is_saturated());
    taken.truncate(7);
    drop(enter(&slots, 1));
    assert!(!is_saturated());
}

#[test]
fn largest_memory_holder_is_evicted_when_memory_runs_out() {
    let time = ManualTime::default();
    let slots = slots(8, &time);
    let of = |principal| Arc::new(enter_as(&slots, principal).unwrap());
    let (annas, bert, third) = ([of(ANNA), of(ANNA)], of(BERT), of(UserId::new(3)));
    let mut most = annas[0].hold(40).unwrap();
    let rest = annas[1].hold(35).unwrap();
    assert!(annas[1].hold(1).is_none() && !most.grow(1), "one user may hold 75 of the 100 bytes");
    let berts = bert.hold(25).unwrap();
    assert_eq!((slots.0.counts.held_bytes(), slots.0.counts.evicted()), (100, 0));
    let thirds = third.hold(10).unwrap();
    assert!(annas[0].end().is_triggered() && !annas[1].end().is_triggered() && !bert.end().is_triggered());
    assert!(annas[0].hold(1).is_none(), "it was evicted");
    assert!(bert.hold(36).is_none(), "no other user holds more than Bert would");
    drop((most, rest, berts, thirds));
    assert_eq!(slots.0.counts.held_bytes(), 0);
}

#[test]
fn peer_that_stops_reading_its_reply_is_detected_as_stalled() {
    let time = ManualTime::default();
    let slot = Arc::new(enter(&slots(8, &time), 1).unwrap());
    let limit = Duration::from_secs(60);
    let mut stalls = std::pin::pin!(slot.stalls(limit));
    let mut is_over = || {
        time.advance(limit);
        stalls.as_mut().now_or_never().is_some()
    };
    assert!(!is_over() && !is_over(), "no reply is pending");
    let mut reply = slot.hold(10).unwrap();
    assert!(!is_over());
    drop(reply.split(5));
    assert!(!is_over(), "part of the reply was read");
    assert!(is_over());
}

#[test]
fn one_host_is_one_source() {
    let same = |one: &str, other: &str| network_of(one) == network_of(other);
    assert!(same("10.0.0.1:7", "10.0.0.1:8") && same("10.0.0.1:7", "[::ffff:10.0.0.1]:7"));
    assert!(same("[2001:db8::1]:7", "[2001:db8::ffff:1]:7"));
    assert!(!same("10.0.0.1:7", "10.0.0.2:7") && !same("[2001:db8::1]:7", "[2001:db8:0:1::1]:7"));
}
