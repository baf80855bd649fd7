//! Tests of the evidence about slow, stalled and unreachable members.

use common::time::ManualTime;

use super::delays::{StallTimer, WINDOW};
use super::fitness::is_fit;
use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// Member 1 of three voters.
struct Observer {
    time: ManualTime,
    liveness: Liveness,
}

impl Observer {
    fn new() -> Self {
        let time = ManualTime::default();
        Self { liveness: Liveness::new(1, time.clock(), SECOND * 2), time }
    }

    fn probe(&self, node: u64, seconds: &[Option<u32>]) {
        for took in seconds {
            self.liveness.begin_probe(node);
            self.liveness.end_probe(node, took.map(|seconds| SECOND * seconds));
        }
    }

    fn after(&self, span: Duration) -> &Liveness {
        self.time.advance(span);
        self.liveness.assess(&BTreeSet::from([1, 2, 3]), Duration::ZERO, Duration::ZERO);
        &self.liveness
    }
}

#[test]
fn allowance_follows_the_repeated_delay_to_a_majority() {
    let fast: &[_] = &[Some(0), Some(0)];
    let slow: &[_] = &[Some(2), Some(2)];
    let cases = [
        ("one slow member", slow, fast, 0),
        ("all slow", slow, slow, 6),
        ("the fast member is down", slow, &[Some(0), None], 6),
        ("one incident", &[Some(0), Some(4)], &[Some(4), Some(0)], 0),
        ("two outages", slow, &[None, Some(2), None, Some(2)], 0),
        ("beyond the limit", &[Some(9), Some(9)], &[Some(9), Some(9)], 15),
    ];
    for (case, second, third, seconds) in cases {
        let observer = Observer::new();
        observer.probe(2, second);
        observer.probe(3, third);
        assert_eq!(observer.after(SECOND).allowance(), SECOND * seconds, "{case}");
        assert_eq!(observer.after(WINDOW).allowance(), Duration::ZERO, "{case}");
    }
}

#[test]
fn link_is_broken_after_a_timeout_until_a_probe_succeeds() {
    let observer = Observer::new();
    observer.liveness.record_call(2);
    observer.probe(2, &[None]);
    assert!(observer.after(SECOND).own_report().unreachable.is_empty());
    assert_eq!(observer.after(SECOND * 2).own_report().unreachable, BTreeSet::from([2]));
    assert!(!observer.liveness.is_calling(2), "the member may have stopped since its call");
    observer.liveness.record_call(2);
    assert!(observer.liveness.is_calling(2));
    observer.probe(2, &[Some(0)]);
    assert!(observer.after(SECOND).own_report().unreachable.is_empty());
}

#[test]
fn report_of_a_silent_member_expires() {
    let observer = Observer::new();
    observer.liveness.record_report(2, Report::default());
    assert!(observer.after(SECOND).reports().contains_key(&2));
    assert!(!observer.after(SECOND * 5).reports().contains_key(&2));
}

#[test]
fn member_is_behind_only_if_it_lacks_many_entries_that_are_due() {
    let observer = Observer::new();
    let liveness = &observer.liveness;
    liveness.record_own_progress(500, 100);
    assert_eq!(liveness.backlog(1), None, "the entries were committed just now");
    assert!(liveness.has_caught_up(2));

    observer.after(SECOND).record_own_progress(900, 100);
    assert_eq!(liveness.backlog(1), Some(400));
    assert_eq!(liveness.backlog(2), None);
    assert!(!liveness.has_caught_up(2), "it has answered no probe");
    liveness.record_progress(2, 490, liveness.due_index());
    liveness.record_progress(3, 200, liveness.due_index());

    observer.after(SECOND).record_own_progress(900, 900);
    assert_eq!([1, 2, 3].map(|node| liveness.backlog(node)), [None, None, Some(300)]);
    assert_eq!([1, 2, 3].map(|node| liveness.has_caught_up(node)), [true, true, false]);
}

#[test]
fn only_the_same_unfinished_work_counts_as_waiting() {
    let mut timer = StallTimer::default();
    let samples = [Some(1), Some(2), Some(2), Some(2), None, Some(2), Some(2), Some(3)];
    let waits = samples.map(|work| timer.sample(work, SECOND, Instant::default()).as_secs());
    assert_eq!(waits, [0, 0, 1, 2, 0, 0, 1, 0]);
    assert_eq!(timer.completed.typical_peak(Instant::default()), SECOND * 2);
}

#[test]
fn member_is_fit_with_a_connected_majority_and_a_working_disk() {
    let well = Report::default;
    let cut = |nodes: &[u64]| Report { unreachable: nodes.iter().copied().collect(), ..well() };
    let waits = |seconds: u32| Report { write_wait: SECOND * seconds, ..well() };
    let cases = [
        ("one broken link", [well(), cut(&[1]), well()], vec![1, 2, 3]),
        ("firewall", [well(), cut(&[1]), cut(&[1])], vec![2, 3]),
        ("one link in each direction", [cut(&[2]), well(), cut(&[1])], vec![2, 3]),
        ("a member that blames all others", [well(), well(), cut(&[1, 2])], vec![1, 2]),
        ("hung disk", [waits(3), well(), well()], vec![2, 3]),
        ("all disks slow", [waits(8), waits(3), Report { sync: SECOND * 3, ..well() }], vec![1, 2, 3]),
    ];
    let voters = BTreeSet::from([1, 2, 3]);
    for (case, reports, expected) in cases {
        let reports = (1..).zip(reports).collect();
        let fit: Vec<u64> = (1..=4).filter(|node| is_fit(*node, &voters, &reports, Duration::ZERO)).collect();
        assert_eq!(fit, expected, "{case}");
    }
}
