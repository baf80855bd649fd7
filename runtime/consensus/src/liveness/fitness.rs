//! Decides from the members' reports which members cannot serve as the leader.
//!
//! Every leader applies the same rule to itself and to its successor, so leadership does not move back and forth.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A disk is stalled if a write has waited this long, plus the allowance.
pub(crate) const STALLED_AFTER: Duration = Duration::from_secs(2);
/// A stalled disk makes its member unfit only if the disks of a majority are this many times faster.
const SLOWER_FACTOR: u32 = 4;

/// A member's observations of its links and its disk.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Report {
    /// The members that it cannot connect to.
    pub(crate) unreachable: BTreeSet<u64>,
    /// How long it has been waiting for its log or its tables to be written, or for its log to be read.
    pub(crate) write_wait: Duration,
    /// How long its slow log writes took recently.
    pub(crate) sync: Duration,
}

/// Whether `node` has a working disk, and connections in both directions with a majority of `voters`.
pub(crate) fn is_fit(node: u64, voters: &BTreeSet<u64>, reports: &BTreeMap<u64, Report>, allowance: Duration) -> bool {
    let Some(own) = reports.get(&node) else {
        return false;
    };
    let is_connected = |voter: &u64| {
        !own.unreachable.contains(voter) && reports.get(voter).is_none_or(|other| !other.unreachable.contains(&node))
    };
    is_majority(voters, is_connected) && !is_stalled(own, voters, reports, allowance)
}

/// Whether the member with the report `own` waits for its disk, while a majority of `voters` does not. A voter without
/// a report counts toward that majority, because it may be cut off from this member only.
pub(super) fn is_stalled(
    own: &Report,
    voters: &BTreeSet<u64>,
    reports: &BTreeMap<u64, Report>,
    allowance: Duration,
) -> bool {
    let is_much_faster = |voter: &u64| {
        reports.get(voter).is_some_and(|other| other.write_wait.max(other.sync) < own.write_wait / SLOWER_FACTOR)
    };
    own.write_wait > STALLED_AFTER + allowance
        && voters.iter().any(is_much_faster)
        && is_majority(voters, |voter| is_much_faster(voter) || !reports.contains_key(voter))
}

/// Whether more than half of `voters` pass `test`.
pub(crate) fn is_majority(voters: &BTreeSet<u64>, test: impl Fn(&u64) -> bool) -> bool {
    voters.iter().filter(|voter| test(voter)).count() * 2 > voters.len()
}
