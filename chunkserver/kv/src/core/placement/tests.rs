//! Placement, moves, loss and recovery of shards, on simulated reports.

use proto::nodes::v1::{KvMember, KvReplicaReport, KvReport, KvStoredReplica};

use super::*;
use crate::core::nodes::NodeView;

/// A cluster with one store. Node `n` runs on `hosts[n]`.
struct World {
    nodes: Nodes,
    placement: Placement,
    ids: std::ops::RangeFrom<u64>,
}

impl World {
    fn new(hosts: &str, shards: u32, replicas: u32) -> Option<Self> {
        let view = |host: char| NodeView {
            name: String::new(),
            host: host.to_string(),
            zone: String::new(),
            availability: Availability::Live,
            report: None,
        };
        let nodes = Nodes((0..).zip(hosts.chars().map(view)).collect());
        let mut ids = 1..;
        let definition = StoreDefinition { shards, replicas, ..StoreDefinition::default() };
        let placement = Planner::new(&nodes, &[], 0, &mut || ids.next().unwrap()).place(&definition)?;
        Some(Self { nodes, placement, ids: 1001.. })
    }

    fn revise(&mut self) {
        let mut new_id = || self.ids.next().unwrap();
        let all = [self.placement.clone()];
        self.placement = Planner::new(&self.nodes, &all, 77, &mut new_id).revise(all[0].clone());
    }

    /// Simulates a report from the first shard's preferred leader. The reported members are the replicas on `nodes`.
    fn report_members(&mut self, nodes: &[u64]) {
        let shard = &self.placement.shards[0];
        let members = shard.replicas.iter().filter(|replica| nodes.contains(&replica.node_id));
        let members = members.map(|replica| KvMember { replica_id: replica.id, voter: true, up_to_date: true });
        let leader = shard.replicas.iter().find(|replica| replica.id == shard.preferred_leader).unwrap();
        let report =
            KvReplicaReport { replica_id: leader.id, epoch: 1, members: members.collect(), ..Default::default() };
        self.nodes.0.get_mut(&leader.node_id).unwrap().report =
            Some(KvReport { replicas: vec![report], ..Default::default() });
        self.revise();
    }

    /// Adds a live node on each of `hosts`.
    fn join(&mut self, hosts: &str) {
        for host in hosts.chars() {
            let node = NodeView { host: host.into(), report: None, ..self.nodes.0[&0].clone() };
            self.nodes.0.insert(self.nodes.0.len() as u64, node);
        }
    }

    /// Simulates reports in which all shards have completed their moves.
    fn complete_moves(&mut self) {
        self.nodes.0.values_mut().for_each(|node| node.report = Some(KvReport::default()));
        for shard in &self.placement.shards {
            let staying = shard.replicas.iter().filter(|replica| !replica.leaving);
            let leader = staying.clone().find(|replica| replica.id == shard.preferred_leader).unwrap();
            let members = staying.map(|it| KvMember { replica_id: it.id, voter: true, up_to_date: true }).collect();
            let report = KvReplicaReport { replica_id: leader.id, epoch: 1, members, ..Default::default() };
            self.nodes.0.get_mut(&leader.node_id).unwrap().report.as_mut().unwrap().replicas.push(report);
        }
        self.revise();
    }

    /// Begins moves for a better spread, and returns the number of leaving replicas.
    fn spread(&mut self, full: &[u64]) -> usize {
        let mut new_id = || self.ids.next().unwrap();
        let mut all = [self.placement.clone()];
        Planner::new(&self.nodes, &all, 77, &mut new_id).spread(&mut all, &full.iter().copied().collect());
        [self.placement] = all;
        self.placement.shards.iter().flat_map(|shard| &shard.replicas).filter(|replica| replica.leaving).count()
    }

    fn set(&mut self, node: u64, availability: Availability) {
        let view = self.nodes.0.get_mut(&node).unwrap();
        (view.availability, view.report) = (availability, None);
        self.revise();
    }

    /// Simulates a report without a leader from each replica of the first shard: `e` is empty, `r` runs, and `-` is on
    /// a silent node. Returns whether the shard is lost.
    fn is_lost_with(&mut self, states: &str, voters: u32) -> bool {
        for (replica, state) in self.placement.shards[0].replicas.iter().zip(states.chars()) {
            let (running, lacks_data) = (state == 'r', state == 'e');
            let report = KvReplicaReport { replica_id: replica.id, running, lacks_data, voters, ..Default::default() };
            self.nodes.0.get_mut(&replica.node_id).unwrap().report =
                (state != '-').then(|| KvReport { replicas: vec![report], ..Default::default() });
        }
        loss::is_lost(&self.nodes, &self.placement, 0)
    }

    fn report_of(&mut self, node: u64) -> &mut KvReplicaReport {
        &mut self.nodes.0.get_mut(&node).unwrap().report.as_mut().unwrap().replicas[0]
    }

    fn set_last_entry(&mut self, node: u64, term: u64, index: u64) {
        self.report_of(node).last_term = term;
        self.report_of(node).last_index = index;
    }

    /// Orders a rebuild of the first shard, and returns the node that must do it.
    fn rebuild(&mut self) -> Option<u64> {
        self.placement = Planner::new(&self.nodes, &[], 77, &mut || 1).rebuild(self.placement.clone(), &[0, 9]);
        let shard = &self.placement.shards[0];
        shard.replicas.iter().find(|replica| replica.id == shard.rebuild_from).map(|replica| replica.node_id)
    }

    /// The nodes of the first shard. The flag says whether the node's replica is leaving.
    fn holders(&self) -> Vec<(u64, bool)> {
        self.placement.shards[0].replicas.iter().map(|replica| (replica.node_id, replica.leaving)).collect()
    }
}

#[test]
fn replicas_spread_over_hosts_and_leaders_over_nodes() {
    assert!(World::new("ab", 1, 3).is_none());
    let mut world = World::new("aabbcc", 12, 3).unwrap();
    (0..12).for_each(|_| world.revise());
    let (mut replicas, mut leaders) = ([0; 6], [0; 6]);
    for shard in &world.placement.shards {
        let mut hosts: Vec<u64> = shard.replicas.iter().map(|replica| replica.node_id / 2).collect();
        hosts.sort_unstable();
        assert_eq!(hosts, [0, 1, 2]);
        for replica in &shard.replicas {
            replicas[replica.node_id as usize] += 1;
            leaders[replica.node_id as usize] += usize::from(replica.id == shard.preferred_leader);
        }
    }
    assert_eq!((replicas, leaders), ([6; 6], [2; 6]));
}

#[test]
fn a_leaving_replica_is_removed_only_after_its_group_has_retired_it() {
    let mut world = World::new("abcd", 1, 3).unwrap();
    world.report_members(&[0, 1, 2]);
    world.set(1, Availability::Uncertain);
    assert_eq!(world.holders(), [(0, false), (1, false), (2, false)]);
    world.set(1, Availability::Leaving);
    world.report_members(&[0, 1, 2, 3]);
    assert_eq!(world.holders(), [(0, false), (1, true), (2, false), (3, false)]);
    assert_eq!(world.placement.removed, []);
    world.report_members(&[0, 2, 3]);
    assert_eq!(world.holders(), [(0, false), (2, false), (3, false)]);
    assert_eq!(world.placement.removed, [RemovedReplica { id: 2, node_id: 1, delete_after_millis: 77, keep_in: None }]);
    world.nodes.0.get_mut(&1).unwrap().report = Some(KvReport { deleted: vec![2], ..KvReport::default() });
    world.revise();
    assert_eq!(world.placement.removed, []);
}

#[test]
fn nothing_moves_without_a_spare_node_or_without_a_leader() {
    for (hosts, dead) in [("abc", 1), ("abcd", 0)] {
        let mut world = World::new(hosts, 1, 3).unwrap();
        world.report_members(&[0, 1, 2]);
        world.set(dead, Availability::Leaving);
        assert_eq!(world.holders(), [(0, false), (1, false), (2, false)]);
    }
}

#[test]
fn the_founder_changes_only_before_the_group_is_founded() {
    let mut world = World::new("abcd", 1, 3).unwrap();
    let first = world.placement.shards[0].founder;
    world.set(0, Availability::Leaving);
    let second = world.placement.shards[0].founder;
    assert!(second != first && !world.placement.shards[0].founded);
    world.report_members(&[1]);
    world.set(1, Availability::Gone);
    let shard = &world.placement.shards[0];
    assert!(shard.founded && shard.founder == second && shard.replicas[0].lost);
}

#[test]
fn shard_is_lost_only_if_no_majority_can_have_data() {
    let mut world = World::new("abc", 1, 3).unwrap();
    assert!(!world.is_lost_with("eee", 0), "the shard is not founded yet");
    world.report_members(&[0, 1, 2]);
    for (states, lost) in [("eee", true), ("ree", true), ("rre", false), ("re-", false), ("-ee", false), ("---", false)]
    {
        assert_eq!(world.is_lost_with(states, 3), lost, "{states}");
    }
    assert!(!world.is_lost_with("ree", 1), "the founder is still the only voter");
    world.set(2, Availability::Gone);
    assert!(world.is_lost_with("re-", 3));
}

#[test]
fn reset_replaces_only_lost_shards() {
    let mut world = World::new("abc", 2, 3).unwrap();
    world.report_members(&[0, 1, 2]);
    world.placement.shards[1].founded = true;
    assert!(world.is_lost_with("ree", 3));
    let (before, mut ids) = (world.placement.clone(), 2000..);
    let after =
        Planner::new(&world.nodes, &[], 77, &mut || ids.next().unwrap()).reset(before.clone(), &[0, 1, 9], None);
    assert!(!after.shards[0].founded && after.shards[0].founder >= 2000);
    assert_eq!((&after.shards[1].replicas, after.removed.len()), (&before.shards[1].replicas, 3));
}

#[test]
fn forgotten_store_gets_its_replicas_back_and_is_never_founded_again() {
    let mut world = World::new("abc", 2, 3).unwrap();
    let definition = world.placement.definition.clone();
    world.placement = Planner::new(&world.nodes, &[], 0, &mut || 1).place_again(definition.as_ref().unwrap(), None);
    for node in 0..3 {
        assert!(!loss::is_lost(&world.nodes, &world.placement, 1), "node {node} has not reported");
        let stored = KvStoredReplica { definition: definition.clone(), shard: 0, replica_id: 10 + node, founder: 11 };
        world.nodes.0.get_mut(&node).unwrap().report = Some(KvReport { unplaced: vec![stored], ..Default::default() });
        world.revise();
    }
    assert_eq!((world.holders(), world.placement.shards[0].founder), (vec![(0, false), (1, false), (2, false)], 11));
    assert_eq!([0, 1].map(|index| loss::is_lost(&world.nodes, &world.placement, index)), [false, true]);
}

#[test]
fn lost_shard_is_replaced_by_the_group_that_a_forgotten_reset_founded() {
    let mut world = World::new("abc", 1, 3).unwrap();
    world.report_members(&[0, 1, 2]);
    assert!(world.is_lost_with("eee", 0));
    for (node, view) in &mut world.nodes.0 {
        let definition = world.placement.definition.clone();
        let stored = KvStoredReplica { definition, shard: 0, replica_id: 10 + node, founder: 11 };
        view.report.as_mut().unwrap().unplaced.push(stored);
    }
    world.revise();
    assert_eq!((world.holders().len(), world.placement.shards[0].founder), (3, 11));
    assert!(!loss::is_lost(&world.nodes, &world.placement, 0));
}

#[test]
fn rebuild_waits_for_all_survivors_and_uses_the_latest_log() {
    let mut world = World::new("abcde", 1, 5).unwrap();
    world.report_members(&[0, 1, 2, 3, 4]);
    for states in ["rrree", "r-eee"] {
        world.is_lost_with(states, 5);
        world.set_last_entry(0, 3, 10);
        assert_eq!(world.rebuild(), None, "{states}");
    }
    assert!(world.is_lost_with("rreee", 5));
    world.set_last_entry(0, 3, 10);
    world.set_last_entry(1, 2, 20);
    assert_eq!(world.rebuild(), Some(0));

    world.report_of(0).lacks_data = true;
    assert_eq!(world.rebuild(), Some(1), "the first survivor was lost during the rebuild");
    assert!(world.is_lost_with("-r---", 5), "the other replicas have stopped");
    world.report_of(1).timeline = 500;
    world.revise();
    let shard = &world.placement.shards[0];
    assert_eq!((shard.rebuild_from, shard.timeline, world.placement.removed.len()), (0, 500, 0));
}

#[test]
fn returned_directory_of_another_group_does_not_displace_a_survivor() {
    let mut world = World::new("abc", 1, 3).unwrap();
    world.report_members(&[0, 1, 2]);
    assert!(world.is_lost_with("ree", 3));
    world.set_last_entry(0, 1, 10);
    let stored =
        KvStoredReplica { definition: world.placement.definition.clone(), shard: 0, replica_id: 10, founder: 11 };
    world.nodes.0.get_mut(&1).unwrap().report.as_mut().unwrap().unplaced.push(stored);
    world.revise();
    assert_eq!(world.placement.removed, []);
    assert_eq!(world.rebuild(), Some(0));
}

#[test]
fn store_that_is_placed_again_keeps_the_replicas_of_its_purge() {
    let mut world = World::new("abc", 1, 3).unwrap();
    let moved = RemovedReplica { id: 9, node_id: 1, delete_after_millis: 50, keep_in: None };
    world.placement.removed.push(moved.clone());
    let mut new_id = || 1;
    let mut planner = Planner::new(&world.nodes, &[], 77, &mut new_id);
    let purged = planner.purge(world.placement.clone());
    assert_eq!(planner.place_again(&world.placement.definition.unwrap(), Some(purged)).removed, [moved]);
}

#[test]
fn replicas_move_to_later_hosts_a_few_at_a_time() {
    let mut world = World::new("aaa", 6, 3).unwrap();
    world.join("bc");
    for moves in [4, 4, 2, 2, 0] {
        world.complete_moves();
        assert_eq!([world.spread(&[]), world.spread(&[])], [moves; 2]);
    }
    let replicas = || world.placement.shards.iter().flat_map(|shard| &shard.replicas);
    assert_eq!([3, 4].map(|node| replicas().filter(|replica| replica.node_id == node).count()), [6, 6]);
}

#[test]
fn only_a_healthy_shard_spreads_and_only_to_a_node_with_space() {
    let mut world = World::new("aaa", 1, 3).unwrap();
    world.join("b");
    world.report_members(&[0, 1]);
    assert_eq!(world.spread(&[]), 0);
    world.report_members(&[0, 1, 2]);
    for node in [1, 3] {
        world.set(node, Availability::Uncertain);
        assert_eq!(world.spread(&[]), 0);
        world.set(node, Availability::Live);
    }
    assert_eq!([world.spread(&[3]), world.spread(&[])], [0, 1]);
}
