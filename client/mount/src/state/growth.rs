//! The state of a file that programs write at its end.

use std::sync::Arc;
use std::time::Duration;

use common::time::Instant;
use tokio::sync::Mutex;

/// The pause after an interim store, as a multiple of its duration. Such stores then take at most 5 % of the time,
/// even if each has to send the whole file.
const PAUSE_FACTOR: u32 = 20;

/// The writes that need not ask the supernodes for their limits.
#[derive(Default)]
pub(crate) struct Allowance {
    pub(crate) until: Instant,
    /// `Budgets::revision` at the time of the answer.
    pub(crate) revision: u64,
    /// How much the files may still grow in all.
    pub(crate) growth_bytes: u64,
    pub(crate) file_bytes_max: u64,
}

#[derive(Default)]
pub(crate) struct Growth {
    /// Since the last `close` or `fsync`, a program has done something else than write at or after the end.
    pub(crate) is_edited: bool,
    /// When the next interim store begins. `None` until the timer has noticed the changes.
    pub(crate) due: Option<Instant>,
    /// Whether the timer's interim store is running.
    pub(crate) is_storing: bool,
    last_duration: Duration,
    /// The size that the quotas allowed before the last interim store. `None` unless the file replaces other content.
    pub(crate) room_bytes: Option<u64>,
    /// The size for which a call has claimed room, until it has changed the file. Otherwise 0.
    pub(crate) admitted_size: u64,
    /// Replaces the directory's allowance if the file has hard links, which other quotas may limit.
    pub(crate) own_allowance: Option<Box<Allowance>>,
    /// The kernel may have split the last append, and its rest is expected until this time.
    pub(crate) unfinished_until: Option<Instant>,
    /// The kernel may have cached the last page, with zeros after the end of the file.
    pub(crate) is_end_cached: bool,
    /// Appends wait while a reader holds this.
    pub(crate) gate: Arc<Mutex<()>>,
}

impl Growth {
    /// Schedules the next interim store. One slow store, as in an election, does not delay it.
    pub(crate) fn finish_store(&mut self, begun: Instant, now: Instant, interval: Duration) {
        let duration = now.since(begun);
        let pause = std::mem::replace(&mut self.last_duration, duration).min(duration) * PAUSE_FACTOR;
        // A `close` or an `fsync` has ended the schedule meanwhile, if there is none.
        self.due = self.due.map(|_| begun + interval.max(pause));
        self.is_storing = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeatedly_slow_stores_are_spaced_out() {
        let at = |seconds| Instant::default() + Duration::from_secs(seconds);
        let mut growth = Growth { due: Some(at(0)), ..Growth::default() };
        let due = [3, 2, 0].map(|seconds| {
            growth.finish_store(at(0), at(seconds), Duration::from_secs(5));
            growth.due.unwrap()
        });
        assert_eq!(due, [5, 40, 5].map(at));
    }
}
