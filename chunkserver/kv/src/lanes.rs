//! The queues in which the batches of Redis connections wait for a shared request. `merging.rs` serves them.

use std::collections::{HashMap, VecDeque};

use common::ids::UserId;
use parking_lot::Mutex;
use proto::error::RpcError;
use proto::kv::OPERATIONS_MAX;
use proto::kv::v1::{Batch, BatchReply, Target};
use proto::rights::Rights;
use tokio::sync::{oneshot, watch};

/// Further sequences join a request up to this size, so that large values delay few others.
const MERGED_BYTES_MAX: usize = 1 << 20;

/// Batches share a request only if the ticket of any of them authorizes all. Reads never wait for a disk flush.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Lane {
    pub(crate) store: u64,
    pub(crate) shard: u32,
    pub(crate) user: UserId,
    pub(crate) rights: Rights,
    pub(crate) is_write: bool,
}

/// Consecutive batches of one connection.
pub(crate) struct Sequence {
    pub(crate) target: Target,
    pub(crate) batches: Vec<Batch>,
    pub(crate) size: Size,
    pub(crate) reply: oneshot::Sender<Result<Vec<BatchReply>, RpcError>>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Size {
    /// At least the number of batches, steps, operations and watches.
    pub(crate) count: usize,
    pub(crate) bytes: usize,
}

impl Size {
    /// Adds `more`, if the sum fits into a request. The first item always fits.
    pub(crate) const fn try_add(&mut self, more: Self) -> bool {
        let sum = Self { count: self.count + more.count, bytes: self.bytes + more.bytes };
        let fits = self.count == 0 || (sum.count <= OPERATIONS_MAX && sum.bytes <= MERGED_BYTES_MAX);
        if fits {
            *self = sum;
        }
        fits
    }
}

#[derive(Default)]
pub(crate) struct Lanes {
    /// A lane has an entry while a task serves it.
    queues: Mutex<HashMap<Lane, VecDeque<Sequence>>>,
    /// Counts the sequences of all lanes, because a client's next command may take another lane.
    arrivals: watch::Sender<usize>,
}

impl Lanes {
    /// Returns whether the caller must start a task that calls [`Lanes::take`] until that returns `None`.
    pub(crate) fn push(&self, lane: Lane, sequence: Sequence) -> bool {
        let mut lanes = self.queues.lock();
        let is_new = !lanes.contains_key(&lane);
        lanes.entry(lane).or_default().push_back(sequence);
        self.arrivals.send_modify(|count| *count += 1);
        is_new
    }

    /// Returns a future that completes once `count` more sequences have arrived after this call.
    pub(crate) fn expect(&self, count: usize) -> impl Future<Output = ()> + use<> {
        let mut arrivals = self.arrivals.subscribe();
        let expected = *arrivals.borrow() + count;
        async move { drop(arrivals.wait_for(|arrived| *arrived >= expected).await) }
    }

    /// The sequences for the next request.
    pub(crate) fn take(&self, lane: Lane) -> Option<Vec<Sequence>> {
        let (mut lanes, mut size) = (self.queues.lock(), Size::default());
        let waiting = lanes.get_mut(&lane)?;
        waiting.retain(|sequence| !sequence.reply.is_closed());
        let count = waiting.iter().take_while(|sequence| size.try_add(sequence.size)).count();
        if count == 0 {
            lanes.remove(&lane);
            return None;
        }
        Some(waiting.drain(..count).collect())
    }
}
