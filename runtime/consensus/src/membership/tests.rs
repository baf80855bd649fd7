//! Tests single membership decisions, and interrupts each membership change at every possible point.

use super::*;
use crate::membership::planner::next_step;

pub(super) const WANTED: MembershipTargets = MembershipTargets {
    voters: 3,
    may_grow: false,
    allows_single_voter: false,
    alive_within: Duration::from_secs(2),
    away_after: Duration::from_secs(300),
    forget_after: Duration::from_secs(3600),
    aside_max: 4,
};
pub(super) const AWAY: Duration = Duration::from_secs(301);

pub(super) fn view(voters: &[u64], learners: &[u64]) -> View {
    let all = voters.iter().chain(learners);
    View {
        us: 1,
        configs: vec![voters.iter().copied().collect()],
        learners: learners.iter().copied().collect(),
        active: all.clone().map(|node| (*node, true)).collect(),
        silent: all.clone().map(|node| (*node, Duration::ZERO)).collect(),
        caught_up: all.copied().collect(),
        ..View::default()
    }
}

#[test]
fn leaving_member_hands_over_leadership_and_vote_if_possible() {
    let mut now = view(&[1, 2, 3], &[]);
    now.departures.leaving.insert(1);
    now.silent.insert(2, Duration::from_secs(1));
    assert_eq!(next_step(&now, &WANTED), Some(Step::HandOver(3)));
    now.departures.leaving = BTreeSet::from([1, 2, 3]);
    assert_eq!(next_step(&now, &WANTED), None, "all voters are leaving");
    now.departures.leaving = BTreeSet::from([3]);
    assert_eq!(next_step(&now, &WANTED), None, "no member can replace the leaving voter");
    let mut now = view(&[1, 2, 3], &[7]);
    now.departures.leaving.insert(3);
    assert_eq!(next_step(&now, &WANTED), Some(Step::Replace { old: 3, new: 7 }));
    now.departures.leaving.insert(7);
    assert_eq!(next_step(&now, &WANTED), None, "the only learner is leaving too");
}

#[test]
fn retired_member_is_removed_once_quorum_allows() {
    let mut now = view(&[1, 2, 3], &[]);
    now.departures = Departures { leaving: BTreeSet::from([3]), retired: BTreeSet::from([3]) };
    now.silent.insert(2, AWAY);
    assert_eq!(next_step(&now, &WANTED), None, "one live voter out of two is not a quorum");
    now.silent.insert(2, Duration::ZERO);
    now.caught_up.remove(&2);
    assert_eq!(next_step(&now, &WANTED), None, "the other voter has not answered this leader yet");
    now.caught_up.insert(2);
    assert_eq!(next_step(&now, &WANTED), Some(Step::Demote(3)));
    let mut now = View { departures: now.departures, ..view(&[1, 2], &[3]) };
    assert_eq!(next_step(&now, &WANTED), Some(Step::Retire(3)));
    now.active.remove(&3);
    assert_eq!(next_step(&now, &WANTED), Some(Step::RemoveLearner(3)));
}

#[test]
fn joiners_become_learners_and_then_voters() {
    let mut now = view(&[1], &[]);
    now.active.insert(7, true);
    assert_eq!(next_step(&now, &WANTED), Some(Step::AddLearner(7)));
    let mut now = view(&[1], &[7]);
    now.caught_up.remove(&7);
    assert_eq!(next_step(&now, &WANTED), None);
    now.caught_up.insert(7);
    assert_eq!(next_step(&now, &WANTED), Some(Step::Promote(7)));
    now.silent.insert(7, Duration::from_secs(5));
    assert_eq!(next_step(&now, &WANTED), None);
    assert_eq!(next_step(&view(&[1, 2, 3], &[7]), &WANTED), None);
}

#[test]
fn a_voter_that_stays_away_is_replaced_and_then_set_aside() {
    let mut now = view(&[1, 2, 3], &[7]);
    now.silent.insert(3, Duration::from_secs(299));
    assert_eq!(next_step(&now, &WANTED), None);
    now.silent.insert(3, AWAY);
    assert_eq!(next_step(&now, &WANTED), Some(Step::Replace { old: 3, new: 7 }));
    let mut now = view(&[1, 2, 7], &[3]);
    now.silent.insert(3, AWAY);
    assert_eq!(next_step(&now, &WANTED), Some(Step::Deactivate(3)));
    now.active.insert(3, false);
    assert_eq!(next_step(&now, &WANTED), Some(Step::RemoveLearner(3)));
    now.learners.remove(&3);
    assert_eq!(next_step(&now, &WANTED), None);
}

#[test]
fn without_a_substitute_a_voter_stays() {
    let mut now = view(&[1, 2, 3], &[]);
    now.silent.insert(3, Duration::from_secs(3000));
    assert_eq!(next_step(&now, &WANTED), None);
    // A lagging learner does not replace a voter, and the leader never replaces itself.
    now.learners.insert(7);
    now.active.insert(7, true);
    assert_eq!(next_step(&now, &WANTED), None);
    let mut now = view(&[1, 2, 3], &[7]);
    now.silent.insert(1, Duration::from_secs(3000));
    assert_eq!(next_step(&now, &WANTED), None);
}

#[test]
fn membership_change_in_progress_settles_first() {
    let mut now = view(&[1, 2, 3], &[7]);
    now.configs.push(BTreeSet::from([1, 2, 7]));
    assert_eq!(next_step(&now, &WANTED), Some(Step::Settle));
    assert_eq!(now.voters(), BTreeSet::from([1, 2, 7]), "the new voter set, not the union of both");
}

#[test]
fn surplus_voters_lose_their_vote_the_silent_one_first() {
    let mut now = view(&[1, 2, 3, 7], &[]);
    assert_eq!(next_step(&now, &WANTED), Some(Step::Demote(7)));
    now.silent.insert(3, Duration::from_secs(10));
    assert_eq!(next_step(&now, &WANTED), None, "no demotion while a voter is briefly silent");
    now.silent.insert(3, AWAY);
    assert_eq!(next_step(&now, &WANTED), Some(Step::Demote(3)));
    now.silent.insert(3, Duration::ZERO);
    now.us = 7;
    assert_eq!(next_step(&now, &WANTED), Some(Step::Demote(3)), "never itself");
}

#[test]
fn members_set_aside_are_forgotten_after_a_while_or_when_they_are_many() {
    let mut now = view(&[1, 2, 3], &[]);
    for node in 10..14 {
        now.active.insert(node, false);
        now.aside.insert(node, Duration::from_secs(3600 - node));
    }
    assert_eq!(next_step(&now, &WANTED), None);
    now.active.insert(14, false);
    now.aside.insert(14, Duration::ZERO);
    assert_eq!(next_step(&now, &WANTED), Some(Step::Forget(10)));
    now.aside.remove(&10);
    assert_eq!(next_step(&now, &WANTED), None);
    now.aside.insert(12, Duration::from_secs(3601));
    assert_eq!(next_step(&now, &WANTED), Some(Step::Forget(12)));
    now.learners.insert(12);
    assert_eq!(next_step(&now, &WANTED), Some(Step::RemoveLearner(12)), "first");
}

/// The membership as the log of a group records it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Group {
    configs: Vec<BTreeSet<u64>>,
    nodes: BTreeSet<u64>,
    active: BTreeMap<u64, bool>,
    /// This field and the next are the same in all states.
    departures: Departures,
    preferred: BTreeSet<u64>,
}

impl Group {
    fn has_quorum(&self, alive: &BTreeSet<u64>) -> bool {
        let majority = |config: &BTreeSet<u64>| config.intersection(alive).count() * 2 > config.len();
        self.configs.iter().all(majority)
    }

    fn voting(&self) -> BTreeSet<u64> {
        self.configs.iter().flatten().copied().collect()
    }

    fn view(&self, us: u64, alive: &BTreeSet<u64>) -> View {
        let voting = self.voting();
        let silence = |node: &u64| {
            if alive.contains(node) { Duration::ZERO } else { AWAY }
        };
        View {
            us,
            configs: self.configs.clone(),
            learners: self.nodes.difference(&voting).copied().collect(),
            active: self.active.clone(),
            silent: self.nodes.iter().map(|node| (*node, silence(node))).collect(),
            caught_up: self.nodes.intersection(alive).copied().collect(),
            departures: self.departures.clone(),
            preferred: self.preferred.clone(),
            ..View::default()
        }
    }

    /// The states that the log can be in if the leader is interrupted at any point of `step`.
    fn outcomes(&self, step: Step) -> Vec<Self> {
        let target = self.configs.last().cloned().unwrap();
        let mut next = self.clone();
        match step {
            // Like `background/voters.rs`, settle on the voters that the view names.
            Step::Settle => return self.change_voters(self.view(0, &BTreeSet::new()).voters()),
            Step::AddLearner(node) => drop(next.nodes.insert(node)),
            Step::RemoveLearner(node) => drop(next.nodes.remove(&node)),
            Step::Deactivate(node) => drop(next.active.insert(node, false)),
            Step::Promote(new) => return self.change_voters(&target | &BTreeSet::from([new])),
            Step::PromoteTwo(pair) => return self.change_voters(&target | &BTreeSet::from(pair)),
            Step::Demote(old) => return self.change_voters(&target - &BTreeSet::from([old])),
            Step::Replace { old, new } => {
                let without = &target - &BTreeSet::from([old]);
                return self.change_voters(&without | &BTreeSet::from([new]));
            }
            Step::Forget(_) => unreachable!("no member is excluded long enough to be forgotten"),
            Step::Retire(node) => drop(next.active.remove(&node)),
            // The next leader continues, and `walk` tries every leader.
            Step::HandOver(_) => return Vec::new(),
        }
        vec![next]
    }

    /// Changes voters as openraft does: directly if the last configuration is the target already, otherwise through
    /// joint consensus.
    fn change_voters(&self, target: BTreeSet<u64>) -> Vec<Self> {
        let ended = Self { configs: vec![target.clone()], ..self.clone() };
        let last = self.configs.last().cloned().unwrap();
        if last == target {
            return vec![ended];
        }
        let joint = Self { configs: vec![last, target], ..self.clone() };
        vec![joint, ended]
    }

    fn check_settled(&self, alive: &BTreeSet<u64>) -> Result<(), &'static str> {
        let voters = self.configs.last().cloned().unwrap_or_default();
        let stays = |node: &u64| alive.contains(node) && !self.departures.leaving.contains(node);
        let spare = self.nodes.difference(&voters).any(stays);
        let dead = voters.difference(alive).count();
        let check = |holds: bool, what| if holds { Ok(()) } else { Err(what) };
        check(self.configs.len() == 1, "a membership change is unfinished")?;
        check(voters.len() <= WANTED.voters, "there are surplus voters")?;
        check(!spare || voters.len() == WANTED.voters, "an eligible learner was not promoted")?;
        check(!spare || dead == 0, "a dead voter was not replaced")?;
        check(!spare || voters.is_disjoint(&self.departures.leaving), "a leaving voter was not replaced")?;
        let mut prefers = self.nodes.difference(&voters).filter(|node| self.preferred.contains(*node));
        check(!prefers.any(stays) || voters.is_subset(&self.preferred), "a non-preferred voter was not replaced")?;
        let learning = self.nodes.difference(&voters);
        check(learning.clone().all(|node| alive.contains(node)), "a dead learner was not excluded")
    }
}

/// Follows every step from `group`, for every leader and every interruption. Fails on a step that loses the quorum,
/// on a state that has no next step but is not settled, and on a cycle.
fn walk(group: &Group, alive: &BTreeSet<u64>, path: &mut Vec<Group>, done: &mut BTreeSet<Group>) -> Result<(), String> {
    if done.contains(group) {
        return Ok(());
    }
    if path.contains(group) {
        return Err(format!("the steps from {group:?} form a cycle, alive {alive:?}: {path:?}"));
    }
    path.push(group.clone());
    for us in group.voting().intersection(alive) {
        let Some(step) = next_step(&group.view(*us, alive), &WANTED) else {
            let settled = group.check_settled(alive);
            settled.map_err(|what| format!("{what}: {group:?}, alive {alive:?}, leader {us}"))?;
            continue;
        };
        if let Step::HandOver(next) = step
            && let Some(Step::HandOver(_)) = next_step(&group.view(next, alive), &WANTED)
        {
            return Err(format!("{next} does not keep the leadership of {group:?}, alive {alive:?}"));
        }
        for next in group.outcomes(step) {
            if !next.has_quorum(alive) {
                return Err(format!("{step:?} of {group:?} loses the quorum, alive {alive:?}"));
            }
            walk(&next, alive, path, done)?;
        }
    }
    path.pop();
    done.insert(group.clone());
    Ok(())
}

/// The subsets of `nodes`, smallest first.
pub(super) fn subsets(nodes: &[u64]) -> Vec<BTreeSet<u64>> {
    let count = 1_u32 << nodes.len();
    let chosen = |bits: u32| {
        let all = nodes.iter().enumerate();
        all.filter(|(at, _)| bits & (1 << at) != 0).map(|(_, node)| *node).collect()
    };
    (0..count).map(chosen).collect()
}

#[test]
fn membership_converges_after_any_interruption() {
    let none = BTreeSet::new();
    let walked = settle_all(&Departures::default(), &none);
    assert!(walked > 5_000, "{walked}");
    let leaves = Departures { leaving: BTreeSet::from([2, 5]), retired: none.clone() };
    let retires = Departures { leaving: BTreeSet::from([2]), retired: BTreeSet::from([2]) };
    for departures in [&leaves, &retires] {
        settle_all(departures, &none);
        settle_all(departures, &BTreeSet::from([1, 4]));
    }
    settle_all(&Departures::default(), &BTreeSet::from([3, 4, 5]));
    settle_all(&Departures::default(), &BTreeSet::from([2, 3, 4, 5]));
}

/// Runs `walk` on every voter configuration of five nodes. Returns the number of states.
fn settle_all(departures: &Departures, preferred: &BTreeSet<u64>) -> usize {
    let all = [1, 2, 3, 4, 5];
    let mut walked = 0;
    for alive in subsets(&all) {
        let mut done = BTreeSet::new();
        for voters in subsets(&all).into_iter().filter(|set| !set.is_empty()) {
            for target in subsets(&all).into_iter().filter(|set| !set.is_empty()) {
                let configs = match target == voters {
                    true => vec![target],
                    false => vec![voters.clone(), target],
                };
                let group = Group {
                    configs,
                    nodes: all.into(),
                    active: all.iter().map(|node| (*node, true)).collect(),
                    departures: departures.clone(),
                    preferred: preferred.clone(),
                };
                if group.has_quorum(&alive) {
                    let outcome = walk(&group, &alive, &mut Vec::new(), &mut done);
                    outcome.unwrap_or_else(|wrong| panic!("{wrong}"));
                }
            }
        }
        walked += done.len();
    }
    walked
}
