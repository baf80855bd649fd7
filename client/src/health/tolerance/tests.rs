use common::ids::NodeId;
use proto::erasure::v1::{ClusterReport, Tolerance};

use super::*;
use crate::erasure::ErasureStatus;
use crate::health::fixture::installation;
use crate::health::machines::tests::{report, stop};
use crate::status::shard_spread::ShardVoters;

#[track_caller]
fn assert_line(report: &Report, may_fail: MayFail, words: &str) {
    let found = report.fault_tolerance();
    assert!(found.may_fail == may_fail && found.to_string().contains(words), "{found}");
}

/// Three machines with two disks each, after `change`.
fn changed(change: impl FnOnce(&mut ClusterState, &mut Safety)) -> Report {
    let mut report = report("a1 b1 c1 a2 b2 c2", 3);
    change(&mut report.clusters[0], report.safety.get_mut("alpha").unwrap());
    report
}

#[test]
fn each_stage_names_its_limit_and_the_next_step() {
    assert_line(&report("a1", 1), MayFail::Nothing, "only one copy of each file; add a disk");
    assert_line(&report("a1 b1", 1), MayFail::Nothing, "2 copies, but a-supernode-1 is the only voter");
    assert_line(&report("a1 a2 a3", 3), MayFail::Disk, "one machine; add 2 machines with `dbfs invite`");
    assert_line(&report("a1 a2 b1", 3), MayFail::Disk, "needs machine a; add 1 machine");
    assert_eq!(report("a1 b1 c1", 3).fault_tolerance().to_string(), "any one machine");
    assert_line(&installation(), MayFail::Process, "all servers run on one machine");
}

#[test]
fn shared_file_system_is_named_and_unknown_location_is_assumed_to_be_shared() {
    let mut report = report("a1 a2 a3", 3);
    report.machines[0].processes.iter_mut().for_each(|process| process.device = 7);
    assert_line(&report, MayFail::Disk, "/d1 and /d2 on a are only directories that share a file system");
    report.machines[0].processes.pop();
    assert_line(&report, MayFail::Process, "one machine");
}

#[test]
fn missing_unspread_or_uncounted_copies_lower_the_claim() {
    assert_line(&changed(|cluster, _| cluster.under_replicated_chunks = 1), MayFail::Nothing, "lack a copy");
    assert_line(&changed(|cluster, _| cluster.nodes[5].state = NodeState::Suspect), MayFail::Nothing, "c-disk-6");
    assert_line(&changed(|cluster, _| cluster.report_age = None), MayFail::Nothing, "unknown");
    assert_line(&changed(|_, safety| safety.unreplicated_chunks = 1), MayFail::Nothing, "single copy");
    assert_line(&changed(|cluster, _| cluster.misplaced_chunks = Some(1)), MayFail::Disk, "not spread yet");
    assert_line(&changed(|cluster, _| cluster.misplaced_chunks = None), MayFail::Disk, "has not checked");
}

#[test]
fn erasure_codes_and_shards_must_survive_too() {
    for (hosts, may_fail, words) in
        [(Some(1), MayFail::Machine, ""), (Some(0), MayFail::Disk, "fragments"), (None, MayFail::Disk, "not checked")]
    {
        let tolerance = hosts.map(|hosts| Tolerance { nodes: 1, hosts, zones: hosts });
        let coded = ErasureStatus::new("alpha", &ClusterReport { coded_chunks: 1, tolerance, ..Default::default() });
        assert_line(&Report { erasure: vec![coded], ..changed(|_, _| ()) }, may_fail, words);
    }
    for (nodes, may_fail) in
        [(&[1, 2, 6][..], MayFail::Machine), (&[1, 2, 4], MayFail::Disk), (&[1, 2], MayFail::Nothing)]
    {
        let up_to_date = nodes.iter().copied().map(NodeId::new).collect();
        let shard = ShardVoters { store: "carts".into(), voters: 3, up_to_date };
        assert_eq!(changed(|_, safety| safety.shards = [shard].into()).fault_tolerance().may_fail, may_fail);
    }
}

#[test]
fn zone_may_fail_only_if_the_voters_span_three() {
    for (zones, may_fail, words) in [("xyz", MayFail::Zone, "any one zone"), ("xxy", MayFail::Machine, "needs zone x")]
    {
        let mut report = report("a1 b1 c1", 3);
        for (at, zone) in zones.char_indices() {
            report.names.members[at].zone = zone.into();
            report.clusters[0].nodes[at].member.zone = zone.into();
        }
        assert_line(&report, may_fail, words);
    }
}

/// Tries every failure. There is a chunk on each pair of running nodes that the servers would not call misplaced.
fn try_all_failures(places: &[&str], running: &[usize]) -> MayFail {
    let same_host = |a: usize, b: usize| places[a][..1] == places[b][..1];
    let has_one_host = running.iter().all(|at| same_host(*at, running[0]));
    let survives = |together: &dyn Fn(usize, usize) -> bool| {
        running.iter().all(|failed| {
            let (lost, left): (Vec<usize>, Vec<usize>) = running.iter().partition(|at| together(**at, *failed));
            let loses_chunk = lost.iter().any(|a| lost.iter().any(|b| a != b && (has_one_host || !same_host(*a, *b))));
            !loses_chunk && left.iter().filter(|at| **at < 3).count() >= 2
        })
    };
    let survived = [survives(&|a, b| a == b), survives(&|a, b| places[a] == places[b]), survives(&same_host)];
    [MayFail::Nothing, MayFail::Process, MayFail::Disk, MayFail::Machine][survived.iter().take_while(|it| **it).count()]
}

#[test]
fn claim_equals_the_result_of_trying_every_failure() {
    const PLACES: [&str; 5] = ["a1", "a2", "a3", "b1", "c1"];
    for number in 0..5_usize.pow(5) {
        let digit = |at: u32| number / 5_usize.pow(at) % 5;
        let places = [0, 1, 2, 3].map(|at| PLACES[digit(at)]);
        let (stopped, running): (Vec<usize>, Vec<usize>) = (0..4).partition(|at| *at == digit(4));
        let mut report = report(&places.join(" "), 3);
        stopped.iter().for_each(|at| stop(&mut report, *at));
        let hosts = BTreeSet::from_iter(running.iter().map(|at| &places[*at][..1]));
        report.clusters[0].durability.hosts = hosts.len().min(2) as u32;
        assert_eq!(report.fault_tolerance().may_fail, try_all_failures(&places, &running), "{places:?} {stopped:?}");
    }
}
