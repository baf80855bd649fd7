//! Batches items of one kind into requests to the supernodes, a cluster or a shard.
//!
//! While requests are in flight, new items wait, and the next request carries them all. An item is therefore never
//! delayed when the client is idle, and under load many items share the cost of one call. Batched changes also share
//! one Raft round, whose overhead is ten times the cost of a change.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use common::time::Instant;
use parking_lot::Mutex;
use prost::Message;
use proto::ITEMS_PER_REQUEST_MAX;
use proto::names::v1 as names;
use proto::objects::v1 as objects;
use tokio::sync::oneshot;

use super::convoy::Convoy;
use crate::error::Error;

/// The maximum number of requests in flight. With two, the servers stay busy while a reply is in transit.
const REQUESTS_MAX: usize = 2;
/// The maximum size of one request. The servers accept 64 KiB from a client.
pub(super) const REQUEST_BYTES_MAX: usize = 56 << 10;

/// When a second request may start while one is in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Overlap {
    /// As soon as an item waits.
    Always,
    /// Only when the second request is full. The leader commits one entry at a time, so two half-full requests would
    /// take two rounds.
    WhenFull,
}

/// The outcome of storing one small file, plus the reply fields that apply to the whole batch.
pub(crate) struct StoredFile {
    pub(crate) outcome: names::PutOutcome,
    pub(crate) durability: names::Durability,
    pub(crate) places: Arc<[names::GroupPlace]>,
}

/// The queues of one client, and the limit and the level that the supernodes have reported.
#[derive(Default)]
pub(super) struct RequestQueues {
    pub(super) shared: Arc<SharedQueues>,
    pub(super) stats: RequestQueue<names::StatRequest, names::Entry>,
    pub(super) resolves: RequestQueue<names::ResolveRequest, names::ResolveReply>,
    pub(super) deletions: RequestQueue<names::Deletion, names::DeleteReply>,
    /// The size limit for inline files; 0 while they are disabled.
    pub(super) small_file_bytes_max: AtomicU64,
    /// As in `HelloReply`.
    pub(super) feature_level: AtomicU32,
    /// Each call in progress holds a clone, so the reference count gives the number of calls.
    calls: Arc<()>,
}

/// The queues that a gateway shares between the requests of one login and address. Their items carry request ids.
#[derive(Default)]
pub(super) struct SharedQueues {
    pub(super) files: RequestQueue<names::FilePut, StoredFile>,
    pub(super) objects: RequestQueue<objects::GetObjectRequest, objects::GetObjectReply>,
    pub(super) openings: Batcher<names::OpenUploadRequest, names::OpenUploadOutcome>,
    pub(super) convoy: Convoy,
    /// Each upload or download in progress holds a clone.
    pub(super) transfers: Arc<()>,
}

impl RequestQueues {
    /// Empty queues around `shared`, with the same knowledge about the supernodes.
    pub(super) fn with_shared(&self, shared: Arc<SharedQueues>) -> Self {
        Self {
            shared,
            small_file_bytes_max: self.small_file_bytes_max.load(Ordering::Relaxed).into(),
            feature_level: self.feature_level.load(Ordering::Relaxed).into(),
            ..Self::default()
        }
    }

    /// Counts a call as in progress until the returned guard is dropped.
    pub(super) fn begin_call(&self) -> Arc<()> {
        Arc::clone(&self.calls)
    }

    /// Like [`RequestQueues::begin_call`], but returns `None` if another call is in progress. The caller then uses the
    /// queues.
    pub(super) fn try_begin_direct_call(&self) -> Option<Arc<()>> {
        (Arc::strong_count(&self.calls) == 1).then(|| self.begin_call())
    }
}

/// A queue whose items can also be sent singly (`transfer_batches.rs`).
#[derive(Default)]
pub(crate) struct Batcher<Q, R> {
    pub(super) items: RequestQueue<Q, R>,
    /// No batches are sent before this time.
    pub(super) paused_until: Mutex<Instant>,
    /// The duration of the last call; zero if it failed.
    pub(super) call_time: Mutex<Duration>,
}

type Waiter<R> = oneshot::Sender<Result<R, Error>>;

/// A queue of items of type `Q`, each of which gets a reply of type `R`.
pub(crate) struct RequestQueue<Q, R>(Mutex<QueueState<Q, R>>);

struct Queued<Q, R> {
    item: Q,
    waiter: Waiter<R>,
    /// The item's share of a request.
    bytes: usize,
}

struct QueueState<Q, R> {
    items: VecDeque<Queued<Q, R>>,
    /// The bytes of all `items`.
    bytes: usize,
    /// The number of tasks that send requests. They run until the queue is empty.
    senders: usize,
}

impl<Q, R> Default for RequestQueue<Q, R> {
    fn default() -> Self {
        Self(Mutex::new(QueueState { items: VecDeque::new(), bytes: 0, senders: 0 }))
    }
}

impl<Q, R> QueueState<Q, R> {
    /// Whether a request may start while `others` requests are in flight.
    fn may_send(&self, others: usize, overlap: Overlap) -> bool {
        others == 0
            || overlap == Overlap::Always
            || self.items.len() >= ITEMS_PER_REQUEST_MAX
            || self.bytes >= REQUEST_BYTES_MAX
    }
}

impl<Q: Message, R> RequestQueue<Q, R> {
    /// Adds an item. Returns whether the caller must start another task that sends requests.
    pub(crate) fn add(&self, item: Q, waiter: Waiter<R>, overlap: Overlap) -> bool {
        self.add_sized(item.encoded_len(), item, waiter, overlap)
    }

    /// Like [`RequestQueue::add`], for an item that takes `bytes` of a request.
    pub(super) fn add_sized(&self, bytes: usize, item: Q, waiter: Waiter<R>, overlap: Overlap) -> bool {
        let mut waiting = self.0.lock();
        waiting.bytes += bytes;
        waiting.items.push_back(Queued { item, waiter, bytes });
        let needs_sender = waiting.senders < REQUESTS_MAX && waiting.may_send(waiting.senders, overlap);
        waiting.senders += usize::from(needs_sender);
        needs_sender
    }

    /// The number of items that wait for a request.
    pub(super) fn queued(&self) -> usize {
        self.0.lock().items.len()
    }

    /// Returns the items for the next request, skipping items whose callers have given up. `None` tells the sending
    /// task to exit, because the queue is empty or the other task will send the items.
    pub(crate) fn next_request(&self, overlap: Overlap) -> Option<(Vec<Q>, Vec<Waiter<R>>)> {
        let mut waiting = self.0.lock();
        let (mut items, mut bytes) = (Vec::new(), 0);
        let may_send = waiting.may_send(waiting.senders - 1, overlap);
        while may_send && let Some(item_bytes) = waiting.items.front().map(|queued| queued.bytes) {
            bytes += item_bytes;
            if !items.is_empty() && (bytes > REQUEST_BYTES_MAX || items.len() == ITEMS_PER_REQUEST_MAX) {
                break;
            }
            waiting.bytes -= item_bytes;
            items.extend(waiting.items.pop_front().filter(|queued| !queued.waiter.is_closed()));
        }
        if items.is_empty() {
            waiting.senders -= 1;
            return None;
        }
        Some(items.into_iter().map(|queued| (queued.item, queued.waiter)).unzip())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_respect_limits_and_skip_cancelled_items() {
        let queue = RequestQueue::<String, ()>::default();
        let mut senders = 0;
        let mut add = |bytes| {
            let (waiter, outcome) = oneshot::channel();
            senders += usize::from(queue.add("x".repeat(bytes), waiter, Overlap::Always));
            outcome
        };
        drop(add(1));
        let sizes = [1; ITEMS_PER_REQUEST_MAX + 1].into_iter().chain([REQUEST_BYTES_MAX / 2; 2]);
        let _awaited: Vec<_> = sizes.map(add).collect();
        assert_eq!(senders, REQUESTS_MAX);
        let requests: Vec<_> =
            std::iter::from_fn(|| queue.next_request(Overlap::Always)).map(|(items, _)| items.len()).collect();
        assert_eq!(requests, [ITEMS_PER_REQUEST_MAX, 2, 1]);
    }

    /// Returns a closure that queues an item of length `bytes`, whose caller keeps waiting. The closure returns whether
    /// a sending task must be started.
    fn adder(queue: &RequestQueue<String, ()>, bytes: usize) -> impl FnMut() -> bool {
        let mut awaited = Vec::new();
        move || {
            let (waiter, outcome) = oneshot::channel();
            awaited.push(outcome);
            queue.add("x".repeat(bytes), waiter, Overlap::WhenFull)
        }
    }

    #[test]
    fn overlapping_request_is_sent_only_when_full() {
        let queue = RequestQueue::<String, ()>::default();
        let mut starts_sender = adder(&queue, 1);
        let next = || queue.next_request(Overlap::WhenFull).map(|(items, _)| items.len());
        assert!(starts_sender());
        assert_eq!(next(), Some(1));
        assert!((1..ITEMS_PER_REQUEST_MAX).all(|_| !starts_sender()));
        assert!(starts_sender() && !starts_sender());
        assert_eq!(next(), Some(ITEMS_PER_REQUEST_MAX));
        // The task that gets its reply first exits, and the other task sends the remaining item.
        assert_eq!([next(), next(), next()], [None, Some(1), None]);
    }

    #[test]
    fn only_queued_bytes_count_towards_a_full_request() {
        let queue = RequestQueue::<String, ()>::default();
        let mut starts_sender = adder(&queue, REQUEST_BYTES_MAX / 2);
        assert!(starts_sender() && queue.next_request(Overlap::WhenFull).is_some());
        assert_eq!([starts_sender(), starts_sender()], [false, true]);
    }
}
