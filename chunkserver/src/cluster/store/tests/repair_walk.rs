//! A random walk through repair, drains, returning nodes, losses and reclamation. It applies commands to the log and
//! tracks the real content of the disks alongside. Orders are executed late, copy operations end late or never, and
//! disks lose or damage data.
//!
//! The test checks that a chunk in a version's manifest never loses its last good copy (P1, P6). Once the faults stop,
//! every chunk must have as many copies as the nodes allow, all drains must finish, and no other data may remain on the
//! disks (P8).

use std::collections::{BTreeMap, BTreeSet};

use common::ids::{NodeId, ReplicaId};
use common::lifecycle::{Node, Replica};
use proptest::prelude::{Strategy, prop_oneof};
use proptest::proptest;
use proto::cluster_log::v1 as wire;
use wire::NodeMove;
use wire::command::Command as C;

use super::log::{Log, attempt, chunk as sealed_chunk};
use super::repair::{begin, copy, drop_surplus, end};
use crate::cluster::core::redundancy::{has_enough, missing_copies, surplus};
use crate::cluster::store::chunk;
use crate::cluster::store::node::NodeRow;
use crate::cluster::store::replica::{self, ReplicaRow};
use crate::cluster::store::topology::ClusterTopology;

const NODES: u64 = 5;
/// The replication factor of each chunk, starting with chunk 1.
const WANTED: [u32; 3] = [2, 3, 4];

/// What happens to a node, or to a chunk on it.
#[derive(Clone, Copy, Debug)]
enum Step {
    BeginCopy(u64, u64),
    /// The copy operation succeeds, fails, or succeeds after the leader has given up on it.
    EndCopy(u64, u64, CopyOutcome),
    DropSurplus(u64, u64),
    /// The node receives its drop orders.
    Order(u64),
    /// The node executes its drop orders and reports them.
    Drop(u64),
    /// A live node becomes suspect, or a suspect node dies.
    Fall(u64),
    Return(u64),
    Compare(u64),
    /// A dead node loses its disk, and may return empty.
    Empty(u64),
    Damage(u64, u64),
    ReportDamage(u64),
    Drain(u64),
    Keep(u64),
    Drained(u64),
    Retire(u64),
    /// The log forgets a dead node's replicas, unless their chunks still need them.
    Forget(u64),
    Delete(u64),
}

#[derive(Clone, Copy, Debug)]
enum CopyOutcome {
    Stored,
    Failed,
    GivenUp,
}

fn step() -> impl Strategy<Value = Step> {
    let node = || 1..=NODES;
    let both = || (1..=NODES, 1..=WANTED.len() as u64);
    let ending = proptest::sample::select(vec![
        CopyOutcome::Stored,
        CopyOutcome::Stored,
        CopyOutcome::Failed,
        CopyOutcome::GivenUp,
    ]);
    prop_oneof![
        6 => both().prop_map(|(node, chunk)| Step::BeginCopy(node, chunk)),
        6 => (both(), ending).prop_map(|((node, chunk), ending)| Step::EndCopy(node, chunk, ending)),
        6 => both().prop_map(|(node, chunk)| Step::DropSurplus(node, chunk)),
        3 => node().prop_map(Step::Order),
        3 => node().prop_map(Step::Drop),
        5 => node().prop_map(Step::Fall),
        4 => node().prop_map(Step::Return),
        3 => node().prop_map(Step::Compare),
        3 => node().prop_map(Step::Empty),
        2 => both().prop_map(|(node, chunk)| Step::Damage(node, chunk)),
        2 => node().prop_map(Step::ReportDamage),
        2 => node().prop_map(Step::Drain),
        1 => node().prop_map(Step::Keep),
        2 => node().prop_map(Step::Drained),
        1 => node().prop_map(Step::Retire),
        1 => node().prop_map(Step::Forget),
        1 => (1..=WANTED.len() as u64).prop_map(Step::Delete),
    ]
}

struct World {
    log: Log,
    /// Every record on every disk, and whether it is good.
    disks: BTreeMap<(u64, ReplicaId), bool>,
    /// Orders that a node has received but not executed.
    ordered: BTreeMap<u64, Vec<ReplicaId>>,
}

impl World {
    fn new() -> Self {
        let mut log = Log::with_nodes(NODES);
        let mut disks = BTreeMap::new();
        for (number, wanted) in (1..).zip(WANTED) {
            log.open_and_seal_with(wanted, number, vec![sealed_chunk(number, &[1, 2])]);
            disks.extend([1, 2].map(|node| ((node, ReplicaId::first(attempt(number))), true)));
        }
        Self { log, disks, ordered: BTreeMap::new() }
    }

    /// The rows of a chunk's replicas. Each disk has the same number as its node.
    fn rows(&self, chunk: u64) -> Vec<(u64, ReplicaRow)> {
        let rows = replica::of_attempt(&self.log.connection, attempt(chunk)).unwrap();
        rows.into_iter().map(|row| (row.disk.cast_unsigned(), row)).collect()
    }

    fn is_referenced(&self, number: u64) -> bool {
        let row = chunk::find(&self.log.connection, attempt(number)).unwrap();
        row.is_some_and(|row| row.state.may_be_named())
    }

    fn is_in_state(&self, node: u64, states: &[Node]) -> bool {
        self.log.node_state(node).is_some_and(|state| states.contains(&state))
    }

    /// Whether the nodes other than `node` can hold two copies. If not, an order to drain or retire `node` is refused.
    fn can_remove(&self, node: u64) -> bool {
        let topology = ClusterTopology::read(&self.log.connection).unwrap();
        let stays = |row: &&NodeRow| row.node.get() != node && !row.drain_ordered && row.state != Node::Gone;
        topology.nodes.values().filter(stays).count() >= 2
    }

    /// Whether `chunks` survive the loss of their copies on `node`. Only one fault at a time is guaranteed to be
    /// harmless.
    fn survives(&self, node: u64, mut chunks: impl Iterator<Item = u64>) -> bool {
        let ordered: BTreeSet<ReplicaId> = self.ordered.values().flatten().copied().collect();
        let is_safe = |(holder, row): &(u64, ReplicaRow)| {
            let is_good = self.disks.get(&(*holder, row.id())) == Some(&true);
            let stays = row.state == Replica::Stored && !ordered.contains(&row.id());
            *holder != node && is_good && stays && !self.is_in_state(*holder, &[Node::Gone])
        };
        chunks.all(|chunk| !self.is_referenced(chunk) || self.rows(chunk).iter().any(is_safe))
    }

    /// Whether the log counts a damaged copy of the chunk as good.
    fn has_undetected_damage(&self, chunk: u64) -> bool {
        let is_bad = |(node, row): &(u64, ReplicaRow)| {
            row.state == Replica::Stored && self.disks.get(&(*node, row.id())) == Some(&false)
        };
        self.rows(chunk).iter().any(is_bad)
    }

    fn suspect(&mut self, node: u64, is_bad: impl Fn(Option<&bool>) -> bool) {
        let rows = (1..=WANTED.len() as u64).flat_map(|chunk| self.rows(chunk));
        let stored = rows.filter(|(holder, row)| *holder == node && row.state == Replica::Stored);
        let bad = stored.map(|(_, row)| row.id()).filter(|id| is_bad(self.disks.get(&(node, *id))));
        let replicas = bad.map(|id| id.to_bytes().to_vec().into()).collect();
        self.log.apply(C::SuspectReplicas(wire::SuspectReplicas { node_id: node, replicas }));
    }

    /// Simulates an inventory.
    fn run_inventory(&mut self, node: u64) {
        self.suspect(node, |found| found.is_none());
        let topology = ClusterTopology::read(&self.log.connection).unwrap();
        for number in 1..=WANTED.len() as u64 {
            let rows = self.rows(number);
            let copies = topology.copies(&rows.iter().map(|(_, row)| *row).collect::<Vec<_>>());
            if !self.is_referenced(number) || has_enough(&copies, 2) {
                let is_known = |id: &ReplicaId| rows.iter().any(|(holder, row)| *holder == node && row.id() == *id);
                self.disks.retain(|(holder, id), _| *holder != node || id.attempt() != attempt(number) || is_known(id));
            }
        }
        self.log.move_node(node, NodeMove::Admit);
    }

    fn end_copies(&mut self, node: u64, number: u64, ending: CopyOutcome) {
        let writing = self.rows(number).into_iter().filter(|(_, row)| row.state == Replica::Writing);
        for (_, row) in writing.filter(|(holder, _)| *holder == node).collect::<Vec<_>>() {
            let is_source = |((holder, id), is_good): (&(u64, ReplicaId), &bool)| {
                *is_good && id.attempt() == row.attempt && !self.is_in_state(*holder, &[Node::Dead, Node::Gone])
            };
            let is_made = !matches!(ending, CopyOutcome::Failed) && self.disks.iter().any(is_source);
            if is_made {
                self.disks.insert((node, row.id()), true);
            }
            end(&mut self.log, node, row.id(), is_made && matches!(ending, CopyOutcome::Stored));
            // The node's report arrives late.
            end(&mut self.log, node, row.id(), is_made);
        }
    }

    fn receive_orders(&mut self, node: u64) {
        self.log.now += 10;
        self.ordered.entry(node).or_default().extend(self.log.drop_orders(node));
    }

    fn execute_orders(&mut self, node: u64) {
        let ids = self.ordered.remove(&node).unwrap_or_default();
        for id in &ids {
            self.disks.remove(&(node, *id));
        }
        let replicas = ids.iter().map(|id| id.to_bytes().to_vec().into()).collect();
        self.log.apply(C::ChunksDropped(wire::ChunksDropped { node_id: node, replicas }));
    }

    fn forget(&mut self, node: u64) {
        let rows = (1..=WANTED.len() as u64).flat_map(|chunk| self.rows(chunk));
        let there = rows.filter(|(holder, _)| *holder == node);
        let replicas = there.map(|(_, row)| row.id().to_bytes().to_vec().into()).collect();
        self.log.apply(C::ForgetReplicas(wire::ForgetReplicas { node_id: node, replicas_max: 99, replicas }));
    }

    fn apply_step(&mut self, step: Step) {
        let all = || 1..=WANTED.len() as u64;
        let is_up = |world: &Self, node| !world.is_in_state(node, &[Node::Dead, Node::Gone]);
        match step {
            Step::BeginCopy(node, number) => drop(begin(&mut self.log, node, number)),
            Step::EndCopy(node, number, ending) => self.end_copies(node, number, ending),
            Step::DropSurplus(node, number) => {
                for (_, row) in self.rows(number).into_iter().filter(|(holder, _)| *holder == node) {
                    drop_surplus(&mut self.log, node, row.id());
                }
            }
            Step::Order(node) if is_up(self, node) => self.receive_orders(node),
            Step::Drop(node) if is_up(self, node) => self.execute_orders(node),
            Step::Fall(node) => {
                let silent = if self.is_in_state(node, &[Node::Suspect]) { NodeMove::Die } else { NodeMove::Suspect };
                self.log.move_node(node, silent);
            }
            Step::Return(node) => drop(self.log.apply_heartbeat(node, &[node as u8])),
            Step::Compare(node) if is_up(self, node) => self.run_inventory(node),
            Step::Empty(node) if self.is_in_state(node, &[Node::Dead]) && self.survives(node, all()) => {
                self.disks.retain(|(holder, _), _| *holder != node);
            }
            Step::Damage(node, number)
                if self.survives(node, [number].into_iter()) && !self.has_undetected_damage(number) =>
            {
                let there =
                    self.disks.iter_mut().find(|((holder, id), _)| *holder == node && id.attempt() == attempt(number));
                there.into_iter().for_each(|(_, is_good)| *is_good = false);
            }
            Step::ReportDamage(node) if is_up(self, node) => self.suspect(node, |found| found == Some(&false)),
            Step::Drain(node) if self.can_remove(node) => {
                self.log.move_node(node, NodeMove::Drain);
            }
            Step::Keep(node) => drop(self.log.move_node(node, NodeMove::Keep)),
            Step::Drained(node) => drop(self.log.move_node(node, NodeMove::Empty)),
            Step::Retire(node) if self.can_remove(node) && self.survives(node, all()) => self.retire(node),
            Step::Forget(node) if self.is_in_state(node, &[Node::Dead]) => self.forget(node),
            Step::Delete(number) => self.delete(number),
            _ => {}
        }
    }

    fn retire(&mut self, node: u64) {
        if self.log.move_node(node, NodeMove::Leave) == Some(Node::Gone) {
            self.forget(node);
            self.disks.retain(|(holder, _), _| *holder != node);
        }
    }

    fn delete(&mut self, number: u64) {
        self.log.record_outcome(number, false);
        self.log.mark(number, 10);
        self.log.now += 100;
        self.log.doom(&[number]);
    }

    /// Checks that every chunk that a version names has a good copy.
    fn check(&self, step: Step) {
        for number in (1..=WANTED.len() as u64).filter(|number| self.is_referenced(*number)) {
            let is_good = |((_, id), is_good): (&(u64, ReplicaId), &bool)| *is_good && id.attempt() == attempt(number);
            assert!(self.disks.iter().any(is_good), "{step:?} removed the last good copy of chunk {number}");
        }
    }

    /// Brings back all nodes that are not retired, and runs repair as the survey would plan it.
    fn converge(&mut self) {
        let nodes = || (1..=NODES).collect::<Vec<_>>();
        let chunks = || (1..=WANTED.len() as u64).collect::<Vec<_>>();
        let present: Vec<u64> = nodes().into_iter().filter(|node| !self.is_in_state(*node, &[Node::Gone])).collect();
        for node in present.iter().copied() {
            self.log.apply_heartbeat(node, &[node as u8]);
            self.execute_orders(node);
            self.run_inventory(node);
            self.suspect(node, |found| found == Some(&false));
            chunks().into_iter().for_each(|number| self.end_copies(node, number, CopyOutcome::Failed));
        }
        for _ in 0..8 {
            for number in chunks().into_iter().filter(|number| self.is_referenced(*number)).collect::<Vec<_>>() {
                for node in nodes() {
                    let (copies, wanted, _) = self.replication_state(number);
                    if missing_copies(&copies, wanted) > 0 && begin(&mut self.log, node, number) > 0 {
                        self.end_copies(node, number, CopyOutcome::Stored);
                    }
                }
                let (copies, _, attainable) = self.replication_state(number);
                for gone in surplus(&copies, attainable, |_| None, |_| 0) {
                    drop_surplus(&mut self.log, gone.node.get(), copy(number, gone.generation.get()));
                }
            }
            for node in present.iter().copied() {
                self.log.now += 100;
                self.receive_orders(node);
                self.execute_orders(node);
                self.run_inventory(node);
                self.log.move_node(node, NodeMove::Empty);
            }
        }
    }

    /// The copies of a chunk, its replication factor, and the attainable number of copies.
    fn replication_state(&self, number: u64) -> (Vec<crate::cluster::core::redundancy::Copy>, u32, u32) {
        let topology = ClusterTopology::read(&self.log.connection).unwrap();
        let rows: Vec<ReplicaRow> = self.rows(number).into_iter().map(|(_, row)| row).collect();
        let wanted = chunk::find(&self.log.connection, attempt(number)).unwrap().unwrap().copies;
        (topology.copies(&rows), wanted, topology.attainable_copies(wanted))
    }

    fn check_converged(&self) {
        let topology = ClusterTopology::read(&self.log.connection).unwrap();
        let staying: BTreeSet<u64> = topology.eligible_nodes().map(NodeId::get).collect();
        for number in 1..=WANTED.len() as u64 {
            let there: BTreeSet<u64> = self
                .disks
                .iter()
                .filter(|((_, id), _)| id.attempt() == attempt(number))
                .map(|((node, _), is_good)| if *is_good { *node } else { 0 })
                .collect();
            let rows: BTreeSet<u64> = self.rows(number).into_iter().map(|(node, _)| node).collect();
            let wanted = if self.is_referenced(number) { WANTED[number as usize - 1] as usize } else { 0 };
            let held = there.intersection(&staying).count();
            assert_eq!(held, wanted.min(staying.len()), "copies of chunk {number} on {staying:?}: {there:?}");
            assert_eq!(there, rows, "the disks and the log disagree about chunk {number}");
            assert!(there.is_subset(&staying), "chunk {number} keeps a node from being drained");
        }
        let is_draining = |node: &u64| self.is_in_state(*node, &[Node::Draining]);
        assert!(!(1..=NODES).any(|node| is_draining(&node)), "a drain did not complete");
    }
}

proptest! {
    #[test]
    fn no_chunk_loses_its_last_copy_and_repair_converges(
        steps in proptest::collection::vec(step(), 1..150)
    ) {
        let mut world = World::new();
        for step in steps {
            world.apply_step(step);
            world.check(step);
        }
        world.converge();
        world.check_converged();
    }
}
