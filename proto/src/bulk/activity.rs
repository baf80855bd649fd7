//! Counts the bytes that move on a connection, to tell a slow link from a dead one.
//!
//! The data plane has no deadline for a whole frame, because a slow link may miss such a deadline. A wait times out
//! only when no byte has moved for the whole timeout. A completed socket write does not show that the peer has received
//! the bytes. The side that receives payload therefore sends periodic PROGRESS frames, which the sender counts as
//! activity.
//!
//! Invariant: only payload triggers PROGRESS. If both sides are waiting for each other, neither receives anything, so
//! they time out.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use common::time::Clock;

/// How many times a wait checks for activity within its time limit.
const CHECKS_PER_LIMIT: u32 = 8;

/// The bytes that one connection has moved so far. Clones share the counters.
#[derive(Clone, Debug, Default)]
pub struct Activity(Arc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    read: AtomicU64,
    written: AtomicU64,
    payload: AtomicU64,
    /// The bytes received on all connections to the same node.
    total_read: OnceLock<Arc<AtomicU64>>,
}

impl Activity {
    /// Bytes received, of every kind.
    pub fn read(&self) -> u64 {
        self.0.read.load(Ordering::Relaxed)
    }

    /// Bytes that moved in either direction.
    pub fn moved(&self) -> u64 {
        self.read().wrapping_add(self.0.written.load(Ordering::Relaxed))
    }

    /// Bytes of payload received.
    pub fn payload(&self) -> u64 {
        self.0.payload.load(Ordering::Relaxed)
    }

    /// Also counts received bytes in `total` from now on.
    pub(super) fn add_reads_to(&self, total: Arc<AtomicU64>) {
        self.0.total_read.get_or_init(|| total);
    }

    pub(super) fn add_read(&self, bytes: usize) {
        if let Some(total) = self.0.total_read.get() {
            total.fetch_add(bytes as u64, Ordering::Relaxed);
        }
        self.0.read.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn add_written(&self, bytes: usize) {
        self.0.written.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn add_payload(&self, bytes: usize) {
        self.0.payload.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

/// Waits for `work` as long as `count` keeps changing. Returns `None` once `count` has not changed for `limit`. This
/// timeout may fire late, by up to an eighth of `limit`. Calls `on_check` several times per `limit`, even if nothing
/// moves.
pub async fn while_moving<T>(
    clock: &Clock,
    limit: Duration,
    count: impl Fn() -> u64,
    work: impl Future<Output = T>,
    mut on_check: impl FnMut(),
) -> Option<T> {
    let mut work = std::pin::pin!(work);
    let mut inactivity = InactivityCounter::new(count());
    loop {
        tokio::select! {
            biased;
            done = &mut work => return Some(done),
            () = clock.sleep(check_interval(limit)) => {}
        }
        on_check();
        if inactivity.record_idle_check(count()) {
            return None;
        }
    }
}

/// The time between two checks of a wait with `limit`.
pub(super) fn check_interval(limit: Duration) -> Duration {
    (limit / CHECKS_PER_LIMIT).max(Duration::from_millis(1))
}

/// Counts the checks in a row that found no activity.
#[derive(Debug)]
pub(super) struct InactivityCounter {
    seen: u64,
    idle_checks: u32,
}

impl InactivityCounter {
    pub(super) const fn new(seen: u64) -> Self {
        Self { seen, idle_checks: 0 }
    }

    /// Records one check; returns whether the limit is reached.
    pub(super) const fn record_idle_check(&mut self, now: u64) -> bool {
        if now != self.seen {
            self.seen = now;
            self.idle_checks = 0;
            return false;
        }
        self.idle_checks += 1;
        self.idle_checks > CHECKS_PER_LIMIT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Advances time in small steps until `waiting` has ended.
    async fn run_to_end<T>(time: &common::time::ManualTime, waiting: impl Future<Output = T>) -> (T, Duration) {
        let begun = time.clock().now();
        let mut waiting = std::pin::pin!(waiting);
        loop {
            tokio::select! {
                biased;
                done = &mut waiting => return (done, time.clock().now().since(begun)),
                () = tokio::task::yield_now() => time.advance(Duration::from_millis(10)),
            }
        }
    }

    #[tokio::test]
    async fn stall_timeout_fires_only_without_progress() {
        let time = common::time::ManualTime::default();
        let clock = time.clock();
        let activity = Activity::default();
        let limit = Duration::from_secs(1);
        // Ten bytes, one every 0.9 s: nine times the limit in total.
        let trickle = async {
            for _ in 0..10 {
                clock.sleep(Duration::from_millis(900)).await;
                activity.add_read(1);
            }
            "arrived"
        };
        let waiting = while_moving(&clock, limit, || activity.moved(), trickle, || {});
        assert_eq!(run_to_end(&time, waiting).await.0, Some("arrived"));

        let stuck = std::future::pending::<()>();
        let waiting = while_moving(&clock, limit, || activity.moved(), stuck, || {});
        let (outcome, took) = run_to_end(&time, waiting).await;
        assert_eq!(outcome, None);
        assert!(took >= limit && took < limit * 2, "{took:?}");
    }
}
