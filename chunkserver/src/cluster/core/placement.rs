//! Chooses the primary and the delegate of a chunk.
//!
//! Invariants: two copies are never on one node (P1). A node is never chosen if it is not live, refuses writes, is full
//! or is on the avoid list. Placement prefers different zones first, then different hosts, then nodes in a common copy
//! set ([`super::copy_sets`]). A chunk is therefore placed outside the copy sets if that puts its copies in different
//! zones. Among equal nodes the choice is random, weighted by free disk space, CPU and memory. A node whose disk is far
//! slower than the other disks gets very few chunks, as with slow node detection in HDFS.
//!
//! The weights also give each node a share of the bytes in flight. A node above its share is rarely chosen, so busy
//! links are loaded evenly, and a slow link gets fewer chunks.
//!
//! A working path takes precedence over all of these preferences. However, a reported fault never rules a placement
//! out, so a wrong report cannot stop uploads (P16).

use std::sync::Arc;
use std::time::Duration;

use common::ids::NodeId;
use common::random::Random;
use common::units::CHUNK_BYTES_MAX;

use super::copy_sets::{CopySets, Domain, closeness};
use super::data_paths::DataPaths;

/// A node's weight is halved this many times for each chunk by which it exceeds its share of the bytes in flight.
const HALVINGS_PER_CHUNK: f64 = 8.0;
/// Smaller chunks count as this long, because their cost is the sync and not the transfer.
const CHUNK_BYTES_MIN: u64 = 1 << 20;
/// Weights above this fraction of the highest get equal shares, so that noise in the loads does not move chunks.
const EQUAL_SHARE_FROM: f64 = 0.75;
/// Minimum of each weight factor, so that a busy node can still be chosen.
const HEADROOM_MIN: f64 = 0.02;
/// The same for a node's share of the bytes in flight. Between busy nodes, the ratio of the headrooms is mostly noise.
const SHARE_HEADROOM_MIN: f64 = 0.3;
/// A disk is slow if a synced write takes at least this long, and at least [`SLOW_TIMES_USUAL`] times the
/// median latency of the candidates.
const SLOW_FROM: Duration = Duration::from_millis(150);
const SLOW_TIMES_USUAL: u32 = 8;
/// The weight factor of a slow disk. It still gets a few chunks, so that its recovery is noticed.
const SLOW_WEIGHT: f64 = 0.005;

/// A node that may be chosen: live, with a heartbeat to this leader, accepting writes.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Candidate {
    pub(crate) domain: Domain,
    /// Busy CPU in thousandths; 0 if the node has not measured it yet.
    pub(crate) cpu_permille: u32,
    /// Used memory in thousandths.
    pub(crate) memory_permille: u32,
    /// Free bytes for new data, minus the bytes already planned for the node.
    pub(crate) free_bytes: u64,
    /// Bytes planned for the node that it has yet to receive.
    pub(crate) in_flight_bytes: u64,
    /// Latency of a write plus a sync on the disk that would get the chunk; zero if the disk has no recent writes.
    pub(crate) disk_latency: Duration,
}

/// The nodes chosen for a chunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Placement {
    pub(crate) primary: NodeId,
    /// Stores the second copy.
    pub(crate) delegate: Option<NodeId>,
}

impl Placement {
    pub(crate) fn nodes(self) -> impl Iterator<Item = NodeId> {
        [Some(self.primary), self.delegate].into_iter().flatten()
    }
}

/// Why no nodes can be chosen.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Refusal {
    /// Fewer candidates than copies.
    #[error("only {available} of the {needed} nodes that a chunk needs are writable")]
    NotEnoughNodes {
        /// Nodes that could be chosen.
        available: usize,
        needed: usize,
    },
    /// Enough nodes, but too little free space.
    #[error("fewer than {needed} nodes have room for {bytes} more bytes")]
    NoSpace { needed: usize, bytes: u64 },
}

/// The nodes and links that a chunk avoids.
#[derive(Clone, Debug, Default)]
pub(crate) struct Avoided {
    /// These nodes are never chosen.
    pub(crate) nodes: Vec<NodeId>,
    /// The sender cannot connect to these nodes.
    pub(crate) primaries: Vec<NodeId>,
    pub(crate) paths: Arc<DataPaths>,
    /// The sender's machine. The primary is on it if possible, which saves one transfer.
    pub(crate) hosts_other_than: Option<String>,
}

/// The drawbacks of a placement, the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
struct Drawbacks {
    broken_links: u8,
    impaired_nodes: u8,
    /// Faults have left the primary with a closer delegate than it would otherwise have, or with none.
    is_less_spread: bool,
}

/// Chooses two nodes for a chunk of `length` bytes. If `needed` is 1 and only one node is available, chooses
/// only that node.
/// Errors: too few nodes, or too little free space.
pub(crate) fn place(
    candidates: &[Candidate],
    sets: &CopySets,
    needed: usize,
    length: u64,
    avoid: &Avoided,
    random: &Random,
) -> Result<Placement, Refusal> {
    let allowed: Vec<&Candidate> =
        candidates.iter().filter(|candidate| !avoid.nodes.contains(&candidate.domain.node)).collect();
    let roomy: Vec<&Candidate> = allowed.iter().copied().filter(|candidate| candidate.free_bytes >= length).collect();
    if roomy.len() < needed {
        return Err(if allowed.len() < needed {
            Refusal::NotEnoughNodes { available: allowed.len(), needed }
        } else {
            Refusal::NoSpace { needed, bytes: length }
        });
    }
    let mut primaries = roomy.clone();
    let mut tried = Vec::new();
    let chooser = Chooser { length, random };
    while let Some(primary) = chooser.choose(&local_nodes(&primaries, avoid)).or_else(|| chooser.choose(&primaries)) {
        let (drawbacks, placement) = choose_delegate(&primary.domain, &roomy, sets, needed, avoid, chooser);
        if drawbacks == Drawbacks::default() {
            return Ok(placement);
        }
        tried.push((drawbacks, placement));
        primaries.retain(|other| other.domain.node != placement.primary);
    }
    let best = tried.into_iter().min_by_key(|(drawbacks, _)| *drawbacks);
    best.map(|(_, placement)| placement).ok_or(Refusal::NotEnoughNodes { available: 0, needed })
}

/// Returns the best placement with the given primary.
fn choose_delegate(
    primary: &Domain,
    candidates: &[&Candidate],
    sets: &CopySets,
    needed: usize,
    avoid: &Avoided,
    chooser: Chooser<'_>,
) -> (Drawbacks, Placement) {
    let is_cut = |other: &Candidate| avoid.paths.is_broken(primary.node, other.domain.node);
    let is_impaired = |other: &Candidate| avoid.paths.is_impaired(other.domain.node);
    let near = |other: &Candidate| closeness(primary, &other.domain);
    let rank = |other: &Candidate| {
        let is_non_partner = !sets.are_partners(primary.node, other.domain.node);
        (is_cut(other), is_impaired(other), near(other), is_non_partner)
    };
    let others = || candidates.iter().copied().filter(|other| other.domain.node != primary.node);
    let best = others().map(rank).min();
    let delegates: Vec<&Candidate> = others().filter(|other| Some(rank(other)) == best).collect();
    let delegate = chooser.choose(&delegates).filter(|other| needed > 1 || !(is_cut(other) || is_impaired(other)));
    let drawbacks = Drawbacks {
        broken_links: u8::from(avoid.primaries.contains(&primary.node)) + u8::from(delegate.is_some_and(is_cut)),
        impaired_nodes: u8::from(avoid.paths.is_impaired(primary.node)) + u8::from(delegate.is_some_and(is_impaired)),
        is_less_spread: delegate.map(near) != others().filter(|other| !is_impaired(other)).map(near).min(),
    };
    (drawbacks, Placement { primary: primary.node, delegate: delegate.map(|other| other.domain.node) })
}

/// Gives nodes that have just started the mean CPU load of the others. On busy machines they would otherwise look idle,
/// and receive nearly every chunk.
pub(crate) fn estimate_unmeasured_load(candidates: &mut [Candidate]) {
    let measured = candidates.iter().map(|candidate| candidate.cpu_permille.min(1000)).filter(|load| *load > 0);
    let mean = measured.clone().sum::<u32>().checked_div(measured.count() as u32).unwrap_or(0);
    for candidate in candidates.iter_mut().filter(|candidate| candidate.cpu_permille == 0) {
        candidate.cpu_permille = mean;
    }
}

/// The candidates on the sender's machine, except those that are slow or have less than half of the most free space.
fn local_nodes<'a>(candidates: &[&'a Candidate], avoid: &Avoided) -> Vec<&'a Candidate> {
    let Some(host) = &avoid.hosts_other_than else { return Vec::new() };
    let norms = Norms::of(candidates);
    let suits = |it: &&Candidate| {
        it.domain.host == *host && it.free_bytes >= norms.most_free / 2 && it.disk_latency < norms.slow_from
    };
    candidates.iter().copied().filter(suits).collect()
}

/// The values with which each candidate is compared.
struct Norms {
    most_free: u64,
    slow_from: Duration,
}

impl Norms {
    fn of(candidates: &[&Candidate]) -> Self {
        let most_free = candidates.iter().map(|candidate| candidate.free_bytes).max().unwrap_or(0);
        let mut latencies: Vec<Duration> = candidates.iter().map(|candidate| candidate.disk_latency).collect();
        latencies.sort_unstable();
        let usual = latencies.get(latencies.len().saturating_sub(1) / 2).copied().unwrap_or_default();
        Self { most_free, slow_from: usual.saturating_mul(SLOW_TIMES_USUAL).max(SLOW_FROM) }
    }

    /// A CPU or memory headroom below `headroom_min` counts as that much.
    fn weight(&self, candidate: &Candidate, headroom_min: f64) -> f64 {
        let share = |permille: u32| (1.0 - f64::from(permille.min(1000)) / 1000.0).max(headroom_min);
        // A disk takes no new files once it lacks room for the largest chunk. All disks should get there together.
        let usable = |free_bytes: u64| free_bytes.saturating_sub(CHUNK_BYTES_MAX) as f64;
        let space = (usable(candidate.free_bytes) / usable(self.most_free).max(1.0)).max(HEADROOM_MIN);
        let disk = if candidate.disk_latency >= self.slow_from { SLOW_WEIGHT } else { 1.0 };
        disk * space * share(candidate.cpu_permille) * share(candidate.memory_permille).sqrt()
    }
}

/// Chooses nodes for a chunk of `length` bytes.
#[derive(Clone, Copy)]
struct Chooser<'a> {
    length: u64,
    random: &'a Random,
}

impl Chooser<'_> {
    /// Picks one of `candidates` at random by weight, or returns `None` if there are none.
    fn choose<'a>(self, candidates: &[&'a Candidate]) -> Option<&'a Candidate> {
        let weights = self.weights(candidates);
        let mut point = self.random.unit() * weights.iter().sum::<f64>();
        for (candidate, weight) in candidates.iter().zip(&weights) {
            point -= weight;
            if point < 0.0 {
                return Some(candidate);
            }
        }
        candidates.last().copied()
    }

    fn weights(self, candidates: &[&Candidate]) -> Vec<f64> {
        let norms = Norms::of(candidates);
        let weights: Vec<f64> = candidates.iter().map(|it| norms.weight(it, SHARE_HEADROOM_MIN)).collect();
        let share_max = weights.iter().copied().fold(0.0, f64::max) * EQUAL_SHARE_FROM;
        let shares: f64 = weights.iter().map(|weight| weight.min(share_max)).sum();
        let in_flight: f64 = candidates.iter().map(|candidate| candidate.in_flight_bytes as f64).sum();
        let excess_of = |(candidate, weight): (&&Candidate, &f64)| {
            let share = in_flight * weight.min(share_max) / shares;
            (candidate.in_flight_bytes as f64 - share) / self.length.max(CHUNK_BYTES_MIN) as f64
        };
        let excesses: Vec<f64> = candidates.iter().zip(&weights).map(excess_of).collect();
        let least = excesses.iter().copied().fold(0.0, f64::min);
        let reduce = |(candidate, excess): (&&Candidate, f64)| {
            norms.weight(candidate, HEADROOM_MIN) * ((least - excess) * HALVINGS_PER_CHUNK).exp2()
        };
        candidates.iter().zip(excesses).map(reduce).collect()
    }
}

#[cfg(test)]
mod tests;
