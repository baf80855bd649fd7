//! Adds under-replicated chunks to the [repair queue](crate::cluster::repair::queue), and keeps them up to date.

use std::collections::BTreeSet;

use common::ids::AttemptId;
use common::time::Instant;

use super::Repairs;
use crate::cluster::repair::queue::ChunkDeficit;

impl Repairs {
    /// Queues the chunks of a new version. If the queue is full, the survey finds them later.
    pub(crate) fn enqueue_sealed(&self, chunks: Vec<ChunkDeficit>, now: Instant) {
        let queue = &mut self.state.lock().queue;
        for chunk in chunks {
            if !queue.has_room() {
                self.request_survey();
                return;
            }
            queue.add(chunk.attempt, chunk.deficit, now);
        }
    }

    /// Queues a whole page of the survey. Check [`Repairs::has_room`] before reading the page.
    pub(crate) fn enqueue_surveyed(&self, chunks: Vec<ChunkDeficit>, now: Instant) {
        let queue = &mut self.state.lock().queue;
        for chunk in chunks {
            queue.add(chunk.attempt, chunk.deficit, now);
        }
    }

    /// Counts chunks as under-replicated, but does not copy those that can wait for their disk to return.
    pub(crate) fn defer(&self, chunks: Vec<ChunkDeficit>, now: Instant) {
        let queue = &mut self.state.lock().queue;
        for chunk in chunks {
            queue.defer(chunk.attempt, chunk.deficit, now);
        }
    }

    /// Updates the chunks that are still queued, and removes the `deleted` ones.
    pub(crate) fn refresh_queued(&self, chunks: Vec<ChunkDeficit>, deleted: &BTreeSet<AttemptId>, now: Instant) {
        let queue = &mut self.state.lock().queue;
        for chunk in chunks {
            queue.refresh(chunk.attempt, Some(chunk.deficit), now);
        }
        for attempt in deleted {
            queue.refresh(*attempt, None, now);
        }
    }

    /// Removes a chunk that needs no more copies.
    pub(crate) fn dequeue(&self, attempt: AttemptId) {
        self.state.lock().queue.remove(attempt);
    }

    /// Forgets the stuck and deferred chunks, so that the survey examines them again.
    pub(crate) fn forget_stuck(&self) {
        self.state.lock().queue.forget_stuck();
    }

    pub(crate) fn has_room(&self) -> bool {
        self.state.lock().queue.has_room()
    }

    /// The number of chunks known to be under-replicated.
    pub(crate) fn count_known(&self) -> usize {
        self.state.lock().queue.len()
    }

    /// The number of chunks that are waiting or being copied. Stuck and deferred chunks do not count.
    pub(crate) fn count_active(&self) -> usize {
        self.state.lock().queue.active()
    }

    /// Whether any chunk is waiting or being copied.
    pub(crate) fn is_active(&self) -> bool {
        !self.state.lock().queue.is_empty()
    }

    /// The number of consecutive failures to copy a chunk.
    pub(crate) fn count_failures(&self, attempt: AttemptId) -> u32 {
        self.state.lock().queue.failures(attempt)
    }

    /// Returns the first `limit` chunks after `after` that are queued and not leased, sorted.
    pub(crate) fn queued_after(&self, after: Option<AttemptId>, limit: usize) -> Vec<AttemptId> {
        self.state.lock().queue.attempts_after(after, limit)
    }

    /// Returns those of the first `limit` queued chunks that some node may take.
    pub(crate) fn queued_with_target(&self, limit: usize) -> Vec<AttemptId> {
        let queue = &self.state.lock().queue;
        let mut first = queue.attempts_after(None, limit);
        first.retain(|attempt| !queue.lacks_target(*attempt));
        first
    }
}
