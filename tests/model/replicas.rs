//! Models the replicas of one chunk on three nodes, with races between repair, a returning node, a drain, and the
//! dooming of the chunk.
//!
//! The rules follow `core/redundancy.rs`, `store/drop_order.rs` and `store/apply/` in `chunkserver/src/cluster/`. The
//! state transitions come from `common::lifecycle`. A leader may propose any command at any time, which covers stale
//! plans, rebalancing, expired leases, `heal stop` and leader changes. Orders and reports may be delayed for any time,
//! or duplicated. One node may die and return at any time, and may return once without its records. One node's drain
//! may start and be cancelled at any time.
//!
//! The model omits multiple disks per node, placement, the undo window, the pause of repair during an outage, and
//! liveness.

use std::collections::BTreeSet;

use common::lifecycle::{Node, NodeEvent, Replica, ReplicaEvent};
use stateright::{Checker, HasDiscoveries, Model, Property};

const NODES: usize = 3;
const WANTED: usize = 2;
/// Enough for the two replicas of the upload and two later replicas.
const GENERATIONS_MAX: usize = 4;
/// The node that dies.
const MORTAL: usize = 0;

const DURABLE: &str = "only a disk loss leaves a chunk under-replicated";
const RECORDED: &str = "only a disk loss leaves a chunk under-replicated in the log";
const NEEDED_STAYS: &str = "a surplus copy is dropped only while enough others can be read";
const COUNTED_EXISTS: &str = "a copy that counts is on its disk";
const DRAINED_IS_EMPTY: &str = "the log has no stored replica on a drained node";
const NO_LEAK: &str = "every record has a row, and every row of a doomed chunk is leaving";

/// A rule that a test breaks on purpose.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Broken {
    SurplusNotJudgedWhenApplied,
    SurplusNotJudgedWhenDue,
    AdmittedWithoutInventory,
    DropIgnoresGeneration,
    DrainedWhileWriting,
    CopyOfDoomedChunk,
    WriteOverTombstone,
}

/// The on-disk state of one replica generation.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Record {
    Absent,
    Whole,
    Tombstone,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum DropOrder {
    None,
    /// The order is in the log, and is checked again when it is due.
    Surplus,
    /// The order may reach the node at any time. After a failed write or the dooming of the chunk, the order is sent
    /// without a further check.
    Sent,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Generation {
    node: usize,
    /// `Tombstoned` stands for a deleted row.
    row: Replica,
    record: Record,
    order: DropOrder,
    /// The node has a lease to create this replica, and may still write it.
    is_pending: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct State {
    nodes: [Node; NODES],
    drain_ordered: bool,
    is_doomed: bool,
    copies: Vec<Generation>,
    losses: usize,
    /// Whether a replica was dropped while too few others were readable. Only the property [`NEEDED_STAYS`] reads this.
    dropped_needed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    Move(usize, NodeEvent),
    LoseRecords,
    Doom,
    BeginCopy(usize),
    Copy(usize, Step),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Write,
    EndStored,
    EndFailed,
    DropSurplus,
    SendOrder,
    Drop,
    ReportDropped,
}

struct Replicas {
    /// The node that is drained.
    drained: usize,
    broken: Option<Broken>,
}

impl State {
    /// The number of nodes with a replica that matches `is_meant`.
    fn holders(&self, is_meant: impl Fn(&Generation) -> bool) -> usize {
        (0..NODES).filter(|node| self.copies.iter().any(|copy| copy.node == *node && is_meant(copy))).count()
    }

    /// Models `redundancy::has_enough`.
    fn has_enough(&self) -> bool {
        self.holders(|copy| copy.row.counts() && self.nodes[copy.node] == Node::Live) >= WANTED
    }

    fn has_row(&self, node: usize, states: &[Replica]) -> bool {
        self.copies.iter().any(|copy| copy.node == node && states.contains(&copy.row))
    }
}

impl Replicas {
    fn breaks(&self, rule: Broken) -> bool {
        self.broken == Some(rule)
    }

    /// Models `move_nodes.rs`, `node_seen.rs`, and the inventory check before a node is admitted.
    fn transition_node(&self, state: &mut State, node: usize, event: NodeEvent) -> Option<()> {
        match event {
            NodeEvent::Drain | NodeEvent::Keep => state.drain_ordered = event == NodeEvent::Drain,
            NodeEvent::Empty if state.has_row(node, &[Replica::Stored, Replica::Suspect]) => return None,
            NodeEvent::Empty
                if state.has_row(node, &[Replica::Writing]) && !self.breaks(Broken::DrainedWhileWriting) =>
            {
                return None;
            }
            NodeEvent::Admit
                if state.nodes[node] == Node::Joining && !self.breaks(Broken::AdmittedWithoutInventory) =>
            {
                for copy in state.copies.iter_mut().filter(|copy| copy.node == node && copy.record != Record::Whole) {
                    copy.row = copy.row.next(ReplicaEvent::Suspect).unwrap_or(copy.row);
                }
            }
            _ => {}
        }
        state.nodes[node] = match state.nodes[node].next(event).unwrap_or(state.nodes[node]) {
            Node::Live if node == self.drained && state.drain_ordered => Node::Draining,
            next => next,
        };
        Some(())
    }

    /// Models the checks in `begin_copies.rs`.
    fn may_begin(&self, state: &State, node: usize) -> bool {
        (!state.is_doomed || self.breaks(Broken::CopyOfDoomedChunk))
            && state.nodes[node].may_be_chosen()
            && !state.has_row(node, &[Replica::Stored, Replica::Writing])
            && state.copies.len() < GENERATIONS_MAX
    }

    /// A node acts regardless of its state in the log: a node recorded as dead may be alive but partitioned.
    fn step(&self, state: &mut State, generation: usize, step: Step) -> Option<()> {
        let copy = &mut state.copies[generation];
        match step {
            Step::Write if copy.is_pending => {
                copy.is_pending = false;
                if copy.record == Record::Absent || self.breaks(Broken::WriteOverTombstone) {
                    copy.record = Record::Whole;
                }
            }
            Step::EndStored if copy.record == Record::Whole => copy.row = copy.row.next(ReplicaEvent::Store).ok()?,
            Step::EndFailed if copy.row == Replica::Writing => {
                (copy.row, copy.order) = (copy.row.next(ReplicaEvent::Leave).ok()?, DropOrder::Sent);
            }
            Step::DropSurplus if copy.row.may_be_read() && !state.is_doomed => {
                (copy.row, copy.order) = (copy.row.next(ReplicaEvent::Leave).ok()?, DropOrder::Surplus);
                return (state.has_enough() || self.breaks(Broken::SurplusNotJudgedWhenApplied)).then_some(());
            }
            Step::SendOrder if copy.order == DropOrder::Surplus => {
                copy.order = DropOrder::Sent;
                let readable = state.holders(|other| {
                    other.record == Record::Whole
                        && other.order != DropOrder::Sent
                        && state.nodes[other.node].may_be_read()
                });
                state.dropped_needed |= readable < WANTED;
                return (state.has_enough() || self.breaks(Broken::SurplusNotJudgedWhenDue)).then_some(());
            }
            Step::Drop if copy.order == DropOrder::Sent => {
                copy.record = Record::Tombstone;
                let node = copy.node;
                if self.breaks(Broken::DropIgnoresGeneration) {
                    state
                        .copies
                        .iter_mut()
                        .filter(|other| other.node == node)
                        .for_each(|other| other.record = Record::Tombstone);
                }
            }
            Step::ReportDropped if copy.record == Record::Tombstone => {
                copy.row = copy.row.next(ReplicaEvent::Tombstone).ok()?
            }
            _ => return None,
        }
        Some(())
    }
}

impl Model for Replicas {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let stored = |node| Generation {
            node,
            row: Replica::Stored,
            record: Record::Whole,
            order: DropOrder::None,
            is_pending: false,
        };
        let (nodes, copies) = ([Node::Live; NODES], (0..WANTED).map(stored).collect());
        vec![State { nodes, copies, drain_ordered: false, is_doomed: false, losses: 0, dropped_needed: false }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        use NodeEvent::{Admit, Clear, Die, Drain, Empty, Keep, Return, Suspect};
        use Step::{Drop, DropSurplus, EndFailed, EndStored, ReportDropped, SendOrder, Write};
        actions.extend([Suspect, Clear, Die, Return, Admit].map(|event| Action::Move(MORTAL, event)));
        actions.extend([Drain, Keep, Empty].map(|event| Action::Move(self.drained, event)));
        actions.extend((!state.is_doomed).then_some(Action::Doom));
        actions.extend((state.nodes[MORTAL] == Node::Dead && state.losses == 0).then_some(Action::LoseRecords));
        actions.extend((0..NODES).filter(|node| self.may_begin(state, *node)).map(Action::BeginCopy));
        for generation in 0..state.copies.len() {
            let steps = [Write, EndStored, EndFailed, DropSurplus, SendOrder, Drop, ReportDropped];
            actions.extend(steps.map(|step| Action::Copy(generation, step)));
        }
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = before.clone();
        match action {
            Action::Move(node, event) => self.transition_node(&mut state, node, event)?,
            Action::Copy(generation, step) => self.step(&mut state, generation, step)?,
            Action::BeginCopy(node) => {
                let (row, record, order) = (Replica::Writing, Record::Absent, DropOrder::None);
                state.copies.push(Generation { node, row, record, order, is_pending: true });
            }
            Action::LoseRecords => {
                state.losses += 1;
                for copy in state.copies.iter_mut().filter(|copy| copy.node == MORTAL) {
                    (copy.record, copy.is_pending) = (Record::Absent, false);
                }
            }
            Action::Doom => {
                state.is_doomed = true;
                for copy in &mut state.copies {
                    (copy.row, copy.order) = (copy.row.next(ReplicaEvent::Leave).unwrap_or(copy.row), DropOrder::Sent);
                }
            }
        }
        (state != *before).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(DURABLE, |_, state| {
                state.is_doomed || state.holders(|copy| copy.record == Record::Whole) + state.losses >= WANTED
            }),
            Property::<Self>::always(RECORDED, |_, state| {
                state.is_doomed || state.holders(|copy| copy.row.counts()) + state.losses >= WANTED
            }),
            Property::<Self>::always(NEEDED_STAYS, |_, state| !state.dropped_needed),
            Property::<Self>::always(COUNTED_EXISTS, |_, state| {
                let counts = |copy: &&Generation| {
                    copy.row.counts() && matches!(state.nodes[copy.node], Node::Live | Node::Suspect)
                };
                state.copies.iter().filter(counts).all(|copy| copy.record == Record::Whole)
            }),
            Property::<Self>::always(DRAINED_IS_EMPTY, |model, state| {
                state.nodes[model.drained] != Node::Drained || !state.has_row(model.drained, &[Replica::Stored])
            }),
            Property::<Self>::always(NO_LEAK, |_, state| {
                state.copies.iter().all(|copy| match copy.row {
                    Replica::Tombstoned => copy.record != Record::Whole,
                    Replica::Leaving => copy.order != DropOrder::None,
                    Replica::Writing | Replica::Stored | Replica::Suspect => !state.is_doomed,
                })
            }),
            Property::<Self>::sometimes("a loss is repaired and a drain ends", |model, state| {
                state.losses > 0 && state.has_enough() && state.nodes[model.drained] == Node::Drained
            }),
            Property::<Self>::sometimes("a repaired chunk is dropped everywhere", |_, state| {
                state.copies.len() == GENERATIONS_MAX && state.copies.iter().all(|copy| copy.row == Replica::Tombstoned)
            }),
        ]
    }
}

#[test]
fn repair_return_drain_and_doom_race_safely() {
    // Drain each node in turn: the node that dies, the node with the other replica, and the target of the repair.
    for drained in 0..NODES {
        let checker = Replicas { drained, broken: None }.checker().spawn_bfs().join();
        println!("node {drained} is drained: {} states", checker.unique_state_count());
        checker.assert_properties();
        assert!(checker.unique_state_count() >= 10_000, "the model reaches fewer states than expected");
    }
}

#[test]
fn every_rule_for_replicas_is_needed() {
    for (broken, property) in [
        (Broken::SurplusNotJudgedWhenApplied, RECORDED),
        (Broken::SurplusNotJudgedWhenDue, NEEDED_STAYS),
        (Broken::AdmittedWithoutInventory, COUNTED_EXISTS),
        (Broken::DropIgnoresGeneration, DURABLE),
        (Broken::DrainedWhileWriting, DRAINED_IS_EMPTY),
        (Broken::CopyOfDoomedChunk, NO_LEAK),
        (Broken::WriteOverTombstone, NO_LEAK),
    ] {
        let wanted = HasDiscoveries::AllOf(BTreeSet::from([property]));
        let checker = Replicas { drained: 2, broken: Some(broken) }.checker().finish_when(wanted).spawn_bfs().join();
        println!("{broken:?} breaks \"{property}\": {:?}", checker.assert_any_discovery(property).into_actions());
    }
}
