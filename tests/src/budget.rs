//! Limits the number of server processes that the tests of one binary run at the same time.
//!
//! The limit is a weighted semaphore that admits tests in arrival order. Two exceptions prevent deadlocks. A test that
//! already holds a reservation never waits, and a reservation above the limit is granted when no other reservation is
//! held.

use std::collections::VecDeque;
use std::sync::LazyLock;
use std::thread::ThreadId;

use parking_lot::{Condvar, Mutex};

/// Servers are idle during most of a test, so many of them can share a core.
const PROCESSES_PER_CORE: u32 = 18;
/// The environment variable that overrides the limit.
const VARIABLE: &str = "DBFS_TEST_PROCESSES";

static BUDGET: LazyLock<Budget> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u32);
    let limit = std::env::var(VARIABLE).map(|text| text.parse().expect("DBFS_TEST_PROCESSES is a number"));
    Budget::new(limit.unwrap_or(PROCESSES_PER_CORE * cores))
});

/// Blocks until the calling test may start `processes` more processes.
///
/// [`Installation`](crate::Installation) and [`isolate`](crate::isolate) call this. A test needs its own call only if
/// it starts servers in another way, or generates a load that uses whole cores.
pub fn reserve(processes: u32) -> Reservation<'static> {
    BUDGET.reserve(processes)
}

/// A share of the process limit. Dropping it releases the share.
#[must_use]
pub struct Reservation<'a> {
    budget: &'a Budget,
    share: Share,
}

#[derive(Clone, Copy, PartialEq)]
struct Share {
    /// Each test runs on its own thread.
    test: ThreadId,
    processes: u32,
}

struct Budget {
    limit: u32,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    held: Vec<Share>,
    waiting: VecDeque<Share>,
}

impl Budget {
    fn new(limit: u32) -> Self {
        Self { limit, state: Mutex::default(), changed: Condvar::new() }
    }

    fn reserve(&self, processes: u32) -> Reservation<'_> {
        let share = Share { test: std::thread::current().id(), processes };
        let mut state = self.state.lock();
        if state.held.iter().all(|held| held.test != share.test) {
            state.waiting.push_back(share);
            self.changed.wait_while(&mut state, |state| {
                let used: u32 = state.held.iter().map(|held| held.processes).sum();
                state.waiting.front() != Some(&share) || (used > 0 && used + processes > self.limit)
            });
            state.waiting.pop_front();
            self.changed.notify_all();
        }
        state.held.push(share);
        Reservation { budget: self, share }
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        let mut state = self.budget.state.lock();
        if let Some(at) = state.held.iter().position(|held| *held == self.share) {
            state.held.swap_remove(at);
        }
        self.budget.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wait::until;

    #[test]
    fn tests_wait_in_arrival_order_but_a_holder_never_waits() {
        let budget = Budget::new(10);
        std::thread::scope(|scope| {
            let first = budget.reserve(6);
            // The second waiter would fit, but must not overtake the first waiter, whose request exceeds the limit.
            for (waiting, processes) in [(1, 11), (2, 1)] {
                let budget = &budget;
                scope.spawn(move || drop(budget.reserve(processes)));
                until("the test to wait", || budget.state.lock().waiting.len() == waiting);
            }
            let second = budget.reserve(6);
            assert_eq!(budget.state.lock().waiting.len(), 2);
            drop((first, second));
        });
        assert!(budget.state.lock().held.is_empty());
    }
}
