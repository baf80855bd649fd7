//! The signs of life of an upload's cluster, and whether the upload has given that cluster up.
//!
//! Invariant (P15): a held upload has the only copy of its chunks, so it keeps its cluster while that may return.

use std::time::Duration;

use common::time::Instant;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

pub(super) struct Liveness {
    state: Mutex<State>,
    /// One permit: of the operations that wait for the cluster, only the oldest examines it.
    pub(super) watcher: Semaphore,
}

#[derive(Default)]
struct State {
    /// When a node last acknowledged bytes of a chunk.
    progressed: Instant,
    /// When the leader last answered a probe.
    answered: Instant,
    /// Several attempts at one chunk have failed since the last progress, so the leader's answers prove nothing.
    has_failing_chunk: bool,
    is_held: bool,
    is_given_up: bool,
}

impl Liveness {
    pub(super) fn new() -> Self {
        Self { state: Mutex::default(), watcher: Semaphore::new(1) }
    }

    pub(super) fn record_progress(&self, now: Instant) {
        let mut state = self.state.lock();
        state.progressed = now;
        state.has_failing_chunk = false;
    }

    pub(super) fn record_answer(&self, now: Instant) {
        self.state.lock().answered = now;
    }

    pub(super) fn record_failing_chunk(&self) {
        self.state.lock().has_failing_chunk = true;
    }

    /// How long an operation that began at `begun` has seen no progress.
    pub(super) fn stall(&self, begun: Instant, now: Instant) -> Duration {
        now.since(begun.max(self.state.lock().progressed))
    }

    /// How long that operation has seen no sign of life.
    pub(super) fn silence(&self, begun: Instant, now: Instant) -> Duration {
        let state = self.state.lock();
        let answered = if state.has_failing_chunk { begun } else { state.answered };
        now.since(begun.max(state.progressed).max(answered))
    }

    /// Holds the upload. That has no effect if it has already given up its cluster.
    pub(super) fn hold(&self) {
        self.state.lock().is_held = true;
    }

    /// Gives up the cluster, and returns whether this call did. `is_final` means that waiting can save no chunk.
    pub(super) fn give_up(&self, is_final: bool) -> bool {
        let mut state = self.state.lock();
        (is_final || !state.is_held) && !std::mem::replace(&mut state.is_given_up, true)
    }

    pub(super) fn is_given_up(&self) -> bool {
        self.state.lock().is_given_up
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::new(Duration::from_secs(seconds))
    }

    #[test]
    fn progress_ends_a_silence_and_so_does_an_answer_unless_chunks_fail() {
        let liveness = Liveness::new();
        let silence = || liveness.silence(at(10), at(20)).as_secs();
        assert_eq!(silence(), 10);
        liveness.record_answer(at(19));
        assert_eq!((silence(), liveness.stall(at(10), at(20)).as_secs()), (1, 10));
        liveness.record_failing_chunk();
        assert_eq!(silence(), 10);
        liveness.record_progress(at(20));
        assert_eq!(silence(), 0);
    }

    #[test]
    fn held_upload_gives_up_only_a_cluster_that_cannot_return() {
        let liveness = Liveness::new();
        liveness.hold();
        assert!(!liveness.give_up(false) && !liveness.is_given_up());
        assert!(liveness.give_up(true) && liveness.is_given_up());
        assert!(!liveness.give_up(true), "a failover counts once");
    }
}
