//! Decides which members vote. [`planner::next_step`] is a pure function from the leader's view to the next change.
//!
//! Every member starts as a learner. A learner that has caught up becomes a voter if there are fewer voters than
//! wanted, or replaces a voter that stays unreachable. A learner that stays unreachable is set aside (deactivated): it
//! receives no log entries until it announces itself again. After a while the group forgets the record of a deactivated
//! member.
//!
//! A leaving member hands over its leadership. It also hands over its vote if another member can take it. A retired
//! member loses its vote as soon as the others have a quorum without it, and is then removed permanently. If an
//! administrator prefers a learner as a voter, that learner replaces a voter that is not preferred.
//! `order_validation.rs` validates such orders. Within them, `voter_choice.rs` spreads the votes over sites, hosts and
//! zones.
//!
//! Invariant: if a change of voters is interrupted, the next leader completes it with the intended configuration. It
//! cannot use openraft's `voter_ids()`, which returns both the old and the new voters. Surplus voters lose their vote,
//! unreachable ones first.

pub(crate) mod member_view;
pub(crate) mod order_validation;
pub(crate) mod planner;
pub(crate) mod steadiness;
pub(crate) mod voter_choice;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::spread::SiteRank;
use proto::names::v1::VotePolicy;

use crate::settings::{Settings, VOTERS_AUTOMATIC};

/// A member that lacks more log entries than this has not caught up. See also `liveness/backlog.rs`.
pub(crate) const LAG_ENTRIES_MAX: u64 = 1000;
/// A voter that has answered within this time becomes the next leader before a remote one.
const PROMPT_WITHIN: Duration = Duration::from_secs(1);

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
    pub(crate) domains: BTreeMap<u64, FailureDomains>,
    pub(crate) site_rank: SiteRank,
    /// See [`crate::Sites::remote`].
    pub(crate) remote: BTreeSet<u64>,
    /// Members on which a change of voters should not rely yet, if the change can wait (`steadiness.rs`).
    pub(crate) unsteady: BTreeSet<u64>,
    /// See [`crate::Group::set_promises_two_failures`].
    pub(crate) promises_two_failures: bool,
    /// For each member that is set aside, the time since that happened.
    pub(crate) aside: BTreeMap<u64, Duration>,
    /// Time since the last answer of each member.
    pub(crate) silent: BTreeMap<u64, Duration>,
    /// Members that have stored and applied the whole log, or nearly.
    pub(crate) caught_up: BTreeSet<u64>,
    /// Members that lack connections with a majority, are behind in applying the log, or have a stalled disk.
    pub(crate) unfit: BTreeSet<u64>,
    pub(crate) departures: Departures,
    /// Members that an administrator prefers as voters.
    pub(crate) preferred: BTreeSet<u64>,
}

/// The host and the zone in a member's record, and its site.
#[derive(Clone, Debug)]
pub(crate) struct FailureDomains {
    pub(crate) host: String,
    pub(crate) zone: String,
    pub(crate) site: String,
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
}

/// The targets that [`planner::next_step`] works towards.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MembershipTargets {
    pub(crate) voters: usize,
    /// Whether the group may have five voters instead of `voters`.
    pub(crate) may_grow: bool,
    /// Whether the group has one voter while it has fewer members than `voters`.
    pub(crate) allows_single_voter: bool,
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
        let may_grow = settings.voters == VOTERS_AUTOMATIC;
        Self {
            voters: if may_grow { 3 } else { settings.voters },
            may_grow,
            allows_single_voter: may_grow && settings.allows_single_voter,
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
    /// Add two voters at once. Two voters would both be needed, and four on three hosts would depend on one host.
    PromoteTwo([u64; 2]),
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

/// The voter that takes over if this leader must give up its vote.
fn successor(view: &View, wanted: &MembershipTargets) -> Option<u64> {
    next_leader(view).filter(|next| view.can_vote(wanted, *next))
}

/// Chooses the next leader among the voters that have caught up. Prefers voters that are fit and not leaving, then
/// those that are not remote, then the one that responded most recently.
pub(crate) fn next_leader(view: &View) -> Option<u64> {
    let others = view.voters().into_iter().filter(|node| *node != view.us && view.caught_up.contains(node));
    others.min_by_key(|node| {
        let silence = view.silent.get(node).copied().unwrap_or(Duration::MAX);
        let is_near = !view.remote.contains(node) && silence < PROMPT_WITHIN;
        (view.unfit.contains(node), view.departures.leaving.contains(node), !is_near, silence)
    })
}

/// If this leader is remote, a steady voter that is not.
pub(crate) fn nearer_leader(view: &View, wanted: &MembershipTargets) -> Option<u64> {
    let is_better = |next: &u64| !view.remote.contains(next) && !view.unsteady.contains(next);
    view.remote.contains(&view.us).then(|| successor(view, wanted))?.filter(is_better)
}

fn is_away(view: &View, wanted: &MembershipTargets, node: u64) -> bool {
    node != view.us && view.silence(node) > wanted.away_after
}

#[cfg(test)]
mod tests;
