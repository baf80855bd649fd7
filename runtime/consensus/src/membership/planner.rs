//! Orders the changes of the membership. Pure logic.

use std::collections::BTreeSet;

use super::voter_choice::VoterChoice;
use super::{MembershipTargets, Step, View, is_away, successor};

/// Returns the next step towards the wanted membership, or `None` if there is nothing to change.
pub(crate) fn next_step(view: &View, wanted: &MembershipTargets) -> Option<Step> {
    if view.configs.len() > 1 {
        return Some(Step::Settle);
    }
    let voters = view.voters();
    if view.departures.leaving.contains(&view.us)
        && let Some(next) = successor(view, wanted)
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
    VoterChoice::new(view, wanted)
        .next_step()
        .or_else(|| next_learner_step(view, wanted))
        .or_else(|| find_forgettable(view, wanted, &voters).map(Step::Forget))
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
