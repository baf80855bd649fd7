//! Chooses the cluster for a new file.
//!
//! Two candidates are drawn at random from the clusters that can take the file, and the less loaded candidate gets the
//! file ("the power of two choices", Mitzenmacher 2001). A cluster's load is its bytes in flight, including this file,
//! divided by its strength. Strength is the product of the fractions of free disk, idle CPU and free memory. Files
//! assigned since the last heartbeat count as in flight. Clusters therefore receive files in proportion to their
//! strength, even when many uploads open between two heartbeats.

use std::time::Duration;

use common::error::Kind;
use common::random::Random;
use common::units::ByteCount;
use proto::error::ErrorCode;
use proto::names::v1::Load;

use crate::core::refusal::Refusal;

/// The size assumed for a file of unknown size when computing load.
pub(crate) const ASSUMED_BYTES: u64 = 64 << 20;
/// The minimum size that a file adds to the load: even an empty file costs a seal and a publication.
pub(crate) const FILE_BYTES_MIN: u64 = 1 << 20;

/// Lower bound on the idle fraction of CPU or memory. The measurements are brief samples, and a busy cluster still
/// makes progress. With this bound, an idle cluster gets four times as many bytes as a busy cluster, instead of all
/// bytes.
const IDLE_MIN: f64 = 0.25;
/// Lower limit of a cluster's strength, so that the load is always a finite number.
const STRENGTH_MIN: f64 = 0.01;

/// The state of a cluster according to its last heartbeat.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Candidate<Id> {
    pub(crate) id: Id,
    /// Time since its last heartbeat.
    pub(crate) silent_for: Duration,
    /// Whether the cluster itself accepts new files.
    pub(crate) accepts_files: bool,
    /// Whether the cluster refuses new files for lack of space.
    pub(crate) is_full: bool,
    /// CPU utilization, in thousandths.
    pub(crate) cpu_permille: u32,
    /// Memory utilization, in thousandths.
    pub(crate) memory_permille: u32,
    /// Total disk space.
    pub(crate) capacity_bytes: u64,
    /// Disk space left for new data.
    pub(crate) free_bytes: u64,
    /// The size of the new files that fit.
    pub(crate) room_bytes: u64,
    /// Bytes in flight to the cluster: the bytes that it reports, plus assigned files that it does not know about yet.
    pub(crate) in_flight_bytes: u64,
    /// The part of `in_flight_bytes` that comes from known sizes. Only this part needs free space, so that an assumed
    /// size never causes a refusal.
    pub(crate) known_in_flight_bytes: u64,
}

/// The rules by which clusters are chosen.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Policy {
    /// A cluster that has been silent for longer than this is skipped.
    pub(crate) silence_max: Duration,
    /// Disk usage, in thousandths, above which a cluster gets no new files.
    pub(crate) high_water_permille: u32,
}

impl Policy {
    /// The space above the high-water mark. The files of other programs shrink the disks, and do not count as usage.
    pub(crate) fn reserve_bytes(self, load: &Load) -> u64 {
        let usable = u128::from(load.used_bytes) + u128::from(load.free_bytes);
        (usable * u128::from(1000_u32.saturating_sub(self.high_water_permille)) / 1000) as u64
    }
}

/// Chooses one of `candidates` for a file of `size_hint` bytes (`None`: unknown).
/// Errors: no cluster can take the file. The kind is `Full` if an available cluster lacks room, or if a cluster has
/// recently reported that it is full. Otherwise the kind is `Retry`.
pub(crate) fn choose<Id: Copy>(
    candidates: &[Candidate<Id>],
    size_hint: Option<u64>,
    policy: Policy,
    random: &Random,
) -> Result<Id, Refusal> {
    let mut usable: Vec<&Candidate<Id>> = candidates.iter().filter(|one| one.is_available(policy)).collect();
    let is_full = |one: &Candidate<Id>| one.is_full && one.silent_for <= policy.silence_max;
    if usable.is_empty() && !candidates.iter().any(is_full) {
        return Err(Refusal::no_available_cluster());
    }
    usable.retain(|candidate| candidate.has_room(size_hint));
    let (first, second) = draw_two(&usable, random).ok_or_else(|| no_space(size_hint))?;
    let bytes = load_bytes(size_hint);
    Ok(if second.load(bytes) < first.load(bytes) { second.id } else { first.id })
}

/// Keeps only the preferred `candidates`, if one of them can take a file of `size_hint` bytes.
pub(crate) fn prefer<Id>(
    candidates: &mut Vec<Candidate<Id>>,
    size_hint: Option<u64>,
    policy: Policy,
    is_preferred: impl Fn(&Id) -> bool,
) {
    if candidates.iter().any(|one| is_preferred(&one.id) && one.can_take(size_hint, policy)) {
        candidates.retain(|one| is_preferred(&one.id));
    }
}

/// Why a cluster gets no new files, not even small files. Returns `None` if the cluster gets files. Every user sees the
/// reason, so the text contains no amounts, which would reveal other users' uploads (P9).
pub(crate) fn refusal_reason<Id>(candidate: &Candidate<Id>, policy: Policy) -> Option<String> {
    if candidate.silent_for > policy.silence_max {
        return Some(format!("no heartbeat for {} s", candidate.silent_for.as_secs()));
    }
    if !candidate.accepts_files {
        return Some("it refuses new files without giving a reason".to_owned());
    }
    if candidate.capacity_bytes == 0 {
        return Some("its nodes have not reported their disks yet".to_owned());
    }
    let full = !candidate.has_room(Some(FILE_BYTES_MIN));
    full.then(|| {
        let reserved = 1000_u32.saturating_sub(policy.high_water_permille) / 10;
        format!("its disks are full; only the reserve of {reserved} % is left")
    })
}

/// The bytes that a file of `size_hint` bytes adds to the load.
pub(crate) fn load_bytes(size_hint: Option<u64>) -> u64 {
    size_hint.map_or(ASSUMED_BYTES, |size| size.max(FILE_BYTES_MIN))
}

fn no_space(size_hint: Option<u64>) -> Refusal {
    let what = match size_hint {
        None => "the file".to_owned(),
        Some(0) => "even an empty file".to_owned(),
        Some(size) => ByteCount::new(size).to_string(),
    };
    Refusal::new(Kind::Full, ErrorCode::NoSpace, format!("no cluster has room for {what}"))
        .hint("delete files, or add disks or a cluster; `dbfs status` shows what holds the space")
}

/// Draws two candidates, which differ if there are at least two.
fn draw_two<'a, T>(from: &[&'a T], random: &Random) -> Option<(&'a T, &'a T)> {
    let count = from.len() as u64;
    let first = random.below(count);
    let second = (first + 1 + random.below(count.saturating_sub(1))) % count.max(1);
    let at = |index: u64| from.get(usize::try_from(index).ok()?).copied();
    Some((at(first)?, at(second)?))
}

impl<Id> Candidate<Id> {
    /// Whether the cluster is available and has room for a file of `size_hint` bytes.
    pub(crate) fn can_take(&self, size_hint: Option<u64>, policy: Policy) -> bool {
        self.is_available(policy) && self.has_room(size_hint)
    }

    /// A cluster with no known disks is still starting. It counts as unavailable, not as full.
    fn is_available(&self, policy: Policy) -> bool {
        self.accepts_files && self.silent_for <= policy.silence_max && self.capacity_bytes > 0
    }

    /// Whether the file and the known bytes in flight fit.
    fn has_room(&self, size_hint: Option<u64>) -> bool {
        self.room_bytes > self.known_in_flight_bytes.saturating_add(size_hint.unwrap_or(0))
    }

    /// The cluster's strength, between [`STRENGTH_MIN`] and 1.
    pub(crate) fn strength(&self) -> f64 {
        let free = if self.capacity_bytes == 0 { 0.0 } else { self.free_bytes as f64 / self.capacity_bytes as f64 };
        let idle = |permille: u32| (1.0 - f64::from(permille.min(1000)) / 1000.0).max(IDLE_MIN);
        let strength = free.min(1.0) * idle(self.cpu_permille) * idle(self.memory_permille);
        strength.max(STRENGTH_MIN)
    }

    fn load(&self, bytes: u64) -> f64 {
        (self.in_flight_bytes as f64 + bytes as f64) / self.strength()
    }
}

#[cfg(test)]
mod tests;
