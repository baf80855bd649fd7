//! The nodes, as their leader knows them from their heartbeats: load, disks, and whether the disks were compared with
//! the log. The committed state of the nodes is in [`ClusterTopology`].
//!
//! Invariant (P7): only one process at a time reports under the identity of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use common::ids::{DiskId, NodeId};
use common::lifecycle::Node;
use common::time::Instant;
use common::units::CHUNK_BYTES_MAX;
use parking_lot::Mutex;
use proto::names::v1::{DiskStatus, Load};

use super::core::balance::{DiskUse, allow_for_holes};
use super::core::data_paths::{DataPaths, PathReport};
use super::core::placement::{Candidate, estimate_unmeasured_load};
use super::core::presence::LastHeartbeat;
use super::core::redundancy::ReplicaAvailability;
use super::store::disk::DiskRow;
use super::store::node::NodeRow;
use super::store::topology::{ClusterTopology, domain};

/// The shortest gap in a node's heartbeats after which reports on its links and disks no longer count.
const GAP_MIN: Duration = Duration::from_secs(3);
/// Each heartbeat of a busy node reduces its backlog by this fraction.
const BACKLOG_DECAY: u64 = 128;

/// Owns a leader's soft state of nodes.
#[derive(Default)]
pub(crate) struct Nodes(Mutex<State>);

#[derive(Default)]
struct State {
    /// The last report of each node.
    reports: BTreeMap<NodeId, NodeReport>,
    /// The nodes for which a second process has sent a heartbeat under the same identity. The leader refused that
    /// process. A node stays listed until the leader has told it about the duplicate.
    rivals: BTreeSet<NodeId>,
    /// The evaluation of `reports`, as of the last heartbeat.
    paths: Arc<DataPaths>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct NodeReport {
    pub(crate) at: Instant,
    pub(crate) incarnation: Vec<u8>,
    pub(crate) load: Load,
    pub(crate) disks: Vec<DiskStatus>,
    /// Bytes planned for the node that may not have arrived yet. Each heartbeat halves this value.
    planned_bytes: u64,
    /// The bytes of chunks that the node's process has received.
    pub(crate) received_bytes: u64,
    /// The bytes of dropped replicas that the node has yet to free.
    pub(crate) reclaiming_bytes: u64,
    /// The planned bytes that the node has yet to receive.
    backlog_bytes: u64,
    /// The part of the backlog that was planned since this report.
    recent_backlog_bytes: u64,
    /// Whether this leadership has compared the node's disks with the log since the node's process started.
    pub(crate) is_compared: bool,
    /// Disks that the running process has newly reported and that have not been compared yet. Each may hold outdated
    /// data.
    returned: BTreeSet<DiskId>,
    /// Disks with recent writes. Other disks count as fast, so that a disk that was avoided for being slow is tried
    /// again.
    pub(crate) fresh_latencies: BTreeSet<DiskId>,
    pub(crate) kv: Option<proto::nodes::v1::KvReport>,
    pub(crate) is_encrypted: bool,
    pub(crate) paths: PathReport,
}

impl NodeReport {
    pub(crate) fn new(at: Instant, incarnation: Vec<u8>, load: Load, disks: Vec<DiskStatus>) -> Self {
        Self { at, incarnation, load, disks, ..Self::default() }
    }

    /// The backlog that remains when this report follows `before`. Some plans are never used, so the backlog also
    /// decays: quickly while the node is idle, and slowly while it receives. The senders of recent plans may still be
    /// connecting, so those do not decay.
    fn remaining_backlog(&self, before: &Self) -> u64 {
        let received = self.received_bytes.saturating_sub(before.received_bytes);
        let left = before.backlog_bytes.saturating_sub(received);
        let is_receiving = received > 0 || self.load.in_flight_bytes > 0;
        let older = left.saturating_sub(before.recent_backlog_bytes);
        left - if is_receiving { older / BACKLOG_DECAY } else { older.div_ceil(2) }
    }

    /// Returns the node's report on one of its disks.
    pub(crate) fn disk(&self, id: DiskId) -> Option<&DiskStatus> {
        self.disks.iter().find(|disk| disk.disk_id == id.bytes()[..])
    }

    /// The reported disks that have a valid id.
    fn disk_ids(&self) -> BTreeSet<DiskId> {
        self.disks.iter().filter_map(|disk| DiskId::try_from(disk.disk_id.as_ref()).ok()).collect()
    }

    /// Latency of a write plus its fsync on `disk`; zero if there is no recent measurement.
    fn write_latency(&self, disk: &DiskStatus) -> Duration {
        let is_fresh = DiskId::try_from(disk.disk_id.as_ref()).is_ok_and(|id| self.fresh_latencies.contains(&id));
        Duration::from_micros(if is_fresh { disk.write_micros.saturating_add(disk.sync_micros) } else { 0 })
    }
}

/// Whether a heartbeat comes from the same process as the node's previous one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum HeartbeatOrigin {
    /// The same process as before, or the first one.
    Usual,
    /// Another process, after the previous one stopped sending heartbeats.
    Restarted,
    /// Another process. The previous one is still alive, so one of the two runs on a copied data directory. The new
    /// process's report was ignored.
    Rival,
}

impl Nodes {
    /// Records a node's report, unless another process with the same identity sent one within `fence`: only one
    /// process may use an identity at a time.
    pub(crate) fn record_heartbeat(&self, node: NodeId, mut said: NodeReport, fence: Duration) -> HeartbeatOrigin {
        let State { reports, rivals, paths } = &mut *self.0.lock();
        let before = reports.get(&node);
        let restarted = before.is_some_and(|before| before.incarnation != said.incarnation);
        if restarted && before.is_some_and(|before| said.at.since(before.at) < fence) {
            rivals.insert(node);
            return HeartbeatOrigin::Rival;
        }
        if restarted {
            // A restarted process is refused as a duplicate until its predecessor has timed out. The predecessor has
            // now timed out, so there was no duplicate. Forget the refusal.
            rivals.remove(&node);
        }
        let before = reports.remove(&node);
        let planned_bytes = before.as_ref().map_or(0, |before| before.planned_bytes / 2);
        let backlog_bytes = before.as_ref().map_or(0, |before| said.remaining_backlog(before));
        let mut is_compared = false;
        let mut returned = BTreeSet::new();
        let now = said.at;
        let is_current = |report: &NodeReport| now.since(report.at) < GAP_MIN.max(fence * 2);
        if let Some(before) = before.filter(|_| !restarted) {
            if is_current(&before) {
                said.paths.heard_since = before.paths.heard_since;
            }
            let known = before.disk_ids();
            let ids = said.disk_ids();
            is_compared = before.is_compared && known == ids;
            returned = ids.difference(&known).copied().chain(before.returned).collect();
        }
        reports.insert(node, NodeReport { planned_bytes, backlog_bytes, is_compared, returned, ..said });
        let current = reports.iter().filter(|(_, report)| is_current(report));
        let evaluated = DataPaths::evaluate(&current.map(|(node, report)| (*node, &report.paths)).collect());
        log_changes(paths, &evaluated);
        *paths = Arc::new(evaluated);
        if restarted { HeartbeatOrigin::Restarted } else { HeartbeatOrigin::Usual }
    }

    /// Whether another process was refused as `node` since the last call.
    pub(crate) fn take_duplicate_notice(&self, node: NodeId) -> bool {
        self.0.lock().rivals.remove(&node)
    }

    /// Returns the last report of each node.
    pub(crate) fn reports(&self) -> BTreeMap<NodeId, NodeReport> {
        self.0.lock().reports.clone()
    }

    /// Returns the last report of `node`.
    pub(crate) fn report(&self, node: NodeId) -> Option<NodeReport> {
        self.0.lock().reports.get(&node).cloned()
    }

    pub(crate) fn paths(&self) -> Arc<DataPaths> {
        Arc::clone(&self.0.lock().paths)
    }

    /// Returns `topology` with failing, newly returned and unreachable disks marked as doubtful, according to the
    /// nodes' last reports.
    pub(crate) fn with_doubtful_disks(&self, topology: Arc<ClusterTopology>) -> Arc<ClusterTopology> {
        let State { reports, paths, .. } = &*self.0.lock();
        let is_doubtful = |disk: &&DiskRow| {
            let Some(said) = reports.get(&disk.node) else {
                return false;
            };
            paths.unreachable.contains(&disk.node)
                || said.returned.contains(&disk.id)
                || said.disk(disk.id).is_some_and(|reported| reported.failing)
        };
        let doubtful: BTreeSet<i64> = topology.disks.values().filter(is_doubtful).map(|disk| disk.disk).collect();
        if doubtful.is_empty() { topology } else { Arc::new(topology.with_doubtful(doubtful)) }
    }

    /// Returns the state and the last heartbeat of each node of `topology`.
    pub(crate) fn presence(
        &self,
        topology: &ClusterTopology,
        answers_raft: impl Fn(NodeId) -> bool,
    ) -> Vec<LastHeartbeat> {
        let reports = &self.0.lock().reports;
        let rows = topology.nodes.values();
        rows.map(|row| LastHeartbeat {
            node: row.node,
            state: row.state,
            at: reports.get(&row.node).map(|said| said.at),
            answers_raft: answers_raft(row.node),
        })
        .collect()
    }

    /// Returns the nodes that may be chosen for new data.
    pub(crate) fn candidates(&self, topology: &ClusterTopology) -> Vec<Candidate> {
        let reports = &self.0.lock().reports;
        let chosen = topology.nodes.values().filter(|row| row.state.may_be_chosen());
        let mut candidates: Vec<Candidate> = chosen
            .filter_map(|row| {
                let said = reports.get(&row.node)?;
                let writable = said.disks.iter().filter(|disk| disk.refuses_because.is_empty());
                // A chunk goes to one disk, so the disk with the most free space counts, not the sum.
                let disk = writable.max_by_key(|disk| disk.free_bytes)?;
                // Cap planned bytes, so that a client that plans chunks but sends nothing cannot make a node look full.
                let planned = said.planned_bytes.min(disk.free_bytes / 2);
                Some(Candidate {
                    domain: domain(row),
                    cpu_permille: said.load.cpu_permille,
                    memory_permille: said.load.memory_permille,
                    free_bytes: disk.free_bytes - planned,
                    disk_latency: said.write_latency(disk),
                    in_flight_bytes: said.backlog_bytes,
                })
            })
            .collect();
        estimate_unmeasured_load(&mut candidates);
        candidates
    }

    /// The number of nodes that would be [`Nodes::candidates`] if their disks were not full.
    pub(crate) fn count_full(&self, topology: &ClusterTopology) -> usize {
        let reports = &self.0.lock().reports;
        let chosen = topology.nodes.values().filter(|row| row.state.may_be_chosen());
        let disks = chosen.filter_map(|row| reports.get(&row.node)).map(|said| &said.disks);
        disks
            .filter(|disks| disks.iter().all(|disk| !disk.refuses_because.is_empty()) && disks.iter().any(is_full))
            .count()
    }

    /// Whether a storage node that is no candidate may be back in a moment: it has missed a few heartbeats, or has yet
    /// to report to this leader.
    pub(crate) fn awaits_a_node(&self, topology: &ClusterTopology) -> bool {
        let reports = &self.0.lock().reports;
        let has_yet_to_report = |row: &NodeRow| row.state.may_be_chosen() && !reports.contains_key(&row.node);
        topology.storage_nodes().any(|row| row.state == Node::Suspect || has_yet_to_report(row))
    }

    /// The number of storage nodes without a known fault. Includes full nodes, and those that have yet to report.
    pub(crate) fn count_working(&self, topology: &ClusterTopology) -> usize {
        let State { reports, paths, .. } = &*self.0.lock();
        let works = |said: &NodeReport| said.disks.iter().any(|disk| disk.refuses_because.is_empty() || is_full(disk));
        let live = topology.storage_nodes().filter(|row| row.state.may_be_chosen() && !paths.is_impaired(row.node));
        live.filter(|row| reports.get(&row.node).is_none_or(works)).count()
    }

    /// The nodes that report no writable disk with room for the longest fragment.
    pub(crate) fn too_full_for_fragments(&self) -> BTreeSet<NodeId> {
        let has_room = |disk: &DiskStatus| disk.refuses_because.is_empty() && disk.free_bytes >= CHUNK_BYTES_MAX / 2;
        self.0
            .lock()
            .reports
            .iter()
            .filter(|(_, said)| !said.disks.iter().any(has_room))
            .map(|(node, _)| *node)
            .collect()
    }

    /// The bytes of dropped replicas that have yet to become free on the nodes that accept new data.
    pub(crate) fn reclaiming_bytes(&self, topology: &ClusterTopology) -> u64 {
        let reports = &self.0.lock().reports;
        let chosen = topology.nodes.values().filter(|row| row.state.may_be_chosen());
        chosen.filter_map(|row| reports.get(&row.node)).map(|said| said.reclaiming_bytes).fold(0, u64::saturating_add)
    }

    /// Returns the usage of the disks that can take part in rebalancing.
    pub(crate) fn disk_uses(&self, topology: &ClusterTopology) -> BTreeMap<i64, DiskUse> {
        let reports = &self.0.lock().reports;
        let sound = topology.disks.values().filter(|disk| topology.availability(disk) == ReplicaAvailability::Sound);
        let mut used_bytes = 0;
        let uses = sound.filter_map(|row| {
            let said = reports.get(&row.node)?.disk(row.id)?;
            used_bytes += u128::from(said.used_bytes);
            Some(DiskUse {
                disk: row.disk,
                node: row.node,
                // Use the byte count from the log, because copies with a drop order may still occupy the disk for a
                // while.
                bytes: row.bytes,
                room: said.used_bytes.saturating_add(said.free_bytes),
                takes_writes: said.refuses_because.is_empty(),
            })
        });
        let mut disks = uses.map(|one| (one.disk, one)).collect();
        allow_for_holes(&mut disks, used_bytes);
        disks
    }

    /// Whether this leadership has compared the disks of all live nodes with the log. Until then, the log may list
    /// copies that no longer exist.
    pub(crate) fn is_all_compared(&self, topology: &ClusterTopology) -> bool {
        let reports = &self.0.lock().reports;
        let mut live = topology.nodes.values().filter(|node| node.state.may_be_chosen());
        live.all(|node| reports.get(&node.node).is_some_and(|said| said.is_compared))
    }

    /// Whether the leader knows which copies exist and can be reached, as it must before it drops a surplus one (P6).
    pub(crate) fn knows_usable_copies(&self, topology: &ClusterTopology) -> bool {
        self.is_all_compared(topology) && !self.paths().awaits_probes
    }

    /// Whether one node has reported evidence that the cluster lost state, and a second node may still confirm the
    /// loss. Confirmation is possible until the leader has compared the other nodes' disks with the log.
    pub(crate) fn awaits_state_loss_confirmation(&self, topology: &ClusterTopology) -> bool {
        let mut others = topology.nodes.values().filter(|row| row.state.may_be_chosen() && !row.holds_reclaim());
        let reports = &self.0.lock().reports;
        topology.nodes.values().any(NodeRow::holds_reclaim)
            && !others.all(|row| reports.get(&row.node).is_some_and(|said| said.is_compared))
    }

    /// Records that these disks of `node` were compared with the log. Returns false unless `disks` matches the node's
    /// last report.
    pub(crate) fn mark_compared(&self, node: NodeId, disks: &BTreeSet<DiskId>) -> bool {
        let reports = &mut self.0.lock().reports;
        let Some(said) = reports.get_mut(&node).filter(|said| said.disk_ids() == *disks) else {
            return false;
        };
        said.is_compared = true;
        said.returned.clear();
        true
    }

    /// Makes all nodes report their unsettled replicas again.
    pub(crate) fn forget_comparisons(&self) {
        self.0.lock().reports.values_mut().for_each(|said| said.is_compared = false);
    }

    /// Counts up to `bytes` as planned for `node`, of which `expected_bytes` will probably arrive.
    pub(crate) fn add_planned_bytes(&self, node: NodeId, bytes: u64, expected_bytes: u64) {
        if let Some(said) = self.0.lock().reports.get_mut(&node) {
            said.planned_bytes = said.planned_bytes.saturating_add(bytes);
            said.backlog_bytes = said.backlog_bytes.saturating_add(expected_bytes);
            said.recent_backlog_bytes = said.recent_backlog_bytes.saturating_add(expected_bytes);
        }
    }
}

fn is_full(disk: &DiskStatus) -> bool {
    disk.capacity_bytes > 0 && disk.free_bytes == 0 && !disk.failing
}

fn log_changes(before: &DataPaths, after: &DataPaths) {
    for node in after.unreachable.difference(&before.unreachable) {
        tracing::warn!(%node, "most nodes cannot connect to the data port of a node; avoiding it");
    }
    for disk in after.stalled_disks.difference(&before.stalled_disks) {
        tracing::warn!(%disk, "a disk is not responding; avoiding it");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(free_bytes: u64, refuses: bool) -> NodeReport {
        NodeReport {
            disks: vec![DiskStatus {
                free_bytes,
                refuses_because: if refuses { "it is full" } else { "" }.to_owned(),
                ..DiskStatus::default()
            }],
            ..NodeReport::default()
        }
    }

    fn topology(states: &[Node]) -> ClusterTopology {
        let rows = (1..).zip(states).map(|(node, state)| NodeRow::sample(node, *state));
        let disk = |number: u8| DiskRow::absent(number.into(), NodeId::new(number.into()), DiskId::new([number; 16]));
        ClusterTopology::new(rows.collect(), (1..).take(states.len()).map(disk).collect())
    }

    #[test]
    fn dropped_bytes_count_as_being_reclaimed_only_on_nodes_that_accept_data() {
        let nodes = Nodes::default();
        for node in 1..=3 {
            let said = NodeReport { reclaiming_bytes: 10 * node, ..report(100, false) };
            nodes.record_heartbeat(NodeId::new(node), said, Duration::ZERO);
        }
        assert_eq!(nodes.reclaiming_bytes(&topology(&[Node::Live, Node::Live, Node::Draining])), 30);
    }

    #[test]
    fn only_live_writable_nodes_with_a_heartbeat_are_candidates() {
        let nodes = Nodes::default();
        let topology = topology(&[Node::Live, Node::Suspect, Node::Live, Node::Live, Node::Draining]);
        for (node, refuses) in [(1, false), (2, false), (3, true), (5, false)] {
            nodes.record_heartbeat(NodeId::new(node), report(100, refuses), Duration::ZERO);
        }
        let candidates = nodes.candidates(&topology);
        let chosen: Vec<u64> = candidates.iter().map(|one| one.domain.node.get()).collect();
        assert_eq!(chosen, [1]);
        assert_eq!(topology.copy_sets().pairs(), 6, "suspect and unheard nodes keep their partners");
    }

    #[test]
    fn only_suspect_and_unheard_nodes_are_awaited() {
        let nodes = Nodes::default();
        nodes.record_heartbeat(NodeId::new(1), report(0, true), Duration::ZERO);
        assert!(!nodes.awaits_a_node(&topology(&[Node::Live, Node::Dead, Node::Draining])));
        assert!(nodes.awaits_a_node(&topology(&[Node::Suspect])));
        assert!(nodes.awaits_a_node(&topology(&[Node::Live, Node::Live])));
    }

    #[test]
    fn the_latency_of_a_disk_counts_only_while_it_is_measured() {
        let nodes = Nodes::default();
        let topology = topology(&[Node::Live]);
        let (own, other) = (DiskId::new([1; 16]), DiskId::new([2; 16]));
        for (fresh, counted) in [(own, 800), (other, 0)] {
            let mut said = NodeReport { fresh_latencies: BTreeSet::from([fresh]), ..report(100, false) };
            said.disks[0].disk_id = own.bytes().to_vec().into();
            said.disks[0].write_micros = 800;
            nodes.record_heartbeat(NodeId::new(1), said, Duration::ZERO);
            assert_eq!(nodes.candidates(&topology)[0].disk_latency, Duration::from_micros(counted));
        }
    }

    #[test]
    fn planned_bytes_reduce_free_space_and_decay_with_heartbeats() {
        let nodes = Nodes::default();
        let topology = topology(&[Node::Live]);
        let node = NodeId::new(1);
        let free = |nodes: &Nodes| nodes.candidates(&topology)[0].free_bytes;
        nodes.record_heartbeat(node, report(1_000, false), Duration::ZERO);
        nodes.add_planned_bytes(node, 400, 400);
        assert_eq!(free(&nodes), 600);
        nodes.record_heartbeat(node, report(1_000, false), Duration::ZERO);
        assert_eq!(free(&nodes), 800);
        nodes.add_planned_bytes(node, 1_000_000, 0);
        assert_eq!(free(&nodes), 500, "plans alone must not fill a node");
    }

    #[test]
    fn backlog_lasts_until_its_bytes_arrive_or_the_node_is_idle() {
        let nodes = Nodes::default();
        let topology = topology(&[Node::Live]);
        let node = NodeId::new(1);
        let backlog_after = |received_bytes, in_flight_bytes| {
            let load = Load { in_flight_bytes, ..Load::default() };
            let said = NodeReport { received_bytes, load, ..report(1_000, false) };
            nodes.record_heartbeat(node, said, Duration::ZERO);
            nodes.candidates(&topology)[0].in_flight_bytes
        };
        assert_eq!(backlog_after(500, 0), 0);
        nodes.add_planned_bytes(node, 800, 100);
        assert_eq!(backlog_after(500, 0), 100, "the sender is still connecting");
        assert_eq!([backlog_after(500, 1), backlog_after(540, 0), backlog_after(540, 0)], [100, 60, 30]);
    }

    /// A disk that returns may hold outdated data, or may have lost replicas.
    #[test]
    fn returning_disk_is_doubtful_until_its_inventory_is_compared() {
        let (nodes, node, id) = (Nodes::default(), NodeId::new(1), DiskId::new([1; 16]));
        let disk = DiskRow { present: true, ..DiskRow::absent(1, node, id) };
        let topology = Arc::new(ClusterTopology::new(vec![NodeRow::sample(1, Node::Live)], vec![disk]));
        let availability = || nodes.with_doubtful_disks(Arc::clone(&topology)).availability(&disk);
        let beat = |ids: &[DiskId]| {
            let reported = |id: &DiskId| DiskStatus { disk_id: id.bytes().to_vec().into(), ..DiskStatus::default() };
            let said = NodeReport { disks: ids.iter().map(reported).collect(), ..NodeReport::default() };
            nodes.record_heartbeat(node, said, Duration::ZERO);
        };
        beat(&[id]);
        assert_eq!(availability(), ReplicaAvailability::Sound, "a new leader has no earlier report to compare with");
        assert!(nodes.mark_compared(node, &BTreeSet::from([id])));
        beat(&[]);
        beat(&[id]);
        beat(&[id]);
        assert_eq!(availability(), ReplicaAvailability::Doubtful);
        assert!(!nodes.is_all_compared(&topology));
        assert!(!nodes.mark_compared(node, &BTreeSet::new()), "the disk was not among those that were compared");
        assert!(nodes.mark_compared(node, &BTreeSet::from([id])) && nodes.is_all_compared(&topology));
        assert_eq!(availability(), ReplicaAvailability::Sound);
    }

    #[test]
    fn second_incarnation_is_a_rival_until_the_first_is_silent() {
        let nodes = Nodes::default();
        let node = NodeId::new(1);
        let fence = Duration::from_millis(1500);
        let beat = |millis: u64, incarnation: u8| {
            let said = NodeReport {
                at: Instant::new(Duration::from_millis(millis)),
                incarnation: vec![incarnation],
                ..report(100, false)
            };
            nodes.record_heartbeat(node, said, fence)
        };
        assert_eq!(beat(1_000, 1), HeartbeatOrigin::Usual);
        assert_eq!(beat(1_400, 2), HeartbeatOrigin::Rival, "the first process is still alive");
        assert_eq!(beat(1_500, 1), HeartbeatOrigin::Usual);
        assert!(nodes.take_duplicate_notice(node) && !nodes.take_duplicate_notice(node));
        assert_eq!(beat(2_900, 2), HeartbeatOrigin::Rival, "repeated heartbeats of a rival must not expire the fence");
        assert_eq!(nodes.reports()[&node].incarnation, [1]);
        assert_eq!(beat(3_000, 2), HeartbeatOrigin::Restarted, "the first process stopped sending heartbeats");
        assert!(!nodes.take_duplicate_notice(node), "a restart must not be reported as a duplicate process");
        assert_eq!(beat(3_100, 1), HeartbeatOrigin::Rival);
    }
}
