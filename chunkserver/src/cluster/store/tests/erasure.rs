//! Tests that a chunk keeps its replicas or its fragments through every step of a conversion (P6), and that no
//! fragment outlives its use (P8).

mod tolerance;

use common::ids::{AttemptId, Generation, NodeId, ReplicaId, VersionId};
use common::time::ClusterTime;
use proptest::{prop_assert, prop_assert_eq, proptest};
use proto::cluster_log::v1::{self as wire, ConvertChunks, NodeMove, command::Command as C, reply::Reply};
use proto::erasure::v1::Policy;
use proto::erasure::{Code, Fragment};
use proto::tier_log::v1::{self as tier, step::Step};
use raft_server::{recovery, row};

use super::log::{Log, attempt, attempt_bytes, replica};
use super::repair::end;
use super::tiering::{TIER, log_with_pending_move};
use crate::cluster::core::balance::DiskUse;
use crate::cluster::core::readability::{DiskReach, Readability};
use crate::cluster::core::stripe::Target;
use crate::cluster::repair::chunk_copies::read_with_copies;
use crate::cluster::store::chunk::{self, ChunkRow};
use crate::cluster::store::overview::Overview;
use crate::cluster::store::readability::{self, Evidence};
use crate::cluster::store::stripe::{self, Task};
use crate::cluster::store::topology::{ClusterTopology, domain};
use crate::cluster::store::{counter, disk, remaining};
use crate::erasure::plan::{Cursors, Plan, Planner};
use crate::id_list;

const NODES: u64 = 5;

fn fragment(code: &str, number: u32) -> AttemptId {
    Fragment { chunk: attempt(1), code: code.parse().unwrap(), number }.id()
}

impl Log {
    /// Chunk 1 has replicas on the nodes 1 and 2.
    fn with_file() -> Self {
        let mut log = Self::with_sealed(NODES, &[1]);
        log.record_outcome(1, true);
        log
    }

    /// Fragment N of the code 2+2 is on node N + 1, for each N below `count`.
    pub(super) fn with_fragments(count: u32) -> (Self, Vec<ReplicaId>) {
        let mut log = Self::with_file();
        log.set_policy("2+2");
        log.convert("begin");
        let stored = (0..count).map(|it| log.store(u64::from(it) + 1, fragment("2+2", it)).unwrap()).collect();
        (log, stored)
    }

    fn coded() -> (Self, Vec<ReplicaId>) {
        let (mut log, stored) = Self::with_fragments(4);
        log.convert("finish");
        log.drop_all_due();
        (log, stored)
    }

    /// Also accepts a lower tolerance.
    fn set_policy(&mut self, code: &str) {
        self.assign(code, None, true);
    }

    fn assign(&mut self, code: &str, move_to: Option<u64>, accept_lower_tolerance: bool) {
        let (tier_id, move_in_millis) = (move_to.or(Some(0)), move_to.map(|_| 0));
        let erasure = code.parse::<Code>().ok().map(|code| Policy { code: Some(code.into()), after_millis: 0 });
        let versions = vec![tier::Assignment { version: 1, tier_id, move_in_millis, erasure, accept_lower_tolerance }];
        self.apply(C::Tier(tier::Step { step: Some(Step::Assign(tier::Assign { versions })) }));
    }

    /// Returns the chunk's next task.
    pub(super) fn convert(&mut self, step: &str) -> Option<Task> {
        let [begin, finish, revert, release, abort] = ["begin", "finish", "revert", "release", "abort"]
            .map(|it| vec![attempt_bytes(1); 2 * usize::from(it == step)]);
        self.apply(C::ConvertChunks(ConvertChunks { begin, finish, revert, release, abort, ..Default::default() }));
        stripe::find(&self.connection, attempt(1)).unwrap().map(|row| row.task)
    }

    /// `None` if the copy is refused.
    fn store(&mut self, node_id: u64, id: AttemptId) -> Option<ReplicaId> {
        let copy =
            wire::PlannedCopy { attempt: id.to_bytes().to_vec().into(), disk_id: vec![node_id as u8; 16].into() };
        let Reply::Copies(begun) = self.apply(C::BeginCopies(wire::BeginCopies { node_id, copies: vec![copy] })) else {
            panic!("not a reply to BeginCopies")
        };
        let copy = ReplicaId::new(id, Generation::new(begun.generations[0]));
        end(self, node_id, copy, true);
        (begun.generations[0] > 0).then_some(copy)
    }

    fn damage(&mut self, node_id: u64, copy: ReplicaId) {
        self.apply(C::SuspectReplicas(wire::SuspectReplicas { node_id, replicas: id_list::encode([copy.to_bytes()]) }));
    }

    fn adopt(&mut self, node_id: u64, id: AttemptId, generation: u64) {
        recovery::TIMELINE.set(&self.connection, 1000).unwrap();
        recovery::pause_reclaim(&self.connection).unwrap();
        let replicas = id_list::encode([ReplicaId::new(id, Generation::new(generation)).to_bytes()]);
        self.apply(C::AdoptReplicas(wire::AdoptReplicas {
            node_id,
            disk_id: vec![node_id as u8; 16].into(),
            replicas,
        }));
    }

    fn drop_all_due(&mut self) {
        for node_id in 1..=NODES {
            let replicas = id_list::encode(self.drop_orders(node_id).into_iter().map(ReplicaId::to_bytes));
            self.apply(C::ChunksDropped(wire::ChunksDropped { node_id, replicas }));
        }
    }

    /// Plans with room on the `targets`, which are nodes, and with no working tier.
    fn plan(&self, topology: ClusterTopology, targets: &[u64]) -> Plan {
        self.plan_from(Cursors::default(), topology, targets)
    }

    fn plan_from(&self, cursors: Cursors, topology: ClusterTopology, targets: &[u64]) -> Plan {
        let target = |node: NodeId| {
            let usage = DiskUse { disk: 99, node, bytes: 0, room: 1 << 40, takes_writes: true };
            Target { domain: domain(&topology.nodes[&node]), usage, spare_bytes: 1 << 40, has_failed: false }
        };
        let planner = Planner {
            overview: Overview::read(&self.connection).unwrap().into(),
            targets: targets.iter().copied().map(NodeId::new).map(target).collect(),
            topology: topology.into(),
            now: ClusterTime::from_millis(self.now),
            leases: [].into(),
            is_repairing: false,
            working_tiers: [].into(),
            plan: Plan { cursors, ..Plan::default() },
        };
        planner.plan(&self.connection).unwrap()
    }

    fn readability(&self) -> Readability {
        // With a disk that is not online, every chunk is examined.
        let disks = [(99, DiskReach::Lost)].into();
        let evidence = Evidence { disks, given_up: vec![attempt(1)], is_rebuilt: false };
        readability::of_version(&self.connection, &evidence, VersionId::new(1)).unwrap()
    }

    fn replication_factor(&self) -> u32 {
        chunk::find(&self.connection, attempt(1)).unwrap().unwrap().copies
    }
}

#[test]
fn replicas_stay_until_every_fragment_is_on_its_own_live_node() {
    let (mut log, stored) = Log::with_fragments(3);
    assert_eq!((log.convert("finish"), log.counter(counter::SHORT_CHUNKS)), (Some(Task::Finish), 0));
    assert_eq!(log.store(3, fragment("2+2", 3)), None, "node 3 has a sibling");
    log.store(4, fragment("2+2", 3)).unwrap();
    log.move_node(4, NodeMove::Suspect);
    assert_eq!(log.convert("finish"), Some(Task::Finish));
    log.move_node(4, NodeMove::Clear);
    assert_eq!((log.convert("finish"), log.drop_orders(1)), (Some(Task::None), vec![replica(1)]));
    log.damage(3, stored[2]);
    assert_eq!(log.drop_orders(1), [], "the stripe is checked again when the order is due");
}

#[test]
fn each_lost_fragment_makes_repair_more_urgent_until_the_file_is_lost() {
    let (mut log, stored) = Log::coded();
    for (node, copies, readability) in
        [(1, 2, Readability::Readable), (2, 1, Readability::Readable), (3, 0, Readability::Damaged)]
    {
        log.damage(node, stored[node as usize - 1]);
        let topology = ClusterTopology::read(&log.connection).unwrap();
        let (first, its_copies) = read_with_copies(&log.connection, &topology, stored[0].attempt()).unwrap().unwrap();
        let deficit = first.deficit(&topology, &its_copies);
        assert_eq!((deficit.copies, deficit.wanted, deficit.missing, log.readability()), (copies, 3, 1, readability));
    }
}

#[test]
fn fragments_stay_until_the_replicas_are_back() {
    let (mut log, stored) = Log::coded();
    log.set_policy("off");
    assert_eq!((log.convert("release"), log.convert("revert")), (Some(Task::Revert), Some(Task::Release)));
    log.store(1, attempt(1)).unwrap();
    assert_eq!(log.convert("release"), Some(Task::Release));
    log.store(2, attempt(1)).unwrap();
    assert_eq!((log.convert("release"), log.drop_orders(3)), (None, vec![stored[2]]));
}

#[test]
fn each_form_is_dropped_only_after_the_other_is_verified() {
    let (mut log, fragments) = Log::with_fragments(4);
    log.convert("finish");
    let topology = ClusterTopology::read(&log.connection).unwrap();
    let orders = remaining::after_orders(&log.connection, &topology, NodeId::new(1), log.drop_orders(1)).unwrap();
    assert_eq!(Vec::from_iter(orders[0].remaining.iter().map(|it| it.replica)), fragments);

    log.set_policy("off");
    log.convert("revert");
    let replicas = [3, 4].map(|node| log.store(node, attempt(1)).unwrap());
    assert_eq!(Vec::from_iter(log.plan(topology, &[]).release[0].remaining.iter().map(|it| it.replica)), replicas);
}

#[test]
fn abort_keeps_the_fragments_of_a_chunk_that_has_lost_a_replica() {
    let (mut log, _) = Log::with_fragments(2);
    log.damage(1, replica(1));
    assert_eq!(log.convert("abort"), Some(Task::Finish));
    log.store(3, attempt(1)).unwrap();
    assert_eq!(log.convert("abort"), Some(Task::Begin));
}

#[test]
fn repeated_aborts_do_not_postpone_the_drops() {
    let (mut log, stored) = Log::with_fragments(3);
    for _ in 0..2 {
        let abort = vec![attempt_bytes(1)];
        log.apply(C::ConvertChunks(ConvertChunks { abort, drop_delay_millis: 1000, ..Default::default() }));
        assert_eq!((log.drop_orders(3), log.convert("begin")), (vec![], Some(Task::Finish)));
        log.now += 600;
    }
    assert_eq!(log.drop_orders(3), [stored[2]]);
}

#[test]
fn fragment_of_an_aborted_conversion_is_not_copied() {
    let (mut log, stored) = Log::with_fragments(1);
    log.convert("abort");
    log.convert("begin");
    log.store(2, stored[0].attempt()).unwrap();
    let topology = ClusterTopology::read(&log.connection).unwrap();
    let (first, copies) = read_with_copies(&log.connection, &topology, stored[0].attempt()).unwrap().unwrap();
    assert_eq!(
        Vec::from_iter(copies.iter().map(|it| (it.node.get(), first.may_copy_from(it)))),
        [(1, false), (2, true)]
    );
}

#[test]
fn new_fragment_on_a_failing_disk_goes_to_another_node_or_aborts_the_conversion() {
    let (log, stored) = Log::with_fragments(4);
    let topology = ClusterTopology::read(&log.connection).unwrap();
    let failing = || topology.with_doubtful(topology.disks_of(NodeId::new(4)).map(|row| row.disk).collect());
    assert_eq!(log.plan(failing(), &[4]).abort[0].item, attempt(1));
    assert_eq!(log.plan(failing(), &[4, 5]).waiting[&stored[3].attempt()].node, NodeId::new(5));
}

#[test]
fn fragments_stay_while_the_tier_of_their_chunk_fails_and_the_plan_says_so() {
    let mut log = log_with_pending_move();
    log.assign("2+1", Some(TIER), false);
    log.convert("begin");
    log.end_object(1, false);
    let plan = log.plan(ClusterTopology::read(&log.connection).unwrap(), &[]);
    assert!(plan.release.is_empty() && plan.held_because.is_some_and(|reason| reason.contains("tier")));
}

#[test]
fn restored_cluster_relies_on_adopted_fragments_once_the_replicas_are_gone() {
    let mut log = Log::with_file();
    log.adopt(3, fragment("2+2", 0), 50);
    log.adopt(4, fragment("2+2", 3), 51);
    log.damage(1, replica(1));
    assert_eq!(log.replication_factor(), 2);
    log.damage(2, replica(1));
    assert_eq!((log.replication_factor(), log.readability()), (0, Readability::Readable));
    assert_eq!(log.counter(counter::SHORT_CHUNKS), 2, "repair rebuilds the other fragments");
}

#[test]
fn restored_cluster_follows_a_later_code_or_a_return_to_replicas() {
    let (mut log, _) = Log::coded();
    let code = |log: &Log| stripe::find(&log.connection, attempt(1)).unwrap().unwrap().code.0.unwrap().to_string();
    log.adopt(5, fragment("3+1", 0), 1);
    assert_eq!(code(&log), "2+2", "an older fragment is a leftover");
    log.adopt(1, fragment("2+1", 0), 50);
    log.adopt(2, fragment("2+1", 2), 51);
    assert_eq!((code(&log).as_str(), log.replication_factor(), log.readability()), ("2+1", 0, Readability::Readable));
    log.adopt(3, attempt(1), 60);
    assert_eq!(log.replication_factor(), 2);
}

proptest! {
    #[test]
    fn any_order_of_steps_keeps_the_file_and_leaks_nothing(steps in proptest::collection::vec((0..13_usize, 1..=NODES), 1..80)) {
        let mut log = Log::with_file();
        for (step, node) in steps {
            match step {
                0..5 => drop(log.convert(["begin", "finish", "revert", "release", "abort"][step])),
                5 => log.set_policy(["2+1", "2+2", "off"][node as usize % 3]),
                6 => log.drop_all_due(),
                7 => drop(log.store(node, attempt(1))),
                _ => {
                    let row = stripe::find(&log.connection, attempt(1)).unwrap();
                    let is_missing = |id: &AttemptId| chunk::find(&log.connection, *id).unwrap().unwrap().stored == 0;
                    if let Some(id) = row.and_then(|row| row.fragment_ids().find(is_missing)) {
                        log.store(node, id);
                    }
                }
            }
            prop_assert_eq!(log.readability(), Readability::Readable);
            let rows: Vec<ChunkRow> = row::all(&log.connection, "SELECT * FROM chunks", []).unwrap();
            let short = rows.iter().filter(|row| row.state.may_be_named() && row.is_under_replicated()).count();
            prop_assert_eq!(log.counter(counter::SHORT_CHUNKS), short as u64);
        }
        log.release(&[(1, 1)]);
        log.mark(1, 10);
        log.now += 1000;
        log.doom(&[1]);
        log.now += 1000;
        log.drop_all_due();
        for table in ["chunks", "replicas", "drops", "stripes", "stripe_totals", "accepted_conversions", "manifest"] {
            let rows: u64 = row::one(&log.connection, &format!("SELECT count(*) FROM {table}"), []).unwrap();
            prop_assert_eq!(rows, 0, "{}", table);
        }
        prop_assert!(disk::all(&log.connection).unwrap().iter().all(|disk| (disk.replicas, disk.bytes) == (0, 0)));
        prop_assert_eq!([counter::CHUNKS, counter::SHORT_CHUNKS].map(|it| log.counter(it)), [0, 0]);
    }
}
