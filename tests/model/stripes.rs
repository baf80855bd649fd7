//! A model of one chunk on four nodes, which is converted between two replicas and a 2+1 stripe. Meanwhile the policy
//! changes, the leader crashes, a node is destroyed, a fragment is computed wrongly, and the chunk is deleted.
//!
//! The leader notices a destroyed node arbitrarily late, and commits `Finish` arbitrarily long after its verification.
//! `replicas.rs` covers the steps within one copy or drop, and nodes that return.

use std::collections::{BTreeMap, BTreeSet};

use stateright::{Checker, HasDiscoveries, Model, Property};

const NODES: u8 = 4;
const REPLICAS: usize = 2;
const DATA: usize = 2;
const WIDTH: u8 = 3;
/// The policy is set, removed and set again.
const POLICY_CHANGES_MAX: u8 = 3;

const READABLE: &str = "the chunk is readable until it is deleted";
const DROPS_ARE_SAFE: &str = "no step leaves the chunk one failure from loss, unless a failure is unnoticed";
const SETTLES: &str = "when no work is left, the disks hold exactly the records that the policy requires";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Broken {
    FragmentsNotDecoded,
    StaleVerificationCounts,
    RepairNotVerified,
    SiblingsShareNode,
    ReplicaDropNotRechecked,
    AbortIgnoresReplicas,
    ReleaseCountsRunningCopies,
    AbortForgetsFragments,
    DeleteForgetsFragments,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Phase {
    #[default]
    Replicated,
    Coding,
    Coded,
    Reverting,
    Deleted,
}

/// The place of a record. `fragment` is `None` for a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Slot {
    node: u8,
    fragment: Option<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Row {
    Writing,
    Stored,
    /// Waits for the drop delay. A replica is still a source for repair, but a fragment is not.
    Leaving,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Content {
    Right,
    /// The block checksums match, so only decoding reveals the error. The fragments are alike, so the model
    /// limits this fault to the first.
    Wrong,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    phase: Phase,
    rows: BTreeMap<Slot, Row>,
    disks: BTreeMap<Slot, Content>,
    policy_changes: u8,
    /// In the leader's memory: the fragments were read back and decoded.
    verified: bool,
    destroyed: Option<u8>,
    /// The destroyed node, once the log records its death.
    dead: Option<u8>,
    dropped_unsafely: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Begin,
    Lease(Slot),
    Write(Slot, Content),
    Verify,
    Finish,
    Abort,
    Revert,
    Release,
    Drop(Slot),
    DeclareDead,
    Event(Event),
}

/// An action that need never happen.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    ChangePolicy,
    TimeOut,
    CrashLeader,
    Destroy(u8),
    Delete,
}

impl State {
    fn wants_code(&self) -> bool {
        self.policy_changes % 2 == 1
    }

    fn count(&self, fragment: Option<u8>, states: &[Row]) -> usize {
        self.rows.iter().filter(|(slot, row)| slot.fragment == fragment && states.contains(row)).count()
    }

    fn has_replicas(&self) -> bool {
        self.count(None, &[Row::Stored]) >= REPLICAS
    }

    fn has_stripe(&self) -> bool {
        (0..WIDTH).all(|number| self.count(Some(number), &[Row::Stored]) > 0)
    }

    /// The usable slots whose disks have the right content.
    fn intact(&self) -> impl Iterator<Item = Slot> {
        let usable = self.rows.iter().filter(|(slot, row)| slot.fragment.is_none() || **row == Row::Stored);
        usable.map(|(slot, _)| *slot).filter(|slot| self.disks.get(slot) == Some(&Content::Right))
    }

    fn stripe_decodes(&self) -> bool {
        self.intact().filter(|slot| slot.fragment.is_some()).count() == usize::from(WIDTH)
    }

    fn is_readable_without(&self, node: Option<u8>) -> bool {
        let left: BTreeSet<_> = self.intact().filter(|it| Some(it.node) != node).map(|it| it.fragment).collect();
        left.contains(&None) || left.len() >= DATA
    }

    fn survives_a_failure(&self) -> bool {
        (0..NODES).all(|node| self.is_readable_without(Some(node)))
    }

    fn matches_policy(&self) -> bool {
        let fragments = self.disks.keys().filter(|slot| slot.fragment.is_some()).count();
        let wanted = if self.wants_code() { (0, usize::from(WIDTH)) } else { (REPLICAS, 0) };
        match self.phase {
            Phase::Deleted => self.disks.is_empty(),
            _ => (self.disks.len() - fragments, fragments) == wanted && self.survives_a_failure(),
        }
    }

    /// Enters `phase`, and schedules the drop of the slots that `leaves` selects.
    fn enter(&mut self, phase: Phase, leaves: impl Fn(&Slot) -> bool) {
        self.phase = phase;
        self.rows.iter_mut().filter(|(slot, _)| leaves(slot)).for_each(|(_, row)| *row = Row::Leaving);
    }
}

struct Stripes {
    broken: Option<Broken>,
}

impl Stripes {
    fn breaks(&self, rule: Broken) -> bool {
        self.broken == Some(rule)
    }

    /// Chooses the node for a missing record. One choice is enough: node 0 begins with a replica, node 1 gets both
    /// kinds of record, and the others get a fragment.
    fn place(&self, state: &State, fragment: Option<u8>) -> Option<Slot> {
        let wanted = match (state.phase, fragment) {
            (Phase::Replicated | Phase::Coding | Phase::Reverting, None) => REPLICAS,
            (Phase::Coding | Phase::Coded | Phase::Reverting, Some(_)) => 1,
            _ => 0,
        };
        let is_taken = |node| {
            let mut held = state.rows.iter().filter(|(slot, row)| slot.node == node && **row != Row::Leaving);
            held.any(|(slot, _)| slot.fragment.is_some() == fragment.is_some())
        };
        let may_share = fragment.is_some() && self.breaks(Broken::SiblingsShareNode);
        let mut nodes = (0..NODES).map(|step| (fragment.map_or(0, |number| number + 1) + step) % NODES);
        let node = nodes.find(|node| state.dead != Some(*node) && (may_share || !is_taken(*node)))?;
        (state.count(fragment, &[Row::Writing, Row::Stored]) < wanted).then_some(Slot { node, fragment })
    }

    fn may_drop(&self, state: &State, slot: Slot) -> bool {
        match state.phase {
            _ if slot.fragment.is_some() || self.breaks(Broken::ReplicaDropNotRechecked) => true,
            Phase::Deleted => true,
            Phase::Coded => state.has_stripe(),
            Phase::Replicated | Phase::Coding | Phase::Reverting => state.has_replicas(),
        }
    }

    fn counts_as_replicated(&self, state: &State) -> bool {
        let with_running = state.count(None, &[Row::Writing, Row::Stored]);
        state.has_replicas() || (self.breaks(Broken::ReleaseCountsRunningCopies) && with_running >= REPLICAS)
    }

    fn is_enabled(&self, state: &State, action: Action) -> bool {
        let is_coding = state.phase == Phase::Coding;
        let may_abort = is_coding && (state.has_replicas() || self.breaks(Broken::AbortIgnoresReplicas));
        let is_written = is_coding && state.has_stripe();
        match action {
            Action::Begin => state.phase == Phase::Replicated && state.wants_code(),
            Action::Lease(_) | Action::Event(Event::Delete) => state.phase != Phase::Deleted,
            Action::Write(slot, content) => {
                let is_repair = state.dead.is_some();
                let may_be_wrong = slot.fragment == Some(0) && (!is_repair || self.breaks(Broken::RepairNotVerified));
                state.rows[&slot] == Row::Writing
                    && state.destroyed != Some(slot.node)
                    && state.is_readable_without(None)
                    && (content == Content::Right || may_be_wrong)
            }
            Action::Verify => {
                is_written && !state.verified && (state.stripe_decodes() || self.breaks(Broken::FragmentsNotDecoded))
            }
            Action::Finish => is_written && state.verified,
            Action::Abort => may_abort && (!state.wants_code() || (is_written && !state.stripe_decodes())),
            Action::Revert => state.phase == Phase::Coded && !state.wants_code(),
            Action::Release => state.phase == Phase::Reverting && self.counts_as_replicated(state),
            Action::Drop(slot) => state.rows[&slot] == Row::Leaving && self.may_drop(state, slot),
            Action::DeclareDead => state.dead != state.destroyed,
            Action::Event(_) if state.phase == Phase::Deleted => false,
            Action::Event(Event::ChangePolicy) => state.policy_changes < POLICY_CHANGES_MAX,
            Action::Event(Event::TimeOut) => may_abort,
            Action::Event(Event::CrashLeader) => state.verified,
            Action::Event(Event::Destroy(_)) => state.destroyed.is_none(),
        }
    }
}

impl Model for Stripes {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let slots = [0, 1].map(|node| Slot { node, fragment: None });
        let (rows, disks) = (slots.map(|it| (it, Row::Stored)).into(), slots.map(|it| (it, Content::Right)).into());
        vec![State { rows, disks, ..State::default() }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend([Action::Begin, Action::Verify, Action::Finish, Action::Abort]);
        actions.extend([Action::Revert, Action::Release, Action::DeclareDead]);
        actions.extend([Event::ChangePolicy, Event::TimeOut, Event::CrashLeader, Event::Delete].map(Action::Event));
        actions.extend((0..NODES).map(|node| Action::Event(Event::Destroy(node))));
        actions.extend((0..WIDTH).map(Some).find_map(|it| self.place(state, it)).map(Action::Lease));
        actions.extend(self.place(state, None).map(Action::Lease));
        for &slot in state.rows.keys() {
            actions.extend([Content::Right, Content::Wrong].map(|content| Action::Write(slot, content)));
            actions.push(Action::Drop(slot));
        }
        actions.retain(|action| self.is_enabled(state, *action));
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = before.clone();
        match action {
            Action::Begin => state.phase = Phase::Coding,
            Action::Lease(slot) => drop(state.rows.insert(slot, Row::Writing)),
            Action::Write(slot, content) => {
                state.rows.insert(slot, Row::Stored);
                state.disks.insert(slot, content);
            }
            Action::Verify => state.verified = true,
            Action::Finish => state.enter(Phase::Coded, |slot| slot.fragment.is_none()),
            Action::Abort | Action::Event(Event::TimeOut) => {
                state.enter(Phase::Replicated, |slot| slot.fragment.is_some());
                state.rows.retain(|slot, _| slot.fragment.is_none() || !self.breaks(Broken::AbortForgetsFragments));
            }
            Action::Revert => state.phase = Phase::Reverting,
            Action::Release => state.enter(Phase::Replicated, |slot| slot.fragment.is_some()),
            Action::Drop(slot) => {
                state.rows.remove(&slot);
                state.disks.remove(&slot);
            }
            Action::DeclareDead => {
                state.dead = state.destroyed;
                state.rows.retain(|slot, _| Some(slot.node) != before.destroyed);
            }
            Action::Event(Event::ChangePolicy) => state.policy_changes += 1,
            Action::Event(Event::CrashLeader) => state.verified = false,
            Action::Event(Event::Destroy(node)) => {
                state.destroyed = Some(node);
                state.disks.retain(|slot, _| slot.node != node);
            }
            Action::Event(Event::Delete) => {
                state.enter(Phase::Deleted, |it| it.fragment.is_none() || !self.breaks(Broken::DeleteForgetsFragments));
            }
        }
        let is_informed = state.phase != Phase::Deleted && state.dead == state.destroyed;
        state.dropped_unsafely |= is_informed && before.survives_a_failure() && !state.survives_a_failure();
        state.verified &= state.phase == Phase::Coding || self.breaks(Broken::StaleVerificationCounts);
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(READABLE, |_, it| it.phase == Phase::Deleted || it.is_readable_without(None)),
            Property::<Self>::always(DROPS_ARE_SAFE, |_, state| !state.dropped_unsafely),
            Property::<Self>::always(SETTLES, |model, state| {
                let mut actions = Vec::new();
                model.actions(state, &mut actions);
                actions.iter().any(|action| !matches!(action, Action::Event(_))) || state.matches_policy()
            }),
            Property::<Self>::sometimes("the spare node completes a stripe", |_, state| {
                state.phase == Phase::Coded && state.dead == Some(1) && state.matches_policy()
            }),
            Property::<Self>::sometimes("replicas must be decoded from an incomplete stripe", |_, state| {
                let has_replica = state.intact().any(|slot| slot.fragment.is_none());
                state.phase == Phase::Reverting && !has_replica && !state.stripe_decodes()
            }),
        ]
    }
}

#[test]
fn conversion_in_both_directions_is_safe_and_leaks_nothing() {
    let checker = Stripes { broken: None }.checker().spawn_bfs().join();
    println!("{} states, {} steps deep", checker.unique_state_count(), checker.max_depth());
    checker.assert_properties();
    assert!(checker.unique_state_count() >= 10_000, "the model reaches fewer states than expected");
}

#[test]
fn every_rule_for_stripes_is_needed() {
    for (broken, property) in [
        (Broken::FragmentsNotDecoded, READABLE),
        (Broken::StaleVerificationCounts, READABLE),
        (Broken::RepairNotVerified, SETTLES),
        (Broken::SiblingsShareNode, DROPS_ARE_SAFE),
        (Broken::ReplicaDropNotRechecked, DROPS_ARE_SAFE),
        (Broken::AbortIgnoresReplicas, DROPS_ARE_SAFE),
        (Broken::ReleaseCountsRunningCopies, READABLE),
        (Broken::AbortForgetsFragments, SETTLES),
        (Broken::DeleteForgetsFragments, SETTLES),
    ] {
        let wanted = HasDiscoveries::AllOf(BTreeSet::from([property]));
        let checker = Stripes { broken: Some(broken) }.checker().finish_when(wanted).spawn_bfs().join();
        assert!(checker.discovery(property).is_some(), "{broken:?} does not break \"{property}\"");
    }
}
