//! Dates the commands that this supernode proposes.

use common::time::Clock;
use parking_lot::Mutex;
use proto::mounts::nanos;

#[derive(Debug)]
pub(crate) struct ProposalClock {
    clock: Clock,
    last_nanos: Mutex<i64>,
}

impl ProposalClock {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, last_nanos: Mutex::new(0) }
    }

    /// Nanoseconds since 1970, rounded up to the next millisecond. No two calls return the same time.
    pub(super) fn next_nanos(&self) -> i64 {
        let last = &mut *self.last_nanos.lock();
        let now = nanos(self.clock.wall().as_millis().saturating_add(1));
        let is_same_millisecond = (0..nanos(1)).contains(&(*last - now));
        *last = if is_same_millisecond { last.saturating_add(1) } else { now };
        *last
    }
}
