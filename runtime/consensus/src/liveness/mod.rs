//! A member's evidence about partial failures: broken links, stalled disks, backlogs and overload (P16).
//!
//! Overload and failure both look like silence, so every timeout of the group grows by an *allowance*. The allowance
//! follows the delay with which this member reaches a majority. If only the leader is slow, the others therefore
//! keep short timeouts and replace it. If all are slow, they wait.
//!
//! Invariant (P7): nothing here affects safety. A wrong or forged report can only delay or cause an election.
//!
//! `background/probes.rs` and `background/watchdog.rs` collect the evidence, and `background/elections.rs` acts on it.

pub(crate) mod backlog;
pub(crate) mod delays;
pub(crate) mod fitness;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::time::{Clock, Instant};
use parking_lot::Mutex;

use crate::liveness::backlog::CommitHistory;
use crate::liveness::delays::RecentDelays;
use crate::liveness::fitness::Report;

/// The allowance in multiples of the measured delay. An election takes about three round trips with an fsync each.
const ALLOWANCE_FACTOR: u32 = 3;
/// Longer delays count as failures.
const DELAY_MAX: Duration = Duration::from_secs(5);
/// Reports and calls of other members are valid for this many times `election_max`, plus the allowance.
const VALID_TIMEOUTS: u32 = 3;

pub(crate) struct Liveness {
    us: u64,
    clock: Clock,
    election_max: Duration,
    evidence: Mutex<Evidence>,
}

#[derive(Default)]
struct Evidence {
    links: BTreeMap<u64, Link>,
    own: Report,
    is_stalled: bool,
    commits: CommitHistory,
    /// The index up to which this member has applied the log.
    applied: u64,
    allowance: Duration,
    /// When the election timer last restarted.
    quiet_since: Instant,
    leads_without_quorum: bool,
}

/// The evidence about one other member.
#[derive(Default)]
struct Link {
    /// The start of the first probe since the last successful one.
    unanswered_since: Option<Instant>,
    last_probe_failed: bool,
    round_trips: RecentDelays,
    report: Report,
    reported_at: Option<Instant>,
    called_at: Option<Instant>,
    progress: Option<Progress>,
}

/// How far a member had applied the log at its last probe.
#[derive(Clone, Copy)]
struct Progress {
    applied: u64,
    /// The last entry that was due when the probe began.
    due: u64,
}

impl Liveness {
    pub(crate) fn new(us: u64, clock: Clock, election_max: Duration) -> Self {
        let evidence = Mutex::new(Evidence { quiet_since: clock.now(), ..Evidence::default() });
        Self { us, clock, election_max, evidence }
    }

    /// The time to add to a timeout.
    pub(crate) fn allowance(&self) -> Duration {
        self.evidence.lock().allowance
    }

    /// For this time after a leader's message, a member supports no other candidate.
    pub(crate) fn leader_lease(&self) -> Duration {
        self.election_max / 2 + self.allowance()
    }

    /// The time since this member heard from a working leader, or changed its vote.
    pub(crate) fn quiet_for(&self) -> Duration {
        self.clock.now().since(self.evidence.lock().quiet_since)
    }

    pub(crate) fn restart_election_timer(&self) {
        self.evidence.lock().quiet_since = self.clock.now();
    }

    /// Discounts time in which this process did not run, and so could not hear the leader.
    pub(crate) fn discount_pause(&self, pause: Duration) {
        let mut evidence = self.evidence.lock();
        evidence.quiet_since = (evidence.quiet_since + pause).min(self.clock.now());
    }

    pub(crate) fn leads_without_quorum(&self) -> bool {
        self.evidence.lock().leads_without_quorum
    }

    pub(crate) fn set_leads_without_quorum(&self, is_without: bool) {
        self.evidence.lock().leads_without_quorum = is_without;
    }

    pub(crate) fn begin_probe(&self, node: u64) {
        self.update_link(node, |link, now| link.unanswered_since = link.unanswered_since.or(Some(now)));
    }

    /// Records the round trip time of a probe, or `None` if it failed.
    pub(crate) fn end_probe(&self, node: u64, round_trip: Option<Duration>) {
        self.update_link(node, |link, now| {
            if let Some(round_trip) = round_trip {
                link.unanswered_since = None;
                // The first answer after a failure measures the outage, not the load.
                if !link.last_probe_failed {
                    link.round_trips.record(round_trip, now);
                }
            }
            link.last_probe_failed = round_trip.is_none();
        });
    }

    /// Forgets the results of probes, because this member no longer probes `node`.
    pub(crate) fn forget(&self, node: u64) {
        self.evidence.lock().links.remove(&node);
    }

    pub(crate) fn record_report(&self, node: u64, report: Report) {
        self.update_link(node, |link, now| {
            link.report = report;
            link.reported_at = Some(now);
        });
    }

    pub(crate) fn record_call(&self, node: u64) {
        self.update_link(node, |link, now| link.called_at = Some(now));
    }

    fn update_link(&self, node: u64, update: impl FnOnce(&mut Link, Instant)) {
        update(self.evidence.lock().links.entry(node).or_default(), self.clock.now());
    }

    /// Recomputes the allowance and this member's report. `write_wait` and `sync` describe its disk.
    pub(crate) fn assess(&self, voters: &BTreeSet<u64>, write_wait: Duration, sync: Duration) {
        let now = self.clock.now();
        let reports = self.reports();
        let mut evidence = self.evidence.lock();
        let others = evidence.links.iter().filter(|(node, _)| voters.contains(node));
        let mut delays: Vec<(bool, Duration)> = others
            .map(|(_, link)| (link.last_probe_failed, link.round_trips.typical_peak(now) + link.report.sync.max(sync)))
            .collect();
        delays.sort_unstable();
        let to_majority = delays.iter().take((voters.len() / 2).max(1)).map(|(_, delay)| *delay).max();
        evidence.allowance = to_majority.unwrap_or(sync).min(DELAY_MAX) * ALLOWANCE_FACTOR;

        let limit = self.election_max + evidence.allowance;
        let is_broken = |link: &Link| link.unanswered_since.is_some_and(|since| now.since(since) > limit);
        let unreachable = evidence.links.iter().filter(|(_, link)| is_broken(link)).map(|(node, _)| *node).collect();
        evidence.own = Report { unreachable, write_wait, sync };
        evidence.is_stalled = fitness::is_stalled(&evidence.own, voters, &reports, evidence.allowance);
    }

    /// Whether this member waits for its disk, while a majority does not.
    pub(crate) fn is_stalled(&self) -> bool {
        self.evidence.lock().is_stalled
    }

    /// Records the indexes up to which this member knows the log to be committed, and has applied it.
    pub(crate) fn record_own_progress(&self, committed: u64, applied: u64) {
        let mut evidence = self.evidence.lock();
        let due_after = backlog::DUE_AFTER + evidence.allowance;
        evidence.commits.record(committed, self.clock.now(), due_after);
        evidence.applied = applied;
    }

    /// The index up to which every member should have applied the log by now.
    pub(crate) fn due_index(&self) -> u64 {
        self.evidence.lock().commits.due()
    }

    /// Records the answer of `node` to a probe. `due` is the [`Liveness::due_index`] from before the probe.
    pub(crate) fn record_progress(&self, node: u64, applied: u64, due: u64) {
        self.update_link(node, |link, _| link.progress = Some(Progress { applied, due }));
    }

    /// If `node` is known to be behind, the number of due entries that it has not applied. `node` may be this member.
    pub(crate) fn backlog(&self, node: u64) -> Option<u64> {
        let Progress { applied, due } = self.progress_of(node)?;
        backlog::overdue_entries(applied, due)
    }

    /// Whether `node` is known not to be behind. A member that has answered no probe may have applied nothing.
    pub(crate) fn has_caught_up(&self, node: u64) -> bool {
        let progress = self.progress_of(node).unwrap_or_else(|| Progress { applied: 0, due: self.due_index() });
        backlog::overdue_entries(progress.applied, progress.due).is_none()
    }

    fn progress_of(&self, node: u64) -> Option<Progress> {
        let evidence = self.evidence.lock();
        if node == self.us {
            return Some(Progress { applied: evidence.applied, due: evidence.commits.due() });
        }
        evidence.links.get(&node)?.progress
    }

    pub(crate) fn own_report(&self) -> Report {
        self.evidence.lock().own.clone()
    }

    /// The recent reports of all members, including this one.
    pub(crate) fn reports(&self) -> BTreeMap<u64, Report> {
        let evidence = self.evidence.lock();
        let recent = evidence.links.iter().filter(|(_, link)| self.is_recent(&evidence, link.reported_at));
        recent.map(|(node, link)| (*node, link.report.clone())).chain([(self.us, evidence.own.clone())]).collect()
    }

    /// Whether `node` has called recently. If it is unreachable, only calls after the link broke count.
    pub(crate) fn is_calling(&self, node: u64) -> bool {
        let evidence = self.evidence.lock();
        evidence.links.get(&node).is_some_and(|link| {
            let broken_since = link.unanswered_since.filter(|_| evidence.own.unreachable.contains(&node));
            self.is_recent(&evidence, link.called_at) && link.called_at > broken_since
        })
    }

    fn is_recent(&self, evidence: &Evidence, at: Option<Instant>) -> bool {
        at.is_some_and(|at| self.clock.now().since(at) < self.election_max * VALID_TIMEOUTS + evidence.allowance)
    }
}
