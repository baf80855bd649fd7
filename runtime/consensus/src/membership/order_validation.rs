//! Validates an administrator's order for a member: which changes follow, and whether the group can spare the member.
//! Pure logic.
//!
//! The steps of [`next_step`] are simulated on a copy of the leader's view, so the effect of an order can be reported
//! in advance. An order is refused only if it cannot take effect, or would leave too few responsive voters.

use std::collections::BTreeSet;
use std::time::Duration;

use common::ids::Digest;
use proto::error::ErrorCode;
use proto::names::v1::VotePolicy;

use crate::membership::planner::next_step;
use crate::membership::{MembershipTargets, Step, View};

/// The maximum number of simulated steps. No order needs this many.
const STEPS_MAX: usize = 32;

/// An administrator's order for a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberOrder {
    /// Prefer the member as a voter over members without this preference.
    AddVoter,
    /// Move the member's vote, and its leadership, to another member.
    RemoveVoter,
    /// Like [`MemberOrder::RemoveVoter`], but if no other member can take the vote yet, the drained member keeps voting
    /// until a replacement is available. The group must have a quorum without the drained member, so that its machine
    /// can be switched off.
    Drain,
    /// Cancel the orders above.
    Undrain,
    /// Remove the member from the group permanently.
    Retire {
        /// Retire the member even if no other member can take its vote.
        accept_loss: bool,
        /// Also revoke the member's key, so that no process can join with that key again.
        revoke: bool,
    },
    /// Make the member the leader.
    Lead,
    /// Also accept this key for the member ([`common::tls::key_of`]), because its old key is lost.
    AcceptKey(Digest),
}

impl MemberOrder {
    /// The vote policy that records the order; `None` for a one-time action.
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

/// Why an order is refused: an error code, the reason, and the remedy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Refusal {
    pub(crate) code: ErrorCode,
    pub(crate) reason: &'static str,
    pub(crate) hint: &'static str,
}

pub(crate) const UNKNOWN: Refusal = Refusal {
    code: ErrorCode::NodeNotFound,
    reason: "it is not a member of the group",
    hint: "`dbfs node ls` shows all nodes",
};
pub(crate) const SHARED_KEY: Refusal = needed_refusal(
    "another node has the same key and would be refused too",
    "give that node an identity of its own first",
);
pub(crate) const HAS_ITS_KEY: Refusal = unfit_refusal(
    "it is responding, so it still has its key",
    "a running node loads a new key from its identity_dir on SIGHUP",
);
pub(crate) const NOT_TAKEN: Refusal =
    unfit_refusal("it did not take over the leadership in time", "try again in a moment");

const fn needed_refusal(reason: &'static str, hint: &'static str) -> Refusal {
    Refusal { code: ErrorCode::NodeNeeded, reason, hint }
}

const fn unfit_refusal(reason: &'static str, hint: &'static str) -> Refusal {
    Refusal { code: ErrorCode::NodeUnfit, reason, hint }
}

/// Validates an order for `node`. `now` is the view without the order and `then` the view with it. Returns the
/// resulting changes of voters and leaders.
pub(crate) fn validate(
    now: &View,
    then: &View,
    wanted: &MembershipTargets,
    node: u64,
    order: MemberOrder,
) -> Result<Vec<Step>, Refusal> {
    if order == MemberOrder::Lead {
        return validate_lead(now, wanted, node);
    }
    let (steps, end) = simulate(then.clone(), wanted);
    let (votes, voted) = (end.voters().contains(&node), now.voters().contains(&node));
    let refusal = match order {
        MemberOrder::AddVoter if !votes => Some(promotion_refusal(then, wanted, node)),
        MemberOrder::RemoveVoter if votes => Some(needed_refusal(
            "no other member can take its vote",
            "add a member, or wait until a non-voting member responds",
        )),
        MemberOrder::Drain => why_needed(&end, wanted, node)
            .map(|reason| needed_refusal(reason, "`dbfs status` shows the state of the others")),
        MemberOrder::Retire { .. } if votes => {
            Some(needed_refusal("the group has no quorum without it", "`dbfs status` shows their state"))
        }
        MemberOrder::Retire { accept_loss: false, .. }
            if voted && end.voters().len() < now.voters().len().min(wanted.voters) =>
        {
            Some(needed_refusal("no other member can take its vote", "add a member first; --force skips this check"))
        }
        _ => None,
    };
    refusal.map_or(Ok(steps), Err)
}

fn validate_lead(now: &View, wanted: &MembershipTargets, node: u64) -> Result<Vec<Step>, Refusal> {
    if node == now.us {
        return Ok(Vec::new());
    }
    if !now.voters().contains(&node) {
        return Err(unfit_refusal("it has no vote", "`dbfs cluster add-voter` gives it one"));
    }
    if !now.can_vote(wanted, node) {
        return Err(promotion_refusal(now, wanted, node));
    }
    Ok(vec![Step::HandOver(node)])
}

fn promotion_refusal(view: &View, wanted: &MembershipTargets, node: u64) -> Refusal {
    if view.departures.leaving.contains(&node) {
        unfit_refusal("it is excluded from voting", "undo that first: `dbfs node undrain`")
    } else if !view.active.get(&node).copied().unwrap_or(false) || !view.is_alive(wanted, node) {
        unfit_refusal("it is not responding", "start it first")
    } else if !view.caught_up.contains(&node) && node != view.us {
        unfit_refusal("it is still catching up with the log", "try again in a moment")
    } else {
        unfit_refusal(
            "it cannot replace any voter: an administrator has chosen them all, or there is only one",
            "`dbfs cluster remove-voter` frees a vote",
        )
    }
}

/// Returns the reason, if any, why the machine of `node` must stay on while `node` gives up its vote.
pub(crate) fn shutdown_blocker(view: &View, wanted: &MembershipTargets, node: u64) -> Option<&'static str> {
    why_needed(view, wanted, node).or_else(|| {
        let keeps_vote = || simulate(view.clone(), wanted).1.voters().contains(&node);
        (view.voters().contains(&node) && !keeps_vote()).then_some("another member is still taking over its vote")
    })
}

/// Returns the reason, if any, why the group would lose its leader or its quorum without `node`.
fn why_needed(view: &View, wanted: &MembershipTargets, node: u64) -> Option<&'static str> {
    if view.us == node {
        return Some("it is the group's leader");
    }
    let is_enough = |voters: &BTreeSet<u64>| {
        let others = voters.iter().filter(|voter| **voter != node && view.is_alive(wanted, **voter));
        !voters.contains(&node) || others.count() * 2 > voters.len()
    };
    (!view.configs.iter().all(is_enough)).then_some("its vote is needed: the group has no quorum without it")
}

/// Simulates all steps that follow from `view`. Returns those that affect votes and leadership, and the final view.
fn simulate(mut view: View, wanted: &MembershipTargets) -> (Vec<Step>, View) {
    let mut steps = Vec::new();
    for _ in 0..STEPS_MAX {
        let Some(step) = next_step(&view, wanted) else {
            break;
        };
        apply_step(&mut view, step);
        if matches!(
            step,
            Step::Promote(_) | Step::PromoteTwo(_) | Step::Replace { .. } | Step::Demote(_) | Step::HandOver(_)
        ) {
            steps.push(step);
        }
    }
    (steps, view)
}

pub(super) fn apply_step(view: &mut View, step: Step) {
    let mut voters = view.voters();
    match step {
        Step::Settle => {}
        Step::AddLearner(node) => drop(view.learners.insert(node)),
        Step::RemoveLearner(node) => drop(view.learners.remove(&node)),
        Step::Promote(new) => drop(voters.insert(new)),
        Step::PromoteTwo(pair) => voters.extend(pair),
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

    fn validate_order(now: &View, node: u64, order: MemberOrder) -> Result<Vec<Step>, &'static str> {
        let mut then = now.clone();
        then.apply_policies(order.policy().map(|policy| (node, policy)));
        validate(now, &then, &WANTED, node, order).map_err(|refusal| refusal.reason)
    }

    #[test]
    fn order_returns_its_steps_or_is_refused() {
        let four = view(&[1, 2, 3], &[4]);
        let three = view(&[1, 2, 3], &[]);
        let retire = |accept_loss| MemberOrder::Retire { accept_loss, revoke: false };
        let replace = |old, new| Step::Replace { old, new };
        assert_eq!(validate_order(&four, 4, MemberOrder::AddVoter), Ok(vec![replace(3, 4)]));
        assert_eq!(validate_order(&four, 2, MemberOrder::RemoveVoter), Ok(vec![replace(2, 4)]));
        assert_eq!(validate_order(&four, 4, MemberOrder::RemoveVoter), Ok(Vec::new()));
        let leader = validate_order(&four, 1, MemberOrder::RemoveVoter).unwrap();
        assert_eq!(leader, [Step::HandOver(2), replace(1, 4)]);
        assert_eq!(validate_order(&four, 2, retire(false)), Ok(vec![replace(2, 4)]));
        assert_eq!(validate_order(&four, 3, MemberOrder::Lead), Ok(vec![Step::HandOver(3)]));
        assert_eq!(validate_order(&four, 1, MemberOrder::Lead), Ok(Vec::new()));
        assert!(validate_order(&four, 4, MemberOrder::Lead).unwrap_err().contains("no vote"));

        assert!(validate_order(&three, 2, MemberOrder::RemoveVoter).unwrap_err().contains("no other member"));
        assert!(validate_order(&three, 2, retire(false)).unwrap_err().contains("no other member"));
        assert_eq!(validate_order(&three, 2, retire(true)), Ok(vec![Step::Demote(2)]));
        assert_eq!(validate_order(&three, 2, MemberOrder::Drain), Ok(Vec::new()), "two of three are a quorum");
        assert_eq!(validate_order(&three, 1, MemberOrder::Drain), Ok(vec![Step::HandOver(2)]));

        let mut one_is_away = three;
        one_is_away.silent.insert(3, Duration::from_secs(60));
        for order in [MemberOrder::Drain, retire(true)] {
            assert!(validate_order(&one_is_away, 2, order).unwrap_err().contains("no quorum"), "{order:?}");
        }
        assert!(validate_order(&one_is_away, 3, MemberOrder::Lead).unwrap_err().contains("is not responding"));
        assert_eq!(validate_order(&one_is_away, 3, MemberOrder::Drain), Ok(Vec::new()), "node 3 is already down");

        let alone = view(&[1], &[2]);
        let single = MembershipTargets { voters: 1, ..WANTED };
        let mut then = alone.clone();
        then.apply_policies(Some((2, VotePolicy::Preferred)));
        assert!(validate(&alone, &then, &single, 2, MemberOrder::AddVoter).is_err());
    }

    #[test]
    fn add_voter_is_refused_once_all_voters_are_preferred() {
        let mut now = view(&[1, 2, 3], &[4, 5]);
        now.preferred = BTreeSet::from([2, 3]);
        // The leader is the only voter that node 4 can replace.
        let steps = validate_order(&now, 4, MemberOrder::AddVoter).unwrap();
        assert_eq!(steps, [Step::HandOver(2), Step::Replace { old: 1, new: 4 }]);
        now.preferred.insert(1);
        assert!(validate_order(&now, 4, MemberOrder::AddVoter).unwrap_err().contains("chosen them all"));
        now.silent.insert(4, Duration::from_secs(60));
        assert!(validate_order(&now, 4, MemberOrder::AddVoter).unwrap_err().contains("is not responding"));
    }

    #[test]
    fn drained_member_is_needed_only_for_leadership_handover_or_quorum() {
        let reason = |view: &View, node| shutdown_blocker(view, &WANTED, node).unwrap_or_default();
        let drained = |mut view: View, node| {
            view.apply_policies(Some((node, VotePolicy::Excluded)));
            view
        };
        assert_eq!(reason(&drained(view(&[1, 2, 3], &[]), 3), 3), "");
        assert!(reason(&drained(view(&[1, 2, 3], &[]), 1), 1).contains("the group's leader"));
        assert!(reason(&drained(view(&[1, 2, 3], &[4]), 3), 3).contains("taking over"));
        assert_eq!(reason(&drained(view(&[1, 2, 4], &[3]), 3), 3), "");
        let mut away = drained(view(&[1, 2, 3], &[]), 3);
        away.silent.insert(2, Duration::from_secs(60));
        assert!(reason(&away, 3).contains("no quorum"));
    }
}
