//! Judges what an administrator orders of a member: which changes follow, and whether the group can do without it. Pure.
//!
//! The steps that [`next_step`] takes are played on a copy of the leader's view. So an order says beforehand what it does, and
//! is refused exactly if it would have no effect, or leave too few voters that answer.

use std::collections::BTreeSet;
use std::time::Duration;

use common::ids::Digest;
use proto::error::ErrorCode;
use proto::names::v1::VotePolicy;

use crate::membership::{MembershipTargets, Step, View, next_step};

/// Steps that are looked ahead: more than any order needs.
const STEPS_MAX: usize = 32;

/// What an administrator can order of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberOrder {
    /// It votes, rather than members that are not preferred.
    AddVoter,
    /// Another member votes, and leads, in its place.
    RemoveVoter,
    /// As [`MemberOrder::RemoveVoter`], but it keeps its vote until another member can have it, if the group can do without
    /// it meanwhile: its machine may be switched off.
    Drain,
    /// Takes the orders above back.
    Undrain,
    /// It leaves the group for good.
    Retire {
        /// Although no other member can have its vote.
        accept_loss: bool,
        /// Nobody joins the group with its key any more.
        revoke: bool,
    },
    /// It leads the group.
    Lead,
    /// The group also knows it by this key from now on ([`common::tls::key_of`]): the old one is lost.
    AcceptKey(Digest),
}

impl MemberOrder {
    /// What is recorded of the order; `None` for one that holds at once and not for ever.
    pub(crate) fn policy(self) -> Option<VotePolicy> {
        Some(match self {
            MemberOrder::AddVoter => VotePolicy::Preferred,
            MemberOrder::RemoveVoter | MemberOrder::Drain => VotePolicy::Excluded,
            MemberOrder::Undrain => VotePolicy::Automatic,
            MemberOrder::Retire { revoke: false, .. } => VotePolicy::Retired,
            MemberOrder::Retire { revoke: true, .. } => VotePolicy::Revoked,
            MemberOrder::Lead | MemberOrder::AcceptKey(_) => return None,
        })
    }
}

/// Why an order is refused: an error code, the reason, and what to do about it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Refusal {
    pub(crate) code: ErrorCode,
    pub(crate) reason: &'static str,
    pub(crate) hint: &'static str,
}

pub(crate) const UNKNOWN: Refusal = Refusal {
    code: ErrorCode::NodeNotFound,
    reason: "it is no member of the group",
    hint: "`dbfs node ls` shows all nodes",
};
pub(crate) const SHARED_KEY: Refusal =
    needed("another node has the same key, which would be refused, too", "give that node an identity of its own first");
pub(crate) const HAS_ITS_KEY: Refusal = unfit(
    "it answers, so it has its key",
    "a running node takes a new key from its identity_dir by itself, after SIGHUP",
);
pub(crate) const NOT_TAKEN: Refusal =
    unfit("it did not take over the leadership in time", "give the order again in a moment");

const fn needed(reason: &'static str, hint: &'static str) -> Refusal {
    Refusal { code: ErrorCode::NodeNeeded, reason, hint }
}

const fn unfit(reason: &'static str, hint: &'static str) -> Refusal {
    Refusal { code: ErrorCode::NodeUnfit, reason, hint }
}

/// Judges an order about `node`. `now` is the view without the order and `then` the one with it. Returns the changes of
/// voters and leaders that follow.
pub(crate) fn judge(
    now: &View,
    then: &View,
    wanted: &MembershipTargets,
    node: u64,
    order: MemberOrder,
) -> Result<Vec<Step>, Refusal> {
    if order == MemberOrder::Lead {
        return judge_lead(now, wanted, node);
    }
    let (steps, end) = play(then.clone(), wanted);
    let (votes, voted) = (end.voters().contains(&node), now.voters().contains(&node));
    let refusal = match order {
        MemberOrder::AddVoter if !votes => Some(why_no_vote(then, wanted, node)),
        MemberOrder::RemoveVoter if votes => Some(needed(
            "no other member can have its vote",
            "add a member, or wait until one that has no vote answers",
        )),
        MemberOrder::Drain => {
            why_needed(&end, wanted, node).map(|reason| needed(reason, "`dbfs status` shows the state of the others"))
        }
        MemberOrder::Retire { .. } if votes => {
            Some(needed("the others are no quorum without it", "`dbfs status` shows their state"))
        }
        MemberOrder::Retire { accept_loss: false, .. }
            if voted && end.voters().len() < now.voters().len().min(wanted.voters) =>
        {
            Some(needed("no other member can have its vote", "add a member first; --force does without"))
        }
        _ => None,
    };
    refusal.map_or(Ok(steps), Err)
}

fn judge_lead(now: &View, wanted: &MembershipTargets, node: u64) -> Result<Vec<Step>, Refusal> {
    if node == now.us {
        return Ok(Vec::new());
    }
    if !now.voters().contains(&node) {
        return Err(unfit("it has no vote", "`dbfs cluster add-voter` gives it one"));
    }
    if !now.can_vote(wanted, node) {
        return Err(why_no_vote(now, wanted, node));
    }
    Ok(vec![Step::HandOver(node)])
}

fn why_no_vote(view: &View, wanted: &MembershipTargets, node: u64) -> Refusal {
    if view.departures.leaving.contains(&node) {
        unfit("it is to be without a vote", "take that back first: `dbfs node undrain`")
    } else if !view.active.get(&node).copied().unwrap_or(false) || !view.is_alive(wanted, node) {
        unfit("it does not answer", "start it first")
    } else if !view.caught_up.contains(&node) && node != view.us {
        unfit("it still lacks a part of the log", "give the order again in a moment")
    } else {
        unfit(
            "no voter can give it its vote: an administrator has chosen them all, or there is only one",
            "`dbfs cluster remove-voter` takes the vote of one",
        )
    }
}

/// Why the machine of a member that is to have no vote may not be switched off yet, if so.
pub(crate) fn needed_because(view: &View, wanted: &MembershipTargets, node: u64) -> Option<&'static str> {
    why_needed(view, wanted, node).or_else(|| {
        let keeps_vote = || play(view.clone(), wanted).1.voters().contains(&node);
        (view.voters().contains(&node) && !keeps_vote()).then_some("another member takes over its vote")
    })
}

/// Why the group has no leader or no quorum without `node`, if so.
fn why_needed(view: &View, wanted: &MembershipTargets, node: u64) -> Option<&'static str> {
    if view.us == node {
        return Some("it leads the group");
    }
    let is_enough = |voters: &BTreeSet<u64>| {
        let others = voters.iter().filter(|voter| **voter != node && view.is_alive(wanted, **voter));
        !voters.contains(&node) || others.count() * 2 > voters.len()
    };
    (!view.configs.iter().all(is_enough)).then_some("its vote is needed: the others that answer are no quorum")
}

/// Plays all steps that follow from `view`. Returns those that concern votes and leadership, and the view after them.
fn play(mut view: View, wanted: &MembershipTargets) -> (Vec<Step>, View) {
    let mut steps = Vec::new();
    for _ in 0..STEPS_MAX {
        let Some(step) = next_step(&view, wanted) else {
            break;
        };
        take(&mut view, step);
        if matches!(step, Step::Promote(_) | Step::Replace { .. } | Step::Demote(_) | Step::HandOver(_)) {
            steps.push(step);
        }
    }
    (steps, view)
}

/// Changes `view` as `step` changes the group.
fn take(view: &mut View, step: Step) {
    let mut voters = view.voters();
    match step {
        Step::Settle => {}
        Step::AddLearner(node) => drop(view.learners.insert(node)),
        Step::RemoveLearner(node) => drop(view.learners.remove(&node)),
        Step::Promote(new) => drop(voters.insert(new)),
        Step::Demote(old) => drop(voters.remove(&old)),
        Step::Replace { old, new } => {
            voters.remove(&old);
            voters.insert(new);
        }
        Step::Deactivate(node) => drop(view.active.insert(node, false)),
        Step::Forget(node) | Step::Retire(node) => {
            view.active.remove(&node);
            view.aside.remove(&node);
        }
        Step::HandOver(next) => {
            view.silent.insert(view.us, Duration::ZERO);
            view.caught_up.insert(view.us);
            view.us = next;
        }
    }
    view.learners.extend(view.configs.iter().flatten());
    view.learners.retain(|node| !voters.contains(node));
    view.configs = vec![voters];
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::tests::{WANTED, view};

    fn judged(now: &View, node: u64, order: MemberOrder) -> Result<Vec<Step>, &'static str> {
        let mut then = now.clone();
        then.apply(order.policy().map(|policy| (node, policy)));
        judge(now, &then, &WANTED, node, order).map_err(|refusal| refusal.reason)
    }

    #[test]
    fn an_order_says_what_follows_and_is_refused_where_nothing_would() {
        let four = view(&[1, 2, 3], &[4]);
        let three = view(&[1, 2, 3], &[]);
        let retire = |accept_loss| MemberOrder::Retire { accept_loss, revoke: false };
        let replace = |old, new| Step::Replace { old, new };
        assert_eq!(judged(&four, 4, MemberOrder::AddVoter), Ok(vec![replace(3, 4)]));
        assert_eq!(judged(&four, 2, MemberOrder::RemoveVoter), Ok(vec![replace(2, 4)]));
        assert_eq!(judged(&four, 4, MemberOrder::RemoveVoter), Ok(Vec::new()));
        let leader = judged(&four, 1, MemberOrder::RemoveVoter).unwrap();
        assert_eq!(leader, [Step::HandOver(2), replace(1, 4)]);
        assert_eq!(judged(&four, 2, retire(false)), Ok(vec![replace(2, 4)]));
        assert_eq!(judged(&four, 3, MemberOrder::Lead), Ok(vec![Step::HandOver(3)]));
        assert_eq!(judged(&four, 1, MemberOrder::Lead), Ok(Vec::new()));
        assert!(judged(&four, 4, MemberOrder::Lead).unwrap_err().contains("no vote"));

        assert!(judged(&three, 2, MemberOrder::RemoveVoter).unwrap_err().contains("no other member"));
        assert!(judged(&three, 2, retire(false)).unwrap_err().contains("no other member"));
        assert_eq!(judged(&three, 2, retire(true)), Ok(vec![Step::Demote(2)]));
        assert_eq!(judged(&three, 2, MemberOrder::Drain), Ok(Vec::new()), "two of three are a quorum");
        assert_eq!(judged(&three, 1, MemberOrder::Drain), Ok(vec![Step::HandOver(2)]));

        let mut one_is_away = three;
        one_is_away.silent.insert(3, Duration::from_secs(60));
        for order in [MemberOrder::Drain, retire(true)] {
            assert!(judged(&one_is_away, 2, order).unwrap_err().contains("no quorum"), "{order:?}");
        }
        assert!(judged(&one_is_away, 3, MemberOrder::Lead).unwrap_err().contains("does not answer"));
        assert_eq!(judged(&one_is_away, 3, MemberOrder::Drain), Ok(Vec::new()), "it is off already");

        let alone = view(&[1], &[2]);
        let single = MembershipTargets { voters: 1, ..WANTED };
        let mut then = alone.clone();
        then.apply(Some((2, VotePolicy::Preferred)));
        assert!(judge(&alone, &then, &single, 2, MemberOrder::AddVoter).is_err());
    }

    #[test]
    fn a_member_is_preferred_until_all_voters_are() {
        let mut now = view(&[1, 2, 3], &[4, 5]);
        now.preferred = BTreeSet::from([2, 3]);
        // The leader is the only one whose vote it can have.
        let steps = judged(&now, 4, MemberOrder::AddVoter).unwrap();
        assert_eq!(steps, [Step::HandOver(2), Step::Replace { old: 1, new: 4 }]);
        now.preferred.insert(1);
        assert!(judged(&now, 4, MemberOrder::AddVoter).unwrap_err().contains("chosen them all"));
        now.silent.insert(4, Duration::from_secs(60));
        assert!(judged(&now, 4, MemberOrder::AddVoter).unwrap_err().contains("does not answer"));
    }

    #[test]
    fn a_machine_may_be_off_once_the_vote_has_moved_or_is_not_needed() {
        let reason = |view: &View, node| needed_because(view, &WANTED, node).unwrap_or_default();
        let drained = |mut view: View, node| {
            view.apply(Some((node, VotePolicy::Excluded)));
            view
        };
        assert_eq!(reason(&drained(view(&[1, 2, 3], &[]), 3), 3), "");
        assert!(reason(&drained(view(&[1, 2, 3], &[]), 1), 1).contains("leads"));
        assert!(reason(&drained(view(&[1, 2, 3], &[4]), 3), 3).contains("takes over"));
        assert_eq!(reason(&drained(view(&[1, 2, 4], &[3]), 3), 3), "");
        let mut away = drained(view(&[1, 2, 3], &[]), 3);
        away.silent.insert(2, Duration::from_secs(60));
        assert!(reason(&away, 3).contains("no quorum"));
    }
}
