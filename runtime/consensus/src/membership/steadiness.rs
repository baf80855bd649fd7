//! Tracks how long each member has answered a leader without a gap. Pure logic.
//!
//! A change of voters that can wait uses only steady members, so a member that keeps crashing attracts no vote. All
//! members are unsteady for a new leader, which gives its application time to name the members that are leaving.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{MembershipTargets, View};

/// For each member that is in good condition, the age of the leadership at which that began.
#[derive(Default)]
pub(crate) struct Steadiness(BTreeMap<u64, Duration>);

impl Steadiness {
    /// Records `view`, and returns the members that have not been in good condition for `wanted.alive_within`.
    pub(crate) fn observe(&mut self, view: &View, wanted: &MembershipTargets, leading_for: Duration) -> BTreeSet<u64> {
        let members = || view.active.keys().copied();
        let good =
            members().filter(|node| view.can_vote(wanted, *node) && view.silence(*node) < wanted.alive_within / 2);
        self.0 = good.map(|node| (node, self.0.get(&node).copied().unwrap_or(leading_for))).collect();
        members()
            .filter(|node| self.0.get(node).is_none_or(|since| leading_for < *since + wanted.alive_within))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::tests::{WANTED, view};

    #[test]
    fn gap_in_the_answers_restarts_the_wait() {
        let mut steadiness = Steadiness::default();
        let mut now = view(&[1, 2, 3], &[4]);
        let is_steady = |(second, silence)| {
            now.silent.insert(4, Duration::from_secs(silence));
            !steadiness.observe(&now, &WANTED, Duration::from_secs(second)).contains(&4)
        };
        let observed = Vec::from_iter((0..).zip([0, 0, 0, 1, 0, 0, 0]).map(is_steady));
        assert_eq!(observed, [false, false, true, false, false, false, true]);
    }
}
