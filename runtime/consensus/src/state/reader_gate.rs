//! The gate that every query passes. It counts running queries, and delays new ones while SQLite needs a moment
//! without readers.
//!
//! SQLite can reset its write-ahead log only while no reader is active. While the gate is *held* (closed), no query
//! begins. When the last running query ends, the gate requests a checkpoint, so that the reset does not have to wait
//! for another commit.
//!
//! Invariants: no query waits here for longer than [`HOLD_MAX`]. Readers that this gate does not count, such as a
//! snapshot copy, never delay a query.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use common::time::{Clock, Instant};
use parking_lot::Mutex;
use tokio::sync::watch;

/// The longest time for which new queries wait.
const HOLD_MAX: Duration = Duration::from_secs(1);
/// How long the gate stays open after a hold that ended without a complete checkpoint.
const REST: Duration = Duration::from_secs(4);

pub(crate) struct ReaderGate {
    clock: Clock,
    state: Mutex<HoldState>,
    /// Whether new queries wait.
    held: watch::Sender<bool>,
    /// How often the gate was held.
    holds: AtomicU64,
    /// Requests a checkpoint.
    ask: Box<dyn Fn() + Send + Sync>,
}

#[derive(Default)]
struct HoldState {
    /// Number of running queries.
    running: usize,
    /// When the current hold began; `None` if new queries need not wait.
    since: Option<Instant>,
    /// The gate is not held again before this time.
    rest_until: Option<Instant>,
}

/// A running query. The gate counts the query until this guard is dropped.
pub(super) struct RunningQuery(Arc<ReaderGate>);

impl ReaderGate {
    /// Creates a gate that calls `ask` whenever new queries are waiting and the last running query ends.
    pub(super) fn new(clock: Clock, ask: impl Fn() + Send + Sync + 'static) -> Self {
        Self {
            clock,
            state: Mutex::default(),
            held: watch::Sender::new(false),
            holds: AtomicU64::new(0),
            ask: Box::new(ask),
        }
    }

    /// Lets a query begin: at once, or when the hold ends.
    pub(super) async fn enter(self: &Arc<Self>) -> RunningQuery {
        if self.try_begin() {
            return RunningQuery(Arc::clone(self));
        }
        let mut held = self.held.subscribe();
        let opened = async {
            while !self.try_begin() {
                // Cannot fail: `self` owns the sender.
                let _ = held.wait_for(|held| !held).await;
            }
        };
        if self.clock.timeout(HOLD_MAX, opened).await.is_none() {
            self.end_long_hold();
            self.state.lock().running += 1;
        }
        RunningQuery(Arc::clone(self))
    }

    fn try_begin(&self) -> bool {
        let mut state = self.state.lock();
        let free = state.since.is_none();
        state.running += usize::from(free);
        free
    }

    /// Makes new queries wait, unless a recent hold ended without a complete checkpoint. Returns whether they wait.
    pub(super) fn hold(&self) -> bool {
        self.end_long_hold();
        let now = self.clock.now();
        let mut state = self.state.lock();
        if state.since.is_some() {
            return true;
        }
        if state.rest_until.is_some_and(|until| now < until) {
            return false;
        }
        state.since = Some(now);
        self.holds.fetch_add(1, Ordering::Relaxed);
        self.held.send_replace(true);
        true
    }

    /// Whether new queries wait.
    pub(super) fn is_held(&self) -> bool {
        self.state.lock().since.is_some()
    }

    /// Whether new queries are waiting and no query is running. If a checkpoint is incomplete in this state, it was
    /// blocked by a reader that the gate does not count.
    fn is_drained(&self) -> bool {
        let state = self.state.lock();
        state.since.is_some() && state.running == 0
    }

    /// Runs `checkpoint`, which returns whether it completed. Afterwards new queries may begin, unless the checkpoint
    /// was incomplete and a running query may have blocked it.
    pub(super) fn run_checkpoint<E>(&self, checkpoint: impl FnOnce() -> Result<bool, E>) -> Result<bool, E> {
        let clear = self.is_drained();
        let complete = checkpoint()?;
        match complete {
            true => self.release(),
            false if clear => self.abandon_hold(),
            false => {}
        }
        Ok(complete)
    }

    /// Ends the hold. The gate may be held again at any time.
    pub(super) fn release(&self) {
        let mut state = self.state.lock();
        state.rest_until = None;
        if state.since.take().is_some() {
            self.held.send_replace(false);
        }
    }

    /// Ends the hold. The gate is not held again for [`REST`].
    fn abandon_hold(&self) {
        self.start_cooldown(&mut self.state.lock());
    }

    fn end_long_hold(&self) {
        let now = self.clock.now();
        let mut state = self.state.lock();
        if state.since.is_some_and(|since| now.since(since) >= HOLD_MAX) {
            self.start_cooldown(&mut state);
        }
    }

    fn start_cooldown(&self, state: &mut HoldState) {
        if state.since.take().is_some() {
            state.rest_until = Some(self.clock.now() + REST);
            self.held.send_replace(false);
        }
    }

    pub(crate) fn hold_count(&self) -> u64 {
        self.holds.load(Ordering::Relaxed)
    }
}

impl Drop for RunningQuery {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.running = state.running.saturating_sub(1);
        let last = state.running == 0 && state.since.is_some();
        drop(state);
        if last {
            (self.0.ask)();
        }
    }
}

#[cfg(test)]
mod tests {
    use common::task;
    use common::time::ManualTime;

    use super::*;

    fn gate() -> (ManualTime, Arc<ReaderGate>, Arc<AtomicU64>) {
        let time = ManualTime::default();
        let asked = Arc::new(AtomicU64::new(0));
        let count = Arc::clone(&asked);
        let ask = move || {
            count.fetch_add(1, Ordering::SeqCst);
        };
        let gate = Arc::new(ReaderGate::new(time.clock(), ask));
        (time, gate, asked)
    }

    #[tokio::test]
    async fn last_query_to_finish_triggers_the_pending_checkpoint() {
        let (_time, gate, asked) = gate();
        drop(gate.enter().await);
        assert_eq!(asked.load(Ordering::SeqCst), 0, "nobody waits");
        let (one, other) = (gate.enter().await, gate.enter().await);
        assert!(gate.hold());
        assert!(!gate.is_drained());
        let waiting = task::spawn({
            let gate = Arc::clone(&gate);
            async move { gate.enter().await }
        });
        drop(one);
        tokio::task::yield_now().await;
        assert_eq!(asked.load(Ordering::SeqCst), 0, "one query is still running");
        drop(other);
        assert_eq!(asked.load(Ordering::SeqCst), 1);
        assert!(gate.is_drained() && !waiting.is_finished());
        gate.release();
        drop(waiting.await.unwrap());
        assert!(gate.hold(), "no pause after a successful hold");
    }

    #[tokio::test]
    async fn endless_query_blocks_others_only_until_the_hold_expires() {
        let (time, gate, _asked) = gate();
        let endless = gate.enter().await;
        assert!(gate.hold());
        let waiting = task::spawn({
            let gate = Arc::clone(&gate);
            async move { gate.enter().await }
        });
        while gate.held.receiver_count() == 0 {
            tokio::task::yield_now().await;
        }
        time.advance(HOLD_MAX);
        drop(waiting.await.unwrap());
        assert!(!gate.hold(), "the gate pauses after an unsuccessful hold");
        time.advance(REST);
        assert!(gate.hold());
        drop(endless);
    }

    #[tokio::test]
    async fn uncounted_reader_does_not_block_queries() {
        let (_time, gate, _asked) = gate();
        assert!(gate.hold());
        assert!(gate.is_drained());
        gate.abandon_hold();
        drop(gate.enter().await);
        assert!(!gate.hold(), "the gate pauses after an unsuccessful hold");
    }
}
