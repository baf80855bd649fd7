//! Tracks the objects of a tier that are not verified in its replica bucket. The provider copies objects with a delay,
//! so a missing object becomes a fault only after a while.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::time::Instant;

/// Limit on the objects that are remembered (P10). The audit finds the others again.
const OBJECTS_MAX: usize = 100_000;
/// The pause between the checks of an object is its waiting time divided by this number.
const BACKOFF_DIVISOR: u32 = 4;
const PAUSE_MIN: Duration = Duration::from_secs(2);

struct Wait {
    since: Instant,
    next_check: Instant,
}

/// Objects are identified by their numbers.
#[derive(Default)]
pub(crate) struct Unreplicated {
    waits: BTreeMap<u64, Wait>,
    /// The objects in `waits` that are damaged or overdue.
    faults: BTreeSet<u64>,
}

impl Unreplicated {
    pub(crate) fn add(&mut self, object: u64, now: Instant) {
        if self.waits.len() < OBJECTS_MAX {
            self.waits.entry(object).or_insert(Wait { since: now, next_check: now });
        }
    }

    /// Records a failed check. Returns whether the object has now become a fault, by waiting for `lag_max`.
    pub(crate) fn record_failure(&mut self, object: u64, now: Instant, lag_max: Duration) -> bool {
        self.add(object, now);
        let Some(wait) = self.waits.get_mut(&object) else { return false };
        let waited = now.since(wait.since);
        wait.next_check = now + (waited / BACKOFF_DIVISOR).max(PAUSE_MIN);
        waited >= lag_max && self.faults.insert(object)
    }

    pub(crate) fn remove(&mut self, object: u64) {
        self.waits.remove(&object);
        self.faults.remove(&object);
    }

    /// At the limit, this is true for every object.
    pub(crate) fn may_contain(&self, object: u64) -> bool {
        self.waits.contains_key(&object) || self.waits.len() >= OBJECTS_MAX
    }

    /// Up to `limit` objects whose next check is due, the earliest first.
    pub(crate) fn due(&self, now: Instant, limit: usize) -> Vec<u64> {
        let mut due = Vec::from_iter(self.waits.iter().filter(|(_, wait)| wait.next_check <= now));
        due.sort_by_key(|(_, wait)| wait.next_check);
        due.into_iter().take(limit).map(|(object, _)| *object).collect()
    }

    pub(crate) fn count(&self) -> u64 {
        self.waits.len() as u64
    }

    pub(crate) fn count_faults(&self) -> u64 {
        self.faults.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_object_is_checked_less_often_and_becomes_a_fault_once() {
        let at = |seconds| Instant::default() + Duration::from_secs(seconds);
        let mut objects = Unreplicated::default();
        let faults = [0, 59, 60, 80].map(|time| objects.record_failure(1, at(time), Duration::from_secs(60)));
        assert_eq!(faults, [false, false, true, false]);
        objects.add(2, at(90));
        assert_eq!([99, 100].map(|time| objects.due(at(time), 10)), [vec![2], vec![2, 1]]);
        objects.remove(1);
        assert_eq!((objects.count(), objects.count_faults()), (1, 0));
    }
}
