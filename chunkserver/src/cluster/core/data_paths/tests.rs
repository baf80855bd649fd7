//! Tests of the verdicts on links and disks. A node's id is its index.

use super::*;

fn at(seconds: u64) -> Instant {
    Instant::new(Duration::from_secs(seconds))
}

/// One node for each letter of `hosts`. The links in `cuts` broke at second 50, and were probed at second 55.
fn reports(hosts: &str, cuts: &[(usize, u64)]) -> Vec<PathReport> {
    let report = |host: char| PathReport { host: host.to_string(), heard_at: at(60), ..PathReport::default() };
    let mut reports: Vec<PathReport> = hosts.chars().map(report).collect();
    for (from, to) in cuts {
        reports[*from].outages.insert(NodeId::new(*to), Outage { since: at(50), probed: at(55) });
    }
    reports
}

fn evaluate(reports: &[PathReport]) -> DataPaths {
    DataPaths::evaluate(&(0..).map(NodeId::new).zip(reports).collect())
}

fn unreachable(hosts: &str, cuts: &[(usize, u64)]) -> Vec<u64> {
    evaluate(&reports(hosts, cuts)).unreachable.iter().map(|node| node.get()).collect()
}

#[test]
fn node_is_unreachable_only_if_most_others_agree() {
    assert_eq!(unreachable("abc", &[(0, 2), (1, 2)]), [2]);
    assert_eq!(unreachable("aaa", &[(0, 2), (1, 2)]), [2]);
    assert_eq!(unreachable("abc", &[(0, 2), (1, 2), (2, 0), (2, 1)]), [2], "an isolated node blames all others");
    assert!(unreachable("ab", &[(0, 1)]).is_empty());
    assert!(unreachable("abcde", &[(0, 4), (1, 4)]).is_empty());
}

#[test]
fn each_host_has_one_vote() {
    assert_eq!(unreachable("aaabc", &[(3, 0), (4, 0)]), [0]);
    assert!(unreachable("aaabc", &[(0, 4), (1, 4), (2, 4)]).is_empty());
}

#[test]
fn links_of_a_stopped_or_restarted_node_are_not_broken() {
    let mut reports = reports("abc", &[(0, 2), (1, 2), (0, 99)]);
    reports[2].heard_at = at(49);
    assert_eq!(evaluate(&reports), DataPaths::default());
    reports[2].heard_at = at(60);
    reports[2].heard_since = at(56);
    assert_eq!(evaluate(&reports), DataPaths { awaits_probes: true, ..DataPaths::default() });
}

#[test]
fn disk_is_stalled_only_if_its_wait_is_unusual_and_others_respond() {
    let is_stalled = |waits: [u64; 3], usual: Duration| {
        let mut reports = reports("abc", &[]);
        for ((id, report), seconds) in (0..).zip(&mut reports).zip(waits) {
            let wait = DiskWait { waiting: Duration::from_secs(seconds), usual, takes_writes: true };
            report.disks.insert(DiskId::new([id; 16]), wait);
        }
        evaluate(&reports).is_impaired(NodeId::new(0))
    };
    assert!(is_stalled([3, 0, 0], Duration::ZERO));
    assert!(!is_stalled([2, 0, 0], Duration::ZERO));
    assert!(!is_stalled([9, 2, 0], Duration::ZERO));
    assert!(!is_stalled([7, 0, 0], Duration::from_secs(1)));
}
