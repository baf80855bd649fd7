//! Tests the health and the problems of an installation whose machines join, fail and leave.

use common::ids::NodeId;

use super::*;
use crate::health::fixture::installation;
use crate::names::{Durability, Safety, VotePolicy};

/// An installation of `dbfs server`. Each word of `layout`, such as `a1`, is the machine and the disk of one supernode
/// and one node. The first `voters` of each kind vote.
pub(crate) fn report(layout: &str, voters: u32) -> Report {
    let mut report = installation();
    let names = &mut report.names;
    let cluster = &mut report.clusters[0];
    let sample = std::mem::take(&mut cluster.nodes).remove(0);
    names.members.clear();
    for (at, word) in (1..).zip(layout.split(' ')) {
        let (host, disk) = word.split_at(1);
        if report.machines.iter().all(|machine| machine.name != host) {
            let roles = vec![ServerRole::Supernode, ServerRole::Chunkserver, ServerRole::Gateway];
            report.machines.push(Machine { name: host.into(), address: host.into(), roles, ..Machine::default() });
            let name = format!("{host}-gateway");
            report.gateways.push(proto::gateway::v1::GatewayStatus { name, live: true, ..Default::default() }.into());
        }
        let machine = report.machines.iter_mut().find(|machine| machine.name == host).unwrap();
        let mut add = |role, kind: &str| {
            let name = format!("{host}-{kind}-{at}");
            let location = format!("/d{disk}");
            let device = disk.parse().unwrap();
            machine.processes.push(ProcessInfo { name: name.clone(), role, location, device, problem: String::new() });
            let node = NodeId::new(u64::from(at));
            Member { node, name, host: host.into(), zone: host.into(), voter: at <= voters, ..sample.member.clone() }
        };
        names.members.push(add(ServerRole::Supernode, "supernode"));
        cluster.nodes.push(NodeInfo { member: add(ServerRole::Chunkserver, "disk"), ..sample.clone() });
    }
    names.voters_wanted = voters;
    cluster.voters_wanted = voters;
    let hosts = report.machines.len().min(2) as u32;
    cluster.durability =
        Durability { copies: cluster.nodes.len().min(2) as u32, reduced: voters < 3, hosts, zones: hosts };
    cluster.misplaced_chunks = Some(0);
    let safety = Safety { automatic_durability: true, ..Safety::default() };
    report.safety.insert("alpha".into(), safety);
    report
}

/// Stops the supernode and the node of the word at `index` of the layout.
pub(crate) fn stop(report: &mut Report, index: usize) {
    report.names.members[index].replication = Replication::Silent;
    let node = &mut report.clusters[0].nodes[index];
    node.member.replication = Replication::Silent;
    node.state = NodeState::Dead;
}

#[track_caller]
pub(crate) fn assert_one_problem(report: &Report, health: Health, words: &str) {
    let [problem] = &report.problems()[..] else { panic!("{:?}", report.problems()) };
    assert!(problem.health == health && format!("{problem:?}").contains(words), "{problem:?}");
}

#[test]
fn every_stage_is_healthy_unless_durability_is_reduced_by_hand() {
    for (layout, voters) in [("a1", 1), ("a1 b1", 1), ("a1 a2 a3", 3), ("a1 a2 b1 b2", 3), ("a1 b1 c1", 3)] {
        assert_eq!(report(layout, voters).problems(), [], "{layout}");
    }
    let mut reduced = report("a1", 1);
    reduced.safety.clear();
    assert_one_problem(&reduced, Health::Degraded, "reduced durability");
}

#[test]
fn grown_cluster_is_degraded_until_its_placement_is_checked() {
    let mut report = report("a1 b1 c1 a2", 3);
    report.clusters[0].misplaced_chunks = None;
    assert_one_problem(&report, Health::Degraded, "is checking whether its copies are spread");
}

#[test]
fn dead_machine_is_one_problem_until_it_is_removed() {
    let mut report = report("a1 b1 c1 d1 d2", 3);
    stop(&mut report, 3);
    stop(&mut report, 4);
    assert_eq!(report.problems().len(), 4, "its gateway shows that the machine runs");
    report.gateways[3].state = GatewayState::Silent;
    assert_one_problem(&report, Health::Degraded, "`dbfs node decommission --host d --force`");
    report.names.members.truncate(3);
    report.clusters[0].nodes.truncate(3);
    assert_one_problem(&report, Health::Degraded, "its servers have not started");
    report.machines.pop();
    report.gateways[0].state = GatewayState::Silent;
    assert_one_problem(&report.without_removed_gateways(), Health::Degraded, "gateway a-gateway");
}

#[test]
fn unmounted_disk_is_one_problem() {
    let mut report = report("a1 a2 a3", 3);
    stop(&mut report, 1);
    for process in report.machines[0].processes.iter_mut().filter(|process| process.location == "/d2") {
        process.problem = "/d2 is not mounted".into();
    }
    assert_one_problem(&report, Health::Degraded, "machine a: /d2 is not mounted");
    assert_one_problem(&report, Health::Degraded, "`dbfs node disk replace DIR`");
}

#[test]
fn machine_may_be_switched_off_only_if_all_its_servers_are_drained() {
    let mut report = report("a1 b1 c1 d1", 3);
    report.clusters[0].nodes[3].state = NodeState::Drained;
    assert_one_problem(&report, Health::Healthy, "is drained: it may be retired");
    stop(&mut report, 3);
    report.gateways[3].state = GatewayState::Silent;
    report.names.members[3].vote_policy = VotePolicy::Excluded;
    report.clusters[0].nodes[3].state = NodeState::Drained;
    assert_one_problem(&report, Health::Healthy, "machine d is drained");
}

#[test]
fn too_few_machines_with_the_supernode_role_name_the_command() {
    let mut report = report("a1 b1 c1", 3);
    report.names.members.truncate(1);
    report.names.voters_wanted = 1;
    for machine in &mut report.machines[1..] {
        machine.roles.remove(0);
    }
    assert_one_problem(&report, Health::Healthy, "`dbfs node set --host b --roles supernode,chunkserver,gateway`");
}
