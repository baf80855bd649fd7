//! The leader's reports on space, from which the supernodes decide whose trash gives way (P8).

use std::collections::BTreeSet;
use std::time::Duration;

use common::ids::UploadId;
use common::time::Instant;
use parking_lot::Mutex;

use crate::node::stored_bytes::StoredBytes;

/// The refused uploads in one report.
const REFUSALS_MAX: usize = 1000;
/// How long plans wait for space that is being reclaimed. Clients retry for longer.
const WAIT_MAX: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(crate) struct SpaceDemand {
    /// The sum of the nodes' reports.
    pub(crate) stored: StoredBytes,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The uploads that have found no room since the last heartbeat.
    refused: BTreeSet<UploadId>,
    is_reclaiming: bool,
    /// When the first plan since the last successful one found no room.
    full_since: Option<Instant>,
}

impl SpaceDemand {
    pub(crate) fn record_refusal(&self, upload: UploadId) {
        let refused = &mut self.state.lock().refused;
        if refused.len() < REFUSALS_MAX {
            refused.insert(upload);
        }
    }

    /// Returns the upload ids for the next heartbeat.
    pub(crate) fn take_refusals(&self) -> Vec<u64> {
        std::mem::take(&mut self.state.lock().refused).into_iter().map(|upload| upload.get()).collect()
    }

    pub(crate) fn set_reclaiming(&self, is_reclaiming: bool) {
        self.state.lock().is_reclaiming = is_reclaiming;
    }

    pub(crate) fn record_room(&self) {
        self.state.lock().full_since = None;
    }

    /// Whether a plan that has found no room should be retried.
    pub(crate) fn should_wait(&self, now: Instant) -> bool {
        let state = &mut *self.state.lock();
        state.is_reclaiming && now.since(*state.full_since.get_or_insert(now)) < WAIT_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plans_wait_only_while_space_is_being_reclaimed_and_not_for_long() {
        let space = SpaceDemand::default();
        let at = Instant::new;
        assert!(!space.should_wait(at(Duration::ZERO)));
        space.set_reclaiming(true);
        assert!(space.should_wait(at(WAIT_MAX)));
        assert!(!space.should_wait(at(2 * WAIT_MAX)));
        space.record_room();
        assert!(space.should_wait(at(2 * WAIT_MAX)));
    }
}
