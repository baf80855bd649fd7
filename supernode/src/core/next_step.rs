//! Decides the next step for one version whose locations (the clusters that store it) differ from its bucket's policy.
//!
//! Invariant (P6): a location is released only if enough intact locations remain to satisfy the policy. Their clusters
//! must be reporting and not draining, and must have read them. A silent cluster's location is never released. Once the
//! cluster is dead, another cluster receives an additional copy. The remaining locations span as many failure domains
//! as all locations did, as far as the policy and the bucket's place permit.
//!
//! The state machine calls this code, so a change in its results needs a new feature level.

use std::cmp::Reverse;
use std::collections::BTreeSet;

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

/// The copies that one version needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    pub(crate) clusters: u32,
    /// The failure domains that they must span, if there are so many. `None`: further domains are only preferred.
    pub(crate) domains: Option<u32>,
    /// Whether a publication waits for them. A copy in a domain that has one is then no substitute, even for a while.
    pub(crate) is_held: bool,
}

/// A cluster that is not retired, in relation to one version.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate<'a, Id> {
    pub(crate) id: Id,
    pub(crate) domain: &'a str,
    pub(crate) reports: bool,
    /// Whether it has been silent for so long that its copies are supplemented.
    pub(crate) dead: bool,
    pub(crate) draining: bool,
    /// Its relative share of new copies; 0 if it accepts none.
    pub(crate) weight: u32,
    pub(crate) content: CopyState,
    /// Whether it stores, or is about to receive, another part of the same object.
    pub(crate) has_sibling: bool,
    /// Whether the bucket's place lets it store the version.
    pub(crate) is_allowed: bool,
    /// Whether a copy there is expected to survive as many failures as the copies that must leave their clusters.
    pub(crate) is_tolerant: bool,
    /// Whether its copy is the first to be released, although it counts.
    pub(crate) is_released_first: bool,
    /// Higher for a later copy.
    pub(crate) sequence: u64,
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

/// The copies of a move. Each of the `new` ones must survive as many failures as each of the `old` ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Replacement<Id> {
    pub(crate) old: Vec<Id>,
    pub(crate) new: Vec<Id>,
}

impl<Id> Candidate<'_, Id> {
    pub(crate) const fn may_keep_copy(&self) -> bool {
        self.is_allowed && !self.draining
    }

    pub(crate) fn has_copy(&self) -> bool {
        self.content != CopyState::Absent
    }

    fn counts_as_copy(&self) -> bool {
        self.content == CopyState::Intact && self.may_keep_copy()
    }
}

/// Whether `wanted` intact copies exist, although some may be in clusters that they must leave.
pub(crate) fn has_enough_copies<Id>(clusters: &[Candidate<'_, Id>], wanted: u32) -> bool {
    clusters.iter().filter(|one| one.content == CopyState::Intact && !one.dead).count() >= wanted as usize
}

fn domains<'a, 'b: 'a, Id: 'a>(clusters: impl Iterator<Item = &'a Candidate<'b, Id>>) -> BTreeSet<&'b str> {
    clusters.map(|one| one.domain).collect()
}

fn required_domains<Id>(clusters: &[Candidate<'_, Id>], demand: Demand) -> usize {
    let Some(least) = demand.domains else { return 0 };
    let present = domains(clusters.iter().filter(|one| one.has_copy())).len();
    // A drain is no order to give up a domain.
    let possible = domains(clusters.iter().filter(|one| one.is_allowed && (!one.draining || one.has_copy()))).len();
    present.max(least as usize).min(possible).min(demand.clusters as usize)
}

/// `chance` is a uniformly distributed number that chooses between equally suitable clusters.
pub(crate) fn next_step<Id: Copy + Eq>(clusters: &[Candidate<'_, Id>], demand: Demand, chance: u64) -> NextStep<Id> {
    let holders = || clusters.iter().filter(|one| one.has_copy());
    let Some(source) = holders().max_by_key(|one| (one.reports, one.content)).map(|one| one.id) else {
        return NextStep::Lost;
    };
    let copy_to =
        |target: Option<Id>| target.map_or(NextStep::NoTarget { source }, |target| NextStep::Copy { source, target });
    let wanted = demand.clusters.max(1) as usize;
    let required = required_domains(clusters, demand);
    // Without a source, a copy in a dead cluster cannot be supplemented.
    let has_source = holders().any(|one| !one.dead);
    let counted: Vec<_> = holders().filter(|one| one.counts_as_copy() && !(one.dead && has_source)).collect();
    let eligible = || clusters.iter().filter(|one| one.may_keep_copy() && !one.counts_as_copy());
    if counted.len() < wanted {
        // A missing copy goes to any available cluster, and to another domain later. A move can wait for that domain.
        let used = domains(counted.iter().copied());
        let insists = used.len() < required && (demand.is_held || has_enough_copies(clusters, demand.clusters));
        return copy_to(choose_target(eligible().collect(), &used, insists, chance));
    }
    let used = domains(holders().filter(|one| one.counts_as_copy()));
    if used.len() < required {
        let elsewhere = eligible().filter(|one| !used.contains(one.domain));
        return copy_to(choose_target(elsewhere.collect(), &used, true, chance));
    }
    if let Some(target) = choose_tolerant_target(clusters, &counted, wanted, chance) {
        return NextStep::Copy { source, target };
    }
    if holders().count() == wanted {
        return NextStep::Release(Vec::new());
    }
    let mut kept: Vec<_> = counted.into_iter().filter(|one| one.reports).collect();
    if kept.len() < wanted || domains(kept.iter().copied()).len() < required {
        return NextStep::KeepSurplus;
    }
    // Start at a pseudo-random cluster, which decides between equals.
    let first = (chance % kept.len() as u64) as usize;
    kept.rotate_left(first);
    while kept.len() > wanted {
        let redundancy = |one: &Candidate<'_, Id>| {
            let in_domain = kept.iter().filter(|other| other.domain == one.domain).count();
            (in_domain > 1, one.is_released_first, !one.is_tolerant, in_domain, one.sequence)
        };
        let most_redundant = kept.iter().min_by_key(|one| Reverse(redundancy(one))).map(|one| one.id);
        kept.retain(|one| Some(one.id) != most_redundant);
    }
    NextStep::Release(holders().map(|one| one.id).filter(|id| kept.iter().all(|one| one.id != *id)).collect())
}

/// The step that precedes the release of the `surplus` locations, which [`next_step`] has chosen.
pub(crate) fn step_before_release<Id: Copy + Eq>(clusters: &[Candidate<'_, Id>], surplus: &[Id]) -> NextStep<Id> {
    let reporting = clusters.iter().filter(|one| one.has_copy() && one.reports);
    let (surplus, kept): (Vec<Id>, Vec<Id>) = reporting.map(|one| one.id).partition(|id| surplus.contains(id));
    if surplus.is_empty() { NextStep::KeepSurplus } else { NextStep::Verify { kept, surplus } }
}

/// Compares the `kept` locations with as many of the oldest intact ones. `old` is empty if no copy has moved.
pub(crate) fn replacement<Id: Copy + Eq>(
    clusters: &[Candidate<'_, Id>],
    kept: &[Id],
    surplus: &[Id],
) -> Replacement<Id> {
    let oldest = oldest_intact(clusters, kept.len());
    Replacement {
        old: surplus.iter().copied().filter(|id| oldest.contains(id)).collect(),
        new: kept.iter().copied().filter(|id| !oldest.contains(id)).collect(),
    }
}

fn oldest_intact<Id: Copy>(clusters: &[Candidate<'_, Id>], count: usize) -> Vec<Id> {
    let mut intact = Vec::from_iter(clusters.iter().filter(|one| one.content == CopyState::Intact));
    intact.sort_by_key(|one| one.sequence);
    intact.iter().take(count).map(|one| one.id).collect()
}

/// An available cluster whose copy can replace a new one among the `counted` that is not tolerant.
fn choose_tolerant_target<Id: Copy + Eq>(
    clusters: &[Candidate<'_, Id>],
    counted: &[&Candidate<'_, Id>],
    wanted: usize,
    chance: u64,
) -> Option<Id> {
    if counted.iter().all(|one| one.is_tolerant) {
        return None;
    }
    let oldest = oldest_intact(clusters, wanted);
    let (staying, weak): (Vec<&Candidate<'_, Id>>, Vec<_>) =
        counted.iter().copied().partition(|one| one.is_tolerant || oldest.contains(&one.id));
    if staying.len() >= wanted {
        return None;
    }
    let used = domains(staying.into_iter());
    let vacated = domains(weak.into_iter());
    let eligible = clusters.iter().filter(|one| {
        let keeps_domains = !used.contains(one.domain) || vacated.contains(one.domain);
        one.may_keep_copy() && !one.counts_as_copy() && one.is_tolerant && one.weight > 0 && keeps_domains
    });
    choose_target(eligible.collect(), &used, false, chance)
}

/// Prefers a domain that is not `used` if the caller `insists`, then a tolerant cluster, then an available one, then a
/// domain that is not used, then a cluster with a damaged copy, because the intact chunks of that copy need not cross
/// the network, then a cluster with another part of the object. Breaks ties by a weighted random choice.
fn choose_target<Id: Copy>(
    eligible: Vec<&Candidate<'_, Id>>,
    used: &BTreeSet<&str>,
    insists: bool,
    chance: u64,
) -> Option<Id> {
    let rank = |one: &Candidate<'_, Id>| {
        let is_elsewhere = !used.contains(one.domain);
        (
            insists && is_elsewhere,
            one.is_tolerant && !one.dead,
            one.weight > 0,
            is_elsewhere,
            one.content,
            one.has_sibling,
        )
    };
    let best_rank = eligible.iter().copied().map(rank).max()?;
    let best = eligible.into_iter().filter(|one| rank(one) == best_rank);
    let best = Vec::from_iter(best.map(|one| (one.id, u64::from(one.weight.max(1)))));
    let mut left = chance % best.iter().map(|(_, weight)| weight).sum::<u64>();
    for (id, weight) in best {
        if left < weight {
            return Some(id);
        }
        left -= weight;
    }
    None
}

#[cfg(test)]
mod tests;
