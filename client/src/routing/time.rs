//! The cluster time of the names group, extrapolated from the last answer with the monotonic clock.

use std::time::Duration;

use common::time::{Clock, ClusterTime, Instant};
use parking_lot::Mutex;

/// The longest extrapolation before the client asks a supernode again. The limit is needed because cluster time stops
/// while there is no leader, and the extrapolated time would run ahead of it.
const COUNTED_MAX: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct NamesClock(Mutex<Option<(ClusterTime, Instant)>>);

impl NamesClock {
    /// Stores the `time` from a supernode's answer.
    pub(super) fn set(&self, time: ClusterTime, clock: &Clock) {
        *self.0.lock() = Some((time, clock.now()));
    }

    /// The cluster time now; `None` if the client must ask a supernode.
    pub(super) fn now(&self, clock: &Clock) -> Option<ClusterTime> {
        let (time, at) = (*self.0.lock())?;
        let elapsed = clock.now().since(at);
        (elapsed <= COUNTED_MAX).then(|| time + elapsed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::time::ManualTime;

    #[test]
    fn cluster_time_is_extrapolated_for_a_limited_period() {
        let time = ManualTime::default();
        let clock = time.clock();
        let names = NamesClock::default();
        assert_eq!(names.now(&clock), None);
        names.set(ClusterTime::from_millis(5_000), &clock);
        time.advance(Duration::from_secs(2));
        assert_eq!(names.now(&clock), Some(ClusterTime::from_millis(7_000)));
        time.advance(COUNTED_MAX);
        assert_eq!(names.now(&clock), None);
    }
}
