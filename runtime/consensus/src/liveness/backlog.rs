//! Decides whether a member is *behind* in applying the log.
//!
//! Entries differ in cost by a factor of 1,000, so their number alone says little. A member is behind if it has not
//! applied the entries that were committed some time ago.

use std::collections::VecDeque;
use std::time::Duration;

use common::time::Instant;

/// An entry is *due* this long after its commit, plus the allowance.
pub(super) const DUE_AFTER: Duration = Duration::from_secs(1);
/// A member that lacks at most this many due entries is not behind.
const OVERDUE_ENTRIES_MAX: u64 = 32;

/// The number of entries between `applied` and `due`, if a member that lacks so many is behind.
pub(crate) fn overdue_entries(applied: u64, due: u64) -> Option<u64> {
    due.checked_sub(applied).filter(|entries| *entries > OVERDUE_ENTRIES_MAX)
}

/// Samples of the commit index.
#[derive(Default)]
pub(super) struct CommitHistory {
    /// The samples that are not due yet.
    recent: VecDeque<(Instant, u64)>,
    due: u64,
}

impl CommitHistory {
    pub(super) fn record(&mut self, committed: u64, now: Instant, due_after: Duration) {
        self.recent.push_back((now, committed));
        while let Some((_, index)) = self.recent.pop_front_if(|(at, _)| now.since(*at) >= due_after) {
            self.due = index;
        }
    }

    /// The index of the last entry that is due.
    pub(super) fn due(&self) -> u64 {
        self.due
    }
}
