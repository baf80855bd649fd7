//! Follows the operations that run on one disk: since when each runs, and how long they take. Drivers record them, because
//! an operation outlasts its caller.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::time::{Clock, Instant};

/// Each operation moves the average by one part in this many.
const SMOOTHING: u32 = 16;
/// For how long after a write its latency says something about the disk.
const FRESH_FOR: Duration = Duration::from_secs(5);

/// The kinds of operations whose times are kept apart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Operation {
    Read,
    Write,
    Sync,
    Other,
}

/// How long the operations of a disk take: moving averages. Zero before the first one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Latency {
    /// Reads of a file.
    pub read: Duration,
    /// Writes to a file.
    pub write: Duration,
    /// Syncs, of files and of the directory.
    pub sync: Duration,
    /// Whether a write or a sync has ended in the last 5 s. A disk that is avoided for its latency keeps its averages.
    pub is_fresh: bool,
}

/// The operations of one disk.
pub struct Operations {
    clock: Clock,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    next: u64,
    /// When each running operation began, oldest first.
    running: BTreeMap<u64, Instant>,
    latency: Latency,
    /// When the last write or sync ended.
    written: Option<Instant>,
}

/// An operation that runs until this is dropped.
pub(super) struct RunningOperation {
    all: Arc<Operations>,
    number: u64,
    kind: Operation,
}

impl Operations {
    pub(super) fn new(clock: Clock) -> Arc<Self> {
        Arc::new(Self { clock, state: Mutex::default() })
    }

    pub(super) fn begin(self: &Arc<Self>, kind: Operation) -> RunningOperation {
        let mut state = self.state.lock();
        let number = state.next;
        state.next += 1;
        state.running.insert(number, self.clock.now());
        RunningOperation { all: Arc::clone(self), number, kind }
    }

    /// How long the oldest operation has been running. Zero if none runs.
    pub(super) fn longest(&self) -> Duration {
        let oldest = self.state.lock().running.first_key_value().map(|(_, begun)| *begun);
        oldest.map_or(Duration::ZERO, |begun| self.clock.now().since(begun))
    }

    /// How many operations have been running for at least `limit`.
    pub(super) fn running_for(&self, limit: Duration) -> usize {
        let now = self.clock.now();
        self.state.lock().running.values().take_while(|begun| now.since(**begun) >= limit).count()
    }

    pub(super) fn latency(&self) -> Latency {
        let state = self.state.lock();
        let is_fresh = state.written.is_some_and(|written| self.clock.now().since(written) < FRESH_FOR);
        Latency { is_fresh, ..state.latency }
    }
}

impl Drop for RunningOperation {
    fn drop(&mut self) {
        let now = self.all.clock.now();
        let mut state = self.all.state.lock();
        let taken = state.running.remove(&self.number).map_or(Duration::ZERO, |begun| now.since(begun));
        if matches!(self.kind, Operation::Write | Operation::Sync) {
            state.written = Some(now);
        }
        let average = match self.kind {
            Operation::Read => &mut state.latency.read,
            Operation::Write => &mut state.latency.write,
            Operation::Sync => &mut state.latency.sync,
            Operation::Other => return,
        };
        *average = match average.is_zero() {
            true => taken,
            false => (*average * (SMOOTHING - 1) + taken) / SMOOTHING,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::ManualTime;

    #[test]
    fn times_are_smoothed_and_the_oldest_operation_counts() {
        let time = ManualTime::default();
        let all = Operations::new(time.clock());
        let millis = Duration::from_millis;
        let hanging = all.begin(Operation::Other);
        for (taken, average) in [(16, 16), (32, 17), (17, 17)] {
            let reading = all.begin(Operation::Read);
            time.advance(millis(taken));
            drop(reading);
            assert_eq!(all.latency().read, millis(average));
        }
        let _young = all.begin(Operation::Write);
        assert_eq!((all.longest(), all.running_for(millis(65)), all.running_for(Duration::ZERO)), (millis(65), 1, 2));
        drop(hanging);
        assert_eq!(all.longest(), Duration::ZERO);
        assert_eq!(all.latency(), Latency { read: millis(17), ..Latency::default() });
    }

    #[test]
    fn the_latency_of_writes_is_fresh_for_a_while() {
        let time = ManualTime::default();
        let all = Operations::new(time.clock());
        drop(all.begin(Operation::Sync));
        assert!(all.latency().is_fresh);
        time.advance(FRESH_FOR);
        drop(all.begin(Operation::Read));
        assert!(!all.latency().is_fresh);
    }
}
