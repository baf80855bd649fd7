//! The context in which a command of the cluster's log is applied.

use std::time::Duration;

use common::time::ClusterTime;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

/// The tables and the time with which a command is applied.
#[derive(Clone, Copy)]
pub(crate) struct ApplyContext<'a> {
    /// The transaction of the batch.
    pub(crate) tables: &'a Connection,
    /// Cluster time, the same on every member.
    pub(crate) now: ClusterTime,
}

impl ApplyContext<'_> {
    /// Returns the time `millis` from now, capped at the latest time that the tables can store.
    pub(super) fn deadline_after(self, millis: u64) -> ClusterTime {
        (self.now + Duration::from_millis(millis)).min(ClusterTime::from_millis(NUMBER_MAX))
    }
}
