//! Runs queries on blocking threads, in FIFO order and with limited concurrency.
//!
//! A thread that finishes a query starts the next one itself. With a semaphore instead, each permit would sit idle
//! until the runtime polls the waiting task. On a busy member that takes far longer than a single-row lookup.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::blocking::spawn_blocking;

type Query = Box<dyn FnOnce() + Send>;

/// A queue with its threads. Clones share both.
#[derive(Clone)]
pub(super) struct QueryLane(Arc<Mutex<State>>);

struct State {
    running_max: usize,
    running: usize,
    waiting: VecDeque<Query>,
    closed: bool,
}

impl QueryLane {
    pub(super) fn new(running_max: usize) -> Self {
        Self(Arc::new(Mutex::new(State { running_max, running: 0, waiting: VecDeque::new(), closed: false })))
    }

    /// Runs `query` once a thread is free. Drops it if the lane is closed first.
    pub(super) fn submit(&self, query: impl FnOnce() + Send + 'static) {
        {
            let mut state = self.0.lock();
            if state.closed {
                return;
            }
            state.waiting.push_back(Box::new(query));
            if state.running == state.running_max {
                return;
            }
            state.running += 1;
        }
        let lane = self.clone();
        spawn_blocking(move || {
            while let Some(query) = lane.next() {
                // After a panic the reply channel closes, which tells the caller.
                let _ = catch_unwind(AssertUnwindSafe(query));
            }
        });
    }

    /// Takes the next query. If there is none, the calling thread must exit.
    fn next(&self) -> Option<Query> {
        let mut state = self.0.lock();
        let next = state.waiting.pop_front();
        state.running -= usize::from(next.is_none());
        next
    }

    /// Drops queued queries and rejects new ones. Running queries continue.
    pub(super) fn close(&self) {
        let waiting = {
            let mut state = self.0.lock();
            state.closed = true;
            std::mem::take(&mut state.waiting)
        };
        drop(waiting);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn thread_runs_queued_queries_without_the_runtime() {
        let lane = QueryLane::new(1);
        let (ended, answers) = mpsc::sync_channel(100);
        for number in 0..100 {
            let ended = ended.clone();
            lane.submit(move || ended.send(number).unwrap());
        }
        // This blocks the only thread of the runtime.
        assert!(answers.iter().take(100).eq(0..100));
    }

    #[tokio::test]
    async fn concurrency_is_limited_and_a_panic_frees_its_slot() {
        let lane = QueryLane::new(2);
        let (ended, answers) = mpsc::sync_channel(2);
        let (first, third) = (Arc::new(Mutex::new(())), Arc::new(AtomicBool::new(false)));
        let held = first.lock();
        for _ in 0..2 {
            lane.submit(|| panic!("as the test asked"));
            let (first, ended) = (Arc::clone(&first), ended.clone());
            lane.submit(move || {
                ended.send(()).unwrap();
                drop(first.lock());
            });
        }
        answers.recv().unwrap();
        answers.recv().unwrap();
        let begun = Arc::clone(&third);
        lane.submit(move || begun.store(true, Ordering::SeqCst));
        assert_eq!(lane.0.lock().running, 2);
        lane.close();
        drop(held);
        while lane.0.lock().running > 0 {
            tokio::task::yield_now().await;
        }
        assert!(!third.load(Ordering::SeqCst), "the lane was closed before the query started");
    }
}
