//! Decides which members vote. [`next_step`] is a pure function from the leader's view to the next change.
//!
//! Every member starts as a learner. A learner that has caught up becomes a voter if there are fewer voters than
//! wanted, or replaces a voter that stays unreachable. A learner that stays unreachable is set aside (deactivated): it
//! receives no log entries until it announces itself again. After a while the group forgets the record of a deactivated
//! member.
//!
//! A leaving member hands over its leadership. It also hands over its vote if another member can take it. A retired
//! member loses its vote as soon as the others have a quorum without it, and is then removed permanently. If an
//! administrator prefers a learner as a voter, that learner replaces a voter that is not preferred.
//! `order_validation.rs` validates such orders.
//!
//! Invariant: if a change of voters is interrupted, the next leader completes it with the intended configuration. It
//! cannot use openraft's `voter_ids()`, which returns both the old and the new voters. Surplus voters lose their vote,
//! unreachable ones first.

pub(crate) mod member_view;
pub(crate) mod order_validation;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::names::v1::VotePolicy;

use crate::settings::Settings;

/// A learner that lacks at most this many log entries counts as caught up.
pub(crate) const LAG_ENTRIES_MAX: u64 = 1000;

/// The leader's view of the group.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    pub(crate) us: u64,
    /// The voter sets in force. Normally there is one. During a change of voters (joint consensus), the old set is
    /// followed by the new one.
    pub(crate) configs: Vec<BTreeSet<u64>>,
    pub(crate) learners: BTreeSet<u64>,
    /// All committed members, and whether each is active (`false`: set aside).
    pub(crate) active: BTreeMap<u64, bool>,
    /// For each member that is set aside, the time since that happened.
    pub(crate) aside: BTreeMap<u64, Duration>,
    /// Time since the last answer of each member.
    pub(crate) silent: BTreeMap<u64, Duration>,
    /// Members that have the whole log, or nearly.
    pub(crate) caught_up: BTreeSet<u64>,
    /// Members that lack connections with a majority, or whose disk is stalled.
    pub(crate) unfit: BTreeSet<u64>,
    pub(crate) departures: Departures,
    /// Members that an administrator prefers as voters.
    pub(crate) preferred: BTreeSet<u64>,
}

/// The members that should leave.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Departures {
    /// Members that should give up leadership and their vote, if others can take over. Includes the retired members.
    pub(crate) leaving: BTreeSet<u64>,
    pub(crate) retired: BTreeSet<u64>,
}

impl View {
    /// The voters once the change in progress is complete.
    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        self.configs.last().cloned().unwrap_or_default()
    }

    /// Merges the administrators' vote policies into the departures from [`crate::Group::set_departures`].
    pub(crate) fn apply_policies(&mut self, policies: impl IntoIterator<Item = (u64, VotePolicy)>) {
        for (node, policy) in policies {
            let Departures { leaving, retired } = &mut self.departures;
            match policy {
                VotePolicy::Automatic => {}
                VotePolicy::Preferred => drop(self.preferred.insert(node)),
                VotePolicy::Excluded => drop(leaving.insert(node)),
                VotePolicy::Retired | VotePolicy::Revoked => {
                    leaving.insert(node);
                    retired.insert(node);
                }
            }
        }
        self.preferred.retain(|node| !self.departures.leaving.contains(node));
    }

    fn silence(&self, node: u64) -> Duration {
        self.silent.get(&node).copied().unwrap_or_default()
    }

    fn is_alive(&self, wanted: &MembershipTargets, node: u64) -> bool {
        node == self.us || self.silence(node) < wanted.alive_within
    }

    /// Whether `node` could become a voter now.
    fn can_vote(&self, wanted: &MembershipTargets, node: u64) -> bool {
        self.active.get(&node).copied().unwrap_or(false)
            && self.caught_up.contains(&node)
            && self.is_alive(wanted, node)
            && !self.unfit.contains(&node)
            && !self.departures.leaving.contains(&node)
    }

    /// Whether a preferred learner can become a voter only by replacing this leader. The leader must then transfer its
    /// leadership first, because a leader never removes its own vote.
    fn blocks_preferred_learner(&self, wanted: &MembershipTargets, voters: &BTreeSet<u64>) -> bool {
        let is_preferred = |node: &u64| self.preferred.contains(node);
        let mut waiting = self.learners.iter().filter(|node| is_preferred(node));
        voters.len() >= wanted.voters
            && voters.iter().all(|node| (*node == self.us) != is_preferred(node))
            && waiting.any(|node| self.can_vote(wanted, *node))
    }
}

/// The targets that [`next_step`] works towards.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MembershipTargets {
    pub(crate) voters: usize,
    /// A member that was silent for less than this is alive.
    pub(crate) alive_within: Duration,
    /// A member that was silent for longer than this is replaced or set aside.
    pub(crate) away_after: Duration,
    /// The record of a member that was set aside for longer than this is removed.
    pub(crate) forget_after: Duration,
    /// If more members than this are set aside, the oldest of their records is removed immediately.
    pub(crate) aside_max: usize,
}

impl MembershipTargets {
    pub(crate) fn from_settings(settings: &Settings) -> Self {
        let timings = &settings.timings;
        Self {
            voters: settings.voters,
            alive_within: timings.election_max * 2,
            away_after: timings.voter_replace_after,
            forget_after: timings.member_forget_after,
            aside_max: settings.limits.members_max,
        }
    }
}

/// One change of the membership.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    /// Complete an interrupted change of voters.
    Settle,
    /// Start replicating the log to a member.
    AddLearner(u64),
    /// Make a learner a voter.
    Promote(u64),
    /// Make `new` a voter and `old` a learner.
    Replace { old: u64, new: u64 },
    /// Make a surplus voter a learner.
    Demote(u64),
    /// Commit an entry that sets a learner aside.
    Deactivate(u64),
    /// Stop replicating the log to a member that was set aside.
    RemoveLearner(u64),
    /// Commit an entry that removes the record of a deactivated member.
    Forget(u64),
    /// Transfer leadership to another voter, because this leader must give up its vote.
    HandOver(u64),
    /// Commit an entry that removes the record of a retired learner.
    Retire(u64),
}

/// Returns the next step towards the wanted membership, or `None` if there is nothing to change.
pub(crate) fn next_step(view: &View, wanted: &MembershipTargets) -> Option<Step> {
    if view.configs.len() > 1 {
        return Some(Step::Settle);
    }
    let voters = view.voters();
    if (view.departures.leaving.contains(&view.us) || view.blocks_preferred_learner(wanted, &voters))
        && let Some(next) = next_leader(view).filter(|next| !view.departures.leaving.contains(next))
        && view.is_alive(wanted, next)
        && !view.unfit.contains(&next)
    {
        return Some(Step::HandOver(next));
    }
    let mut retired = view.departures.retired.iter().copied();
    if let Some(node) = retired.find(|node| view.active.contains_key(node) && !voters.contains(node)) {
        return Some(Step::Retire(node));
    }
    let taking_part = |node: &u64| voters.contains(node) || view.learners.contains(node);
    let mut active = view.active.iter().filter(|(_, active)| **active).map(|(node, _)| *node);
    if let Some(node) = active.find(|node| !taking_part(node)) {
        return Some(Step::AddLearner(node));
    }
    next_voter_step(view, wanted, &voters)
        .or_else(|| next_learner_step(view, wanted))
        .or_else(|| find_forgettable(view, wanted, &voters).map(Step::Forget))
}

fn next_voter_step(view: &View, wanted: &MembershipTargets, voters: &BTreeSet<u64>) -> Option<Step> {
    let alive = |node: &u64| view.is_alive(wanted, *node);
    let is_preferred = |node: &u64| view.preferred.contains(node);
    let away = voters.iter().copied().find(|node| is_away(view, wanted, *node));
    let leaves = |node: &u64| view.departures.leaving.contains(node);
    let others = || voters.iter().copied().filter(|node| *node != view.us);
    let leaving = others().find(leaves);
    let unwanted = || others().rev().find(|node| !is_preferred(node));
    if voters.len() > wanted.voters {
        // Wait if a voter has only just gone silent. It is too early to demote that voter, and demoting a live one
        // could cost the quorum.
        let surplus = || leaving.or_else(unwanted).or_else(|| others().next_back());
        let demoted = away.or_else(|| voters.iter().all(alive).then(surplus).flatten());
        return demoted.map(Step::Demote);
    }
    let able = || view.learners.iter().copied().filter(|node| view.can_vote(wanted, *node));
    let preferred = able().find(is_preferred);
    let Some(new) = preferred.or_else(|| able().next()) else {
        let retired = leaving.filter(|node| view.departures.retired.contains(node))?;
        let others = voters.iter().filter(|node| **node != retired);
        let have_quorum = others.clone().filter(|node| alive(node)).count() * 2 > others.count();
        return have_quorum.then_some(Step::Demote(retired));
    };
    if voters.len() < wanted.voters {
        return Some(Step::Promote(new));
    }
    let old = away.or(leaving).or_else(|| preferred.and_then(|_| unwanted()));
    old.map(|old| Step::Replace { old, new })
}

/// Chooses the next leader among the voters that have caught up. Prefers voters that are fit and not leaving, then
/// the one that responded most recently.
pub(crate) fn next_leader(view: &View) -> Option<u64> {
    let others = view.voters().into_iter().filter(|node| *node != view.us && view.caught_up.contains(node));
    others.min_by_key(|node| {
        let silence = view.silent.get(node).copied().unwrap_or(Duration::MAX);
        (view.unfit.contains(node), view.departures.leaving.contains(node), silence)
    })
}

fn next_learner_step(view: &View, wanted: &MembershipTargets) -> Option<Step> {
    for node in &view.learners {
        if !view.active.get(node).copied().unwrap_or(false) {
            return Some(Step::RemoveLearner(*node));
        }
        if is_away(view, wanted, *node) {
            return Some(Step::Deactivate(*node));
        }
    }
    None
}

/// Returns a member whose record can be removed: it was set aside and is no longer in Raft's configuration.
fn find_forgettable(view: &View, wanted: &MembershipTargets, voters: &BTreeSet<u64>) -> Option<u64> {
    let (node, since) = view
        .aside
        .iter()
        .filter(|(node, _)| !voters.contains(node) && !view.learners.contains(node))
        .max_by_key(|(_, since)| **since)?;
    let forgotten = *since > wanted.forget_after || view.aside.len() > wanted.aside_max;
    forgotten.then_some(*node)
}

fn is_away(view: &View, wanted: &MembershipTargets, node: u64) -> bool {
    node != view.us && view.silence(node) > wanted.away_after
}

#[cfg(test)]
mod tests;
