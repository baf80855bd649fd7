//! The replicas that readers reported as unreadable and that await verification by their nodes. Soft state of a leader.
//!
//! Invariant (P9, P10): a report can only trigger a verification. A user causes at most [`OF_USER_MAX`] verifications
//! of intact copies per [`PERIOD`], and each copy is verified at most once in that time. A confirmed report does not
//! count against the user's limit, so correct reports never exhaust the limit.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::{AttemptId, NodeId, UserId};
use common::time::Instant;

/// How long a report is remembered.
const PERIOD: Duration = Duration::from_secs(600);
/// Limit on verifications that one user may trigger per [`PERIOD`] (at most 4 GiB).
const OF_USER_MAX: usize = 64;
/// Limit on the reports that a leader remembers.
const REPORTS_MAX: usize = 4096;
/// Limit on copies in one heartbeat reply.
const ORDERS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct ReportedCopies(BTreeMap<(NodeId, AttemptId), Report>);

#[derive(Clone, Copy, Debug)]
struct Report {
    by: UserId,
    at: Instant,
    is_verified: bool,
}

impl ReportedCopies {
    /// Records that the user `by` could not read the copy of `attempt` at `node`. Returns whether this report triggers
    /// a verification.
    pub(crate) fn add(&mut self, by: UserId, node: NodeId, attempt: AttemptId, now: Instant) -> bool {
        self.0.retain(|_, report| now.since(report.at) < PERIOD);
        let of_user = self.0.values().filter(|report| report.by == by).count();
        let is_new = !self.0.contains_key(&(node, attempt));
        let has_room = of_user < OF_USER_MAX && self.0.len() < REPORTS_MAX;
        if is_new && has_room {
            self.0.insert((node, attempt), Report { by, at: now, is_verified: false });
        }
        is_new && has_room
    }

    /// Returns the attempts whose copies `node` has to verify.
    pub(crate) fn due(&self, node: NodeId) -> Vec<AttemptId> {
        let of_node = self.0.range((node, AttemptId::MIN)..=(node, AttemptId::MAX));
        let due = of_node.filter(|(_, report)| !report.is_verified);
        due.map(|((_, attempt), _)| *attempt).take(ORDERS_MAX).collect()
    }

    /// Records that `node` has verified its copy of `attempt`.
    pub(crate) fn mark_verified(&mut self, node: NodeId, attempt: AttemptId) {
        if let Some(report) = self.0.get_mut(&(node, attempt)) {
            report.is_verified = true;
        }
    }

    /// Forgets a report that was confirmed, or whose copy is no longer stored.
    pub(crate) fn forget(&mut self, node: NodeId, attempt: AttemptId) {
        self.0.remove(&(node, attempt));
    }
}

#[cfg(test)]
mod tests {
    use common::ids::Epoch;

    use super::*;

    const NODE: NodeId = NodeId::new(1);

    fn attempt(sequence: usize) -> AttemptId {
        AttemptId::new(Epoch::new(1), sequence as u64)
    }

    fn at(seconds: u64) -> Instant {
        Instant::new(Duration::from_secs(seconds))
    }

    #[test]
    fn a_user_causes_a_bounded_number_of_verifications() {
        let (mut reported, liar, other) = (ReportedCopies::default(), UserId::new(7), UserId::new(8));
        let mut report = |by, now| (0..500).filter(|one| reported.add(by, NODE, attempt(*one), now)).count();
        assert_eq!(report(liar, at(0)), OF_USER_MAX);
        assert_eq!(report(liar, at(599)), 0);
        assert_eq!(report(other, at(599)), OF_USER_MAX, "each user has a separate limit");
        assert_eq!(report(liar, at(600)), OF_USER_MAX);
        for user in 100..200 {
            let attempts = (0..64).map(|one| attempt(user * 64 + one));
            let by = UserId::new(user as u64);
            assert!(attempts.filter(|one| reported.add(by, NODE, *one, at(601))).count() <= OF_USER_MAX);
        }
        assert_eq!(reported.0.len(), REPORTS_MAX);
    }

    #[test]
    fn copy_is_verified_once_and_bad_copies_do_not_count_against_the_reporter() {
        let (mut reported, reader) = (ReportedCopies::default(), UserId::new(7));
        for one in 0..1_000 {
            assert!(reported.add(reader, NODE, attempt(one), at(1)), "report {one}");
            assert_eq!(reported.due(NODE), [attempt(one)]);
            assert_eq!(reported.due(NodeId::new(2)), []);
            reported.mark_verified(NODE, attempt(one));
            assert_eq!(reported.due(NODE), []);
            assert!(!reported.add(reader, NODE, attempt(one), at(2)), "the copy was just verified");
            reported.forget(NODE, attempt(one));
        }
    }
}
