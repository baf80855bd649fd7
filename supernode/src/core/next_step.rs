//! Decides the next step for one version whose locations (the clusters that store it) differ from its bucket's policy.
//!
//! Invariant (P6): a location is released only if enough intact locations remain to satisfy the policy. Their clusters
//! must be reporting and not draining, and must have read them. A silent cluster's location is never released. Once the
//! cluster is dead, another cluster receives an additional copy.
//!
//! The state machine calls this code, so a change in its results needs a new feature level.

use std::cmp::Reverse;

/// How a bucket's files are spread over clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClusterPolicy {
    pub(crate) clusters: u32,
    /// Whether a publication waits for all copies.
    pub(crate) sync: bool,
}

impl Default for ClusterPolicy {
    fn default() -> Self {
        Self { clusters: 1, sync: false }
    }
}

impl ClusterPolicy {
    pub(crate) const fn waits_for_copies(self) -> bool {
        self.sync && self.clusters > 1
    }
}

/// A cluster that is not retired, in relation to one version.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate<'a, Id> {
    pub(crate) id: Id,
    pub(crate) site: &'a str,
    pub(crate) reports: bool,
    /// Whether it has been silent for so long that its copies are supplemented.
    pub(crate) dead: bool,
    pub(crate) draining: bool,
    /// Its relative share of new copies; 0 if it accepts none.
    pub(crate) weight: u32,
    pub(crate) content: CopyState,
    /// Whether it stores, or is about to receive, another part of the same object.
    pub(crate) has_sibling: bool,
}

/// The state of the version in one cluster, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CopyState {
    Absent,
    Damaged,
    Intact,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NextStep<Id> {
    /// Release these locations, if any. The version then matches the policy.
    Release(Vec<Id>),
    Copy {
        source: Id,
        target: Id,
    },
    /// A copy is needed, but no further cluster exists.
    NoTarget {
        source: Id,
    },
    /// Release the `surplus` locations once the `kept` ones have been read.
    Verify {
        kept: Vec<Id>,
        surplus: Vec<Id>,
    },
    /// A location is surplus, but its cluster is silent, or too few of the other clusters are reporting.
    KeepSurplus,
    /// Only retired clusters stored the version.
    Lost,
}

impl<Id> Candidate<'_, Id> {
    fn counts_as_copy(&self) -> bool {
        self.content == CopyState::Intact && !self.draining
    }
}

/// `chance` is a uniformly distributed number that chooses between equally suitable clusters.
pub(crate) fn next_step<Id: Copy + Eq>(clusters: &[Candidate<'_, Id>], wanted: u32, chance: u64) -> NextStep<Id> {
    let holders = || clusters.iter().filter(|one| one.content != CopyState::Absent);
    let Some(source) = holders().max_by_key(|one| (one.reports, one.content)).map(|one| one.id) else {
        return NextStep::Lost;
    };
    let wanted = wanted.max(1) as usize;
    // Without a source, a copy in a dead cluster cannot be supplemented.
    let has_source = holders().any(|one| !one.dead);
    let counted: Vec<_> = holders().filter(|one| one.counts_as_copy() && !(one.dead && has_source)).collect();
    if counted.len() < wanted {
        let target = choose_target(clusters, &counted, chance);
        return target.map_or(NextStep::NoTarget { source }, |target| NextStep::Copy { source, target });
    }
    if holders().count() == wanted {
        return NextStep::Release(Vec::new());
    }
    let mut kept: Vec<_> = counted.into_iter().filter(|one| one.reports).collect();
    if kept.len() < wanted {
        return NextStep::KeepSurplus;
    }
    // Start at a pseudo-random cluster, so that the kept locations of different files are spread over the clusters.
    let first = (chance % kept.len() as u64) as usize;
    kept.rotate_left(first);
    while kept.len() > wanted {
        let in_site = |site| kept.iter().filter(|one| one.site == site).count();
        let most_redundant = kept.iter().min_by_key(|one| Reverse(in_site(one.site))).map(|one| one.id);
        kept.retain(|one| Some(one.id) != most_redundant);
    }
    NextStep::Release(holders().map(|one| one.id).filter(|id| kept.iter().all(|one| one.id != *id)).collect())
}

/// The step that precedes the release of the `surplus` locations, which [`next_step`] has chosen.
pub(crate) fn step_before_release<Id: Copy + Eq>(clusters: &[Candidate<'_, Id>], surplus: &[Id]) -> NextStep<Id> {
    let reporting = clusters.iter().filter(|one| one.content != CopyState::Absent && one.reports);
    let (surplus, kept): (Vec<Id>, Vec<Id>) = reporting.map(|one| one.id).partition(|id| surplus.contains(id));
    if surplus.is_empty() { NextStep::KeepSurplus } else { NextStep::Verify { kept, surplus } }
}

/// Prefers an available cluster, then a site without a copy, then a cluster with a damaged copy, because the intact
/// chunks of that copy need not cross the network, then a cluster with another part of the object. Breaks ties by a
/// weighted random choice.
fn choose_target<Id: Copy>(clusters: &[Candidate<'_, Id>], counted: &[&Candidate<'_, Id>], chance: u64) -> Option<Id> {
    let rank = |one: &Candidate<'_, Id>| {
        (one.weight > 0, counted.iter().all(|held| held.site != one.site), one.content, one.has_sibling)
    };
    let eligible = clusters.iter().filter(|one| !one.draining && !one.counts_as_copy());
    let best_rank = eligible.clone().map(rank).max()?;
    let best = eligible.filter(|one| rank(one) == best_rank).map(|one| (one.id, u64::from(one.weight.max(1))));
    let mut left = chance % best.clone().map(|(_, weight)| weight).sum::<u64>();
    for (id, weight) in best {
        if left < weight {
            return Some(id);
        }
        left -= weight;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::next_step::CopyState::{Absent, Damaged, Intact};

    fn cluster(id: u8, site: &str, content: CopyState) -> Candidate<'_, u8> {
        Candidate { id, site, reports: true, dead: false, draining: false, weight: 10, content, has_sibling: false }
    }

    #[test]
    fn copies_go_to_another_site_in_proportion_to_the_weights() {
        let strong = Candidate { weight: 30, ..cluster(4, "west", Absent) };
        let clusters = [cluster(1, "east", Intact), cluster(2, "east", Absent), cluster(3, "west", Absent), strong];
        let share = |target| {
            (0..400).filter(|chance| next_step(&clusters, 2, *chance) == NextStep::Copy { source: 1, target }).count()
        };
        assert_eq!([2, 3, 4].map(share), [0, 100, 300]);
    }

    #[test]
    fn releasing_a_surplus_location_keeps_both_sites() {
        let clusters = [cluster(1, "east", Intact), cluster(2, "west", Intact), cluster(3, "east", Intact)];
        for chance in 0..3 {
            assert!(matches!(next_step(&clusters, 2, chance), NextStep::Release(ids) if ids == [1] || ids == [3]));
        }
    }

    #[test]
    fn no_combination_of_states_releases_a_needed_location() {
        let state = |id, n: usize| Candidate {
            reports: n & 1 == 0,
            draining: n & 2 == 0,
            ..cluster(id, "", [Absent, Damaged, Intact][n % 12 / 4])
        };
        let mut releases = 0;
        for (n, wanted) in (0..12 * 12 * 12).flat_map(|n| [(n, 1), (n, 2)]) {
            let clusters = [state(1, n), state(2, n / 12), state(3, n / 144)];
            if let NextStep::Release(ids) = next_step(&clusters, wanted, n as u64)
                && !ids.is_empty()
            {
                let kept = clusters.iter().filter(|one| !ids.contains(&one.id));
                let safe = kept.filter(|one| one.content == Intact && one.reports && !one.draining);
                assert_eq!(safe.count(), wanted as usize, "{clusters:?}");
                releases += 1;
            }
        }
        assert!(releases > 100);
    }
}
