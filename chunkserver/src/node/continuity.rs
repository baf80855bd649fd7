//! [`Continuity`]: the epochs of a group through which its cluster time is known not to have fallen behind.
//!
//! A new leader continues from an earlier time after an outage, and up to 30 minutes earlier after a power failure of a
//! quiet group. An expired ticket or grant would then be valid again, so a node refuses those of the epochs before
//! (P9). It also refuses those of the epochs before its own start, about which it knows nothing. Clients ask for new
//! ones.

use std::time::Duration;

use common::ids::Epoch;
use common::time::{ClusterTime, Instant};

/// How far an election may set cluster time back against this node's clock without ending tickets and grants.
const LAG_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Default)]
pub(super) struct Continuity {
    first: Epoch,
    latest: Option<Reading>,
}

#[derive(Clone, Copy)]
struct Reading {
    epoch: Epoch,
    time: ClusterTime,
    at: Instant,
}

impl Continuity {
    /// Records that the group had reached `time` in `epoch` when this node's clock showed `at`.
    pub(super) fn record(&mut self, epoch: Epoch, time: ClusterTime, at: Instant) {
        let is_continuous = self.latest.is_some_and(|latest| {
            let expected = latest.time + at.since(latest.at);
            epoch == latest.epoch || (epoch > latest.epoch && time + LAG_MAX >= expected)
        });
        if !is_continuous {
            self.first = epoch;
        }
        self.latest = Some(Reading { epoch, time, at });
    }

    /// Whether an expiry time that was set in `epoch` can be compared with the current time.
    pub(super) fn covers(&self, epoch: Epoch) -> bool {
        epoch >= self.first
    }

    pub(super) fn latest_epoch(&self) -> Option<Epoch> {
        self.latest.map(|latest| latest.epoch)
    }
}
