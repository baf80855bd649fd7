//! Tracks which members have little disk space left for their log (P11).
//!
//! Every member measures its own disk and reports the free space to the leader with each reply. A voter with a full
//! disk fails. The group survives that for a minority, as it survives the loss of their disks. The leader therefore
//! refuses commands that add data only while its quorum depends on a voter with less free space than its disk reserve.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use common::time::Instant;
use parking_lot::Mutex;

use crate::machine::SpaceUse;

/// Reports older than this are ignored, because a member that no longer responds is not storing new entries.
const REPORT_AGE_MAX: Duration = Duration::from_secs(10);

/// A member's report about its disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Space {
    pub(crate) free_bytes: u64,
    /// Reserved for commands that free space.
    pub(crate) reserve_bytes: u64,
}

impl Space {
    /// The report for a file system with `available` bytes, and a state machine with `reusable` bytes of free pages.
    /// The log cannot use those pages, so they count only while at least half of the reserve is available on the file
    /// system.
    pub(crate) const fn measured(available: u64, reusable: u64, reserve_bytes: u64) -> Self {
        let free_bytes = if available >= reserve_bytes / 2 { available.saturating_add(reusable) } else { available };
        Self { free_bytes, reserve_bytes }
    }

    /// Whether the free space is below the reserve.
    pub(crate) fn is_below_reserve(self) -> bool {
        !self.allows(SpaceUse::Adds)
    }

    fn allows(self, need: SpaceUse) -> bool {
        match need {
            SpaceUse::Frees => true,
            SpaceUse::Concludes => self.free_bytes >= self.reserve_bytes / 2,
            SpaceUse::Adds => self.free_bytes >= self.reserve_bytes,
        }
    }
}

/// The latest report of each member whose free space is below its reserve, including this member.
#[derive(Debug, Default)]
pub(crate) struct MemberSpace {
    /// Whether `short` has entries. Every proposal reads it, so it is an atomic.
    any: AtomicBool,
    short: Mutex<BTreeMap<u64, (Space, Instant)>>,
    here: Mutex<Option<Space>>,
}

impl MemberSpace {
    pub(crate) fn record_own(&self, node: u64, space: Space, now: Instant) {
        *self.here.lock() = Some(space);
        self.record(node, space, now);
    }

    /// This member's last measurement.
    pub(crate) fn local(&self) -> Option<Space> {
        *self.here.lock()
    }

    pub(crate) fn record(&self, node: u64, space: Space, now: Instant) {
        let enough = space.allows(SpaceUse::Adds);
        if enough && !self.any.load(Ordering::Relaxed) {
            return;
        }
        let mut short = self.short.lock();
        let before = match enough {
            true => short.remove(&node),
            false => short.insert(node, (space, now)),
        };
        self.any.store(!short.is_empty(), Ordering::Relaxed);
        let Space { free_bytes, reserve_bytes } = space;
        match (before.is_some(), enough) {
            (true, true) => tracing::info!(node, free_bytes, "the metadata disk of a member has space again"),
            (false, false) => {
                tracing::error!(node, free_bytes, reserve_bytes, "the metadata disk of a member is nearly full")
            }
            _ => {}
        }
    }

    /// Whether `node` has less free space than its reserve.
    pub(crate) fn is_short(&self, node: u64, now: Instant) -> bool {
        self.any.load(Ordering::Relaxed) && self.lacks_room(node, SpaceUse::Adds, now)
    }

    fn lacks_room(&self, node: u64, need: SpaceUse, now: Instant) -> bool {
        self.short.lock().get(&node).is_some_and(|(space, at)| now.since(*at) < REPORT_AGE_MAX && !space.allows(need))
    }

    /// Returns a voter whose disk has no room for `need`, unless the responding voters with room are a majority. Calls
    /// `voters` only if some member's free space is below its reserve.
    pub(crate) fn blocking_voter(
        &self,
        need: SpaceUse,
        now: Instant,
        voters: impl FnOnce() -> Vec<Voter>,
    ) -> Option<u64> {
        if !self.any.load(Ordering::Relaxed) {
            return None;
        }
        let voters = voters();
        let (short, others): (Vec<&Voter>, Vec<_>) = voters.iter().partition(|it| self.lacks_room(it.node, need, now));
        let able = others.iter().filter(|voter| voter.responds).count();
        short.first().filter(|_| able <= voters.len() / 2).map(|voter| voter.node)
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Voter {
    pub(crate) node: u64,
    pub(crate) responds: bool,
}

#[cfg(test)]
mod tests {
    use common::time::ManualTime;

    use super::*;

    #[test]
    fn free_pages_count_while_half_of_the_reserve_is_available() {
        assert!(Space::measured(60, 39, 100).is_below_reserve());
        assert!(!Space::measured(60, 40, 100).is_below_reserve());
        assert!(Space::measured(49, 1000, 100).is_below_reserve());
    }

    #[test]
    fn commands_are_blocked_only_if_the_quorum_needs_a_full_disk() {
        let time = ManualTime::default();
        let now = || time.clock().now();
        let board = MemberSpace::default();
        let space = |free_bytes| Space { free_bytes, reserve_bytes: 100 };
        let without = |silent, need| {
            board.blocking_voter(need, now(), || {
                Vec::from([1, 2, 3].map(|node| Voter { node, responds: node != silent }))
            })
        };
        let blocking = |need| without(0, need);
        board.record_own(1, space(100), now());
        assert_eq!((board.local(), blocking(SpaceUse::Adds)), (Some(space(100)), None));
        board.record(3, space(0), now());
        board.record(4, space(0), now());
        assert_eq!(blocking(SpaceUse::Adds), None, "a minority and a learner block nothing");
        assert_eq!(without(2, SpaceUse::Adds), Some(3));
        board.record(2, space(50), now());
        assert_eq!(blocking(SpaceUse::Adds), Some(2));
        assert_eq!((blocking(SpaceUse::Concludes), blocking(SpaceUse::Frees)), (None, None));
        board.record(2, space(49), now());
        assert_eq!((blocking(SpaceUse::Concludes), blocking(SpaceUse::Frees)), (Some(2), None));
        board.record(2, space(200), now());
        assert_eq!(blocking(SpaceUse::Adds), None);
        time.advance(REPORT_AGE_MAX);
        assert_eq!(without(2, SpaceUse::Adds), None, "the report has expired");
    }
}
