//! Chooses the number of voters, and the members that vote. Pure logic.
//!
//! Every choice takes the voter set with the least [`Cost`]. Invariant: an exchange of voters strictly lowers the cost,
//! which does not depend on the leader, so votes never move back and forth (P16).

use std::cmp::Reverse;
use std::collections::BTreeSet;

use common::spread::{Concentration, Location};

use super::{Departures, FailureDomains, MembershipTargets, Step, View, is_away, successor};

/// The number of voters that survives two failures.
const VOTERS_MAX: usize = 5;

/// The faults of a voter set, the most serious first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    unwanted: UnwantedVoters,
    /// Leaves out the voters that are away or leaving, because they are replaced next.
    lasting: Concentration,
    current: Concentration,
}

/// The numbers of voters that should be replaced wherever they run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct UnwantedVoters {
    away: usize,
    leaving: usize,
    not_preferred: usize,
}

pub(crate) struct VoterChoice<'a> {
    view: &'a View,
    wanted: &'a MembershipTargets,
    voters: BTreeSet<u64>,
}

impl<'a> VoterChoice<'a> {
    pub(crate) fn new(view: &'a View, wanted: &'a MembershipTargets) -> Self {
        Self { view, wanted, voters: view.voters() }
    }

    /// The number of voters that the group should have now.
    ///
    /// A group that has grown keeps five voters without the promise of two failures. A new leader therefore need not
    /// know the promise, and data that was stored under it stays covered.
    pub(crate) fn count(&self) -> usize {
        let usual = self.wanted.voters;
        if self.wanted.allows_single_voter && self.count_members() < usual {
            return 1;
        }
        let has_grown = self.voters.len() > usual;
        if !self.wanted.may_grow || self.voters.len() < usual || !(has_grown || self.view.promises_two_failures) {
            return usual;
        }
        let members = self.voters.union(&self.view.learners).copied();
        let staying = Vec::from_iter(members.filter(|node| self.stays(*node)));
        let steady = Vec::from_iter(staying.iter().copied().filter(|node| self.is_steady(*node)));
        // A member that is briefly silent counts only in favor of the current number.
        let (for_five, for_usual) = if has_grown { (&staying, &steady) } else { (&steady, &staying) };
        match (self.least_concentration(VOTERS_MAX, for_five), self.least_concentration(usual, for_usual)) {
            (None, _) => usual,
            (Some(five), Some(fewer)) if five.is_weaker_than(fewer) => usual,
            (Some(_), _) => VOTERS_MAX,
        }
    }

    /// Counts the members that vote or may get a vote. Members that are down count, so no failure shrinks the group.
    fn count_members(&self) -> usize {
        let Departures { leaving, retired } = &self.view.departures;
        let members = self.view.active.keys().filter(|node| !retired.contains(node));
        members.filter(|node| self.voters.contains(node) || !leaving.contains(node)).count()
    }

    pub(super) fn next_step(&self) -> Option<Step> {
        let count = self.count();
        let step = match self.voters.len() {
            voters if voters > count => self.demote_surplus(),
            // Only a voter can take over from a leader that is leaving.
            1 if self.wanted.allows_single_voter && !self.stays(self.view.us) => self.promote(),
            1 if self.wanted.allows_single_voter => self.promote_two(|_| true),
            voters if voters == count => self.exchange(),
            3 if self.wanted.may_grow => self.exchange().or_else(|| self.promote_two(|node| self.is_steady(node))),
            3 => self.promote_two(|_| true).or_else(|| self.promote()),
            _ => self.promote(),
        };
        step.or_else(|| self.demote_retired())
    }

    fn promote(&self) -> Option<Step> {
        self.candidates().min_by_key(|new| self.cost(None, &[*new])).map(Step::Promote)
    }

    fn promote_two(&self, is_eligible: impl Fn(u64) -> bool) -> Option<Step> {
        let eligible = Vec::from_iter(self.candidates().filter(|node| is_eligible(*node)));
        let pairs = eligible.iter().flat_map(|first| eligible.iter().map(|second| [*first, *second]));
        pairs.filter(|[first, second]| first < second).min_by_key(|pair| self.cost(None, pair)).map(Step::PromoteTwo)
    }

    /// Returns the exchange that lowers the cost most. A leader never removes its own vote, so it hands over if that
    /// would be better than any other exchange.
    fn exchange(&self) -> Option<Step> {
        let us = self.view.us;
        let successor = successor(self.view, self.wanted);
        let before = self.cost(None, &[]);
        let rank = |old: u64, new: u64| {
            let after = self.cost(Some(old), &[new]);
            // A better spread can wait until it is certain not to weaken the quorum.
            let is_safe = || self.voters_with(Some(old), &[new]).all(|node| self.is_steady(node));
            let is_due = after.unwanted < before.unwanted || (after < before && is_safe());
            is_due.then_some((after, old == us, Reverse(old), new))
        };
        let replaceable = self.voters.iter().filter(|old| **old != us || successor.is_some());
        let exchanges = replaceable.flat_map(|old| self.candidates().filter_map(move |new| rank(*old, new)));
        let (_, is_leader, Reverse(old), new) = exchanges.min()?;
        if is_leader { successor.map(Step::HandOver) } else { Some(Step::Replace { old, new }) }
    }

    fn demote_surplus(&self) -> Option<Step> {
        if let Some(gone) = self.followers().find(|node| !self.stays(*node) && !self.is_alive(*node)) {
            return Some(Step::Demote(gone));
        }
        // Wait if a voter has only just gone silent. It is too early to demote that voter, and demoting a live one
        // could cost the quorum.
        if !self.followers().all(|node| self.is_alive(node)) {
            return None;
        }
        let rank = |old: &u64| (self.view.can_vote(self.wanted, *old), self.cost(Some(*old), &[]), Reverse(*old));
        self.followers().min_by_key(rank).map(Step::Demote)
    }

    /// Demotes a retired voter without a replacement, if the others have a quorum.
    fn demote_retired(&self) -> Option<Step> {
        let retired = self.followers().find(|node| self.view.departures.retired.contains(node))?;
        // To a new leader, even a dead voter is alive at first. A voter that has caught up has really answered.
        let answers = |node: &u64| self.is_alive(*node) && self.view.caught_up.contains(node);
        let present = 1 + self.followers().filter(|node| *node != retired).filter(answers).count();
        (present * 2 > self.voters.len() - 1).then_some(Step::Demote(retired))
    }

    /// The cost of the voters without `old` and with `new`.
    fn cost(&self, old: Option<u64>, new: &[u64]) -> Cost {
        let voters = || self.voters_with(old, new);
        Cost {
            unwanted: UnwantedVoters {
                away: voters().filter(|node| is_away(self.view, self.wanted, *node)).count(),
                leaving: voters().filter(|node| self.view.departures.leaving.contains(node)).count(),
                not_preferred: voters().filter(|node| !self.view.preferred.contains(node)).count(),
            },
            lasting: Concentration::of(&self.locate(voters().filter(|node| self.stays(*node)))),
            current: Concentration::of(&self.locate(voters())),
        }
    }

    fn least_concentration(&self, count: usize, members: &[u64]) -> Option<Concentration> {
        let (preferred, others): (Vec<u64>, _) = members.iter().partition(|node| self.view.preferred.contains(node));
        Concentration::least(count, &self.locate(preferred), &self.locate(others))
    }

    fn locate(&self, nodes: impl IntoIterator<Item = u64>) -> Vec<Location<'a>> {
        let unknown = Location { site_rank: self.view.site_rank, ..Location::default() };
        let locate = |it: &'a FailureDomains| Location { host: &it.host, zone: &it.zone, site: &it.site, ..unknown };
        nodes.into_iter().map(|node| self.view.domains.get(&node).map_or(unknown, locate)).collect()
    }

    fn voters_with(&self, old: Option<u64>, new: &[u64]) -> impl Iterator<Item = u64> {
        self.voters.iter().copied().chain(new.iter().copied()).filter(move |node| Some(*node) != old)
    }

    fn followers(&self) -> impl Iterator<Item = u64> {
        self.voters_with(Some(self.view.us), &[])
    }

    fn candidates(&self) -> impl Iterator<Item = u64> {
        self.view.learners.iter().copied().filter(|node| self.view.can_vote(self.wanted, *node))
    }

    fn is_alive(&self, node: u64) -> bool {
        self.view.is_alive(self.wanted, node)
    }

    fn stays(&self, node: u64) -> bool {
        !is_away(self.view, self.wanted, node) && !self.view.departures.leaving.contains(&node)
    }

    fn is_steady(&self, node: u64) -> bool {
        node == self.view.us || (self.view.can_vote(self.wanted, node) && !self.view.unsteady.contains(&node))
    }
}

#[cfg(test)]
mod tests;
