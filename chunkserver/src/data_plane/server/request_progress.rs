//! Tracks the progress of a connection's unanswered requests. Forwarding payload and queuing for admission both count
//! as progress. The connection sends PROGRESS frames, so that the client does not mistake a slow delegate or a long
//! queue for a node that hangs.
//!
//! Invariant: only actual progress is reported. If a delegate or a disk hangs, the PROGRESS frames stop.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use common::time::Clock;
use proto::bulk::activity::Activity;

/// The progress counters of one connection. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct RequestProgress(Arc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    steps: AtomicU64,
    queued: AtomicUsize,
    /// Whether responses are being written.
    writing: AtomicBool,
}

/// Marks a request as waiting, for example for admission, until this guard is dropped.
pub(crate) struct QueuedGuard(RequestProgress);

impl RequestProgress {
    pub(crate) fn record_step(&self) {
        self.0.steps.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn mark_queued(&self) -> QueuedGuard {
        self.0.queued.fetch_add(1, Ordering::Relaxed);
        QueuedGuard(self.clone())
    }

    pub(super) fn steps(&self) -> u64 {
        self.0.steps.load(Ordering::Relaxed)
    }

    pub(super) fn has_queued(&self) -> bool {
        self.0.queued.load(Ordering::Relaxed) > 0
    }

    pub(super) fn set_writing(&self, is_writing: bool) {
        self.0.writing.store(is_writing, Ordering::Relaxed);
    }

    pub(super) fn is_writing(&self) -> bool {
        self.0.writing.load(Ordering::Relaxed)
    }

    /// Awaits `work`, and records progress whenever the connection to the delegate (`from`) transfers bytes.
    pub(crate) async fn relay_progress<T>(
        &self,
        from: &Activity,
        clock: &Clock,
        period: Duration,
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = std::pin::pin!(work);
        let mut seen = from.moved();
        loop {
            tokio::select! {
                biased;
                done = &mut work => return done,
                () = clock.sleep(period) => {}
            }
            let now = from.moved();
            if now != seen {
                seen = now;
                self.record_step();
            }
        }
    }
}

impl Drop for QueuedGuard {
    fn drop(&mut self) {
        self.0.0.queued.fetch_sub(1, Ordering::Relaxed);
    }
}
