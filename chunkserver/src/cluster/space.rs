//! The leader's reports on space, from which the supernodes decide whose trash gives way (P8).

use std::collections::BTreeMap;
use std::time::Duration;

use common::time::Instant;
use parking_lot::Mutex;

/// The buckets in one report. The writes to further buckets are not reported.
const BUCKETS_MAX: usize = 1000;
/// How long plans wait for space that is being reclaimed. Clients retry for longer.
const WAIT_MAX: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(crate) struct SpaceDemand(Mutex<State>);

#[derive(Default)]
struct State {
    /// The bytes that were requested since the last heartbeat, by bucket.
    written: BTreeMap<String, u64>,
    is_reclaiming: bool,
    /// When the first plan since the last successful one found no room.
    full_since: Option<Instant>,
}

impl SpaceDemand {
    pub(crate) fn record_write(&self, bucket: &str, bytes: u64) {
        let written = &mut self.0.lock().written;
        if let Some(sum) = written.get_mut(bucket) {
            *sum = sum.saturating_add(bytes);
        } else if written.len() < BUCKETS_MAX {
            written.insert(bucket.to_owned(), bytes);
        }
    }

    /// Returns the writes for the next heartbeat.
    pub(crate) fn take_writes(&self) -> BTreeMap<String, u64> {
        std::mem::take(&mut self.0.lock().written)
    }

    pub(crate) fn set_reclaiming(&self, is_reclaiming: bool) {
        self.0.lock().is_reclaiming = is_reclaiming;
    }

    pub(crate) fn record_room(&self) {
        self.0.lock().full_since = None;
    }

    /// Whether a plan that has found no room should be retried.
    pub(crate) fn should_wait(&self, now: Instant) -> bool {
        let state = &mut *self.0.lock();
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
