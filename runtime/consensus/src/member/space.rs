//! Tracks which members have little disk space left for their log (P11).
//!
//! Every member measures its own disk and reports the free space to the leader with each reply. A voter with a full
//! disk fails, and a group that loses its voters one by one loses its quorum. The leader therefore refuses commands
//! that add data while any reachable voter has less free space than its disk reserve.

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
    /// Records this member's own measurement.
    pub(crate) fn record_own(&self, node: u64, space: Space, now: Instant) {
        *self.here.lock() = Some(space);
        self.record(node, space, now);
    }

    /// This member's last measurement.
    pub(crate) fn local(&self) -> Option<Space> {
        *self.here.lock()
    }

    /// Records the report of member `node`.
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
            (false, false) => tracing::error!(
                node,
                free_bytes,
                reserve_bytes,
                "the metadata disk of a member is nearly full: the group refuses commands that add data"
            ),
            _ => {}
        }
    }

    /// Whether `node` would block commands that add data if it were a voter.
    pub(crate) fn is_short(&self, node: u64, now: Instant) -> bool {
        self.voter_short_of_space(SpaceUse::Adds, now, || [node]).is_some()
    }

    /// Returns the first of `voters` whose disk has no room for `need`. Calls `voters` only if some member's free space
    /// is below its reserve.
    pub(crate) fn voter_short_of_space<V>(
        &self,
        need: SpaceUse,
        now: Instant,
        voters: impl FnOnce() -> V,
    ) -> Option<u64>
    where
        V: IntoIterator<Item = u64>,
    {
        if !self.any.load(Ordering::Relaxed) {
            return None;
        }
        let voters = voters();
        let short = self.short.lock();
        voters.into_iter().find(|node| {
            short.get(node).is_some_and(|(space, at)| now.since(*at) < REPORT_AGE_MAX && !space.allows(need))
        })
    }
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
    fn any_voter_short_of_space_blocks_commands_that_add_data() {
        let time = ManualTime::default();
        let now = || time.clock().now();
        let board = MemberSpace::default();
        let space = |free_bytes| Space { free_bytes, reserve_bytes: 100 };
        let way = |need| board.voter_short_of_space(need, now(), || [1, 2, 3]);
        board.record_own(1, space(100), now());
        assert_eq!((board.local(), way(SpaceUse::Adds)), (Some(space(100)), None));
        board.record(3, space(99), now());
        assert_eq!(way(SpaceUse::Adds), Some(3));
        board.record(3, space(50), now());
        assert_eq!(way(SpaceUse::Adds), Some(3));
        assert_eq!((way(SpaceUse::Concludes), way(SpaceUse::Frees)), (None, None));
        board.record(3, space(49), now());
        assert_eq!((way(SpaceUse::Concludes), way(SpaceUse::Frees)), (Some(3), None));
        // The disk of a learner blocks no command.
        assert_eq!(board.voter_short_of_space(SpaceUse::Adds, now(), || [1, 2]), None);
        time.advance(REPORT_AGE_MAX);
        assert_eq!(way(SpaceUse::Adds), None, "its report has expired");
        board.record(3, space(10), now());
        board.record(3, space(200), now());
        assert_eq!(way(SpaceUse::Adds), None);
    }
}
