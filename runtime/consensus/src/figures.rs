//! A member's counters and gauges, for metrics. Reading them does not block.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The metrics of one member. Totals count from the start of its process.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct GroupFigures {
    /// Entries in the log that are not known to be committed.
    pub commit_lag_entries: u64,
    /// Committed entries that this member has not applied.
    pub apply_lag_entries: u64,
    /// How often this member became the leader.
    pub leaderships: u64,
    /// Bytes of payload appended to the log.
    pub log_bytes: u64,
    /// The number of log transactions. Each takes one fsync.
    pub fsyncs: u64,
    /// The total duration of these transactions.
    pub fsync_time: Duration,
    /// How often this member, as the leader, has finished comparing the tables of the members.
    pub comparisons: u64,
    /// Snapshots that this member has successfully sent to others.
    pub snapshots_sent: u64,
    /// Snapshots that have replaced the state of this member.
    pub snapshots_installed: u64,
    /// Free bytes on the disk of the member, and how many of them are reserved; `None` before they are measured.
    pub space: Option<(u64, u64)>,
    /// The number of queued commands, and the queue's capacity.
    pub proposals: (u64, u64),
}

#[derive(Debug, Default)]
pub(crate) struct Events {
    /// Advances within a batch, unlike the position of the state machine.
    pub(crate) entries_applied: Count,
    pub(crate) leaderships: Count,
    pub(crate) comparisons: Count,
    pub(crate) snapshots_sent: Count,
    pub(crate) snapshots_installed: Count,
}

#[derive(Debug, Default)]
pub(crate) struct Count(AtomicU64);

impl Count {
    pub(crate) fn add(&self, number: u64) {
        self.0.fetch_add(number, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
