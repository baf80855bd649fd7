//! Limits the memory that puts and gets hold.
//!
//! Invariants (P10): all memory for a put is reserved before its first byte is read, and the reservation lasts until
//! its last buffer is returned. An admitted put therefore never waits for memory that another put holds, and the sum of
//! all reservations is bounded. Puts from clients and puts from other nodes have separate budgets: a client's put may
//! wait for another node, but a node's put waits only for this node's disk, so nodes cannot deadlock. Principals take
//! turns, and none holds more than its share ([`server::fair_queue`]). Slow peers are evicted in favour of waiting
//! requests (`awaited_peers.rs`).
//!
//! A get holds a slot for its whole duration. It reserves memory for one part at a time, until that part is written to
//! its connection. Cache misses may use only a fraction of the slots and the memory, so that a slow cluster or tier
//! cannot block the reads of stored chunks.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use common::disk::buffer::{AlignedBuf, BufferPool, BufferSize};
use common::ids::UserId;
use common::units::ByteCount;
use prometheus::IntGauge;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::awaited_peers::AwaitedPeers;
use crate::data_plane::read::cached::Remote;
use server::fair_queue::{CapacityGuard, FairQueue};
use server::metrics::Usage;

/// Limit on requests waiting in one queue.
pub(super) const WAITING_MAX: usize = 2048;
const PAGE_BYTES: usize = common::disk::PAGE_BYTES;

const fn pages(count: u32, size: BufferSize) -> u64 {
    (size.bytes() / PAGE_BYTES) as u64 * count as u64
}

/// The memory budget for puts from clients, or for puts from nodes.
pub(super) struct MemoryBudget {
    room: FairQueue<UserId>,
    /// Peers that have not sent all bytes of their puts.
    pub(super) writers: AwaitedPeers,
    pool: BufferPool,
    in_flight: IntGauge,
}

impl MemoryBudget {
    /// A budget of `bytes_max`, of which one principal may hold `share_percent`.
    pub(super) fn new(bytes_max: ByteCount, share_percent: u32, in_flight: IntGauge, writers: AwaitedPeers) -> Self {
        Self {
            room: FairQueue::new(bytes_max.get() / PAGE_BYTES as u64, share_percent, WAITING_MAX),
            pool: BufferPool::new(bytes_max),
            writers,
            in_flight,
        }
    }

    /// The number of puts waiting for memory, and its limit.
    pub(super) fn usage(&self) -> Usage {
        self.room.usage()
    }

    /// Whether `principal` must return some buffers before it can reserve `count` more of `size`.
    pub(super) fn exceeds_share(&self, principal: UserId, count: u32, size: BufferSize) -> bool {
        self.room.exceeds_share(&principal, pages(count, size))
    }

    /// Reserves `count` buffers of `size` for `principal`. Returns `None` if they are not available in time.
    pub(super) async fn admit(&self, principal: UserId, count: u32, size: BufferSize) -> Option<BufferReservation> {
        let pages = pages(count, size);
        let room = self.writers.take(&self.room, principal, pages).await?;
        let bytes = i64::try_from(pages).unwrap_or(i64::MAX).saturating_mul(PAGE_BYTES as i64);
        self.in_flight.add(bytes);
        Some(BufferReservation(Arc::new(MemoryReservation {
            pool: self.pool.clone(),
            size,
            slots: Arc::new(Semaphore::new(count as usize)),
            bytes,
            in_flight: self.in_flight.clone(),
            _room: room,
        })))
    }
}

/// The slots for concurrent gets, and the memory for their reads.
pub(super) struct ReadBudget {
    turns: FairQueue<UserId>,
    cluster_misses: FairQueue<UserId>,
    tier_misses: FairQueue<UserId>,
    decodings: FairQueue<UserId>,
    room: FairQueue<UserId>,
    /// Peers that have not yet received the data that this node has read for them.
    pub(super) readers: AwaitedPeers,
}

impl ReadBudget {
    /// A budget for `gets_max` concurrent gets, which share `bytes_max` of memory. One principal may hold
    /// `share_percent` of the budget.
    pub(super) fn new(gets_max: u32, bytes_max: ByteCount, share_percent: u32, readers: AwaitedPeers) -> Self {
        // Gets may use 7/8 of the memory. The store needs the rest to read trailers and to verify records.
        let pages_max = (bytes_max.get() / PAGE_BYTES as u64 * 7 / 8).max(pages(1, BufferSize::Bulk));
        let misses_max = (u64::from(gets_max).min(pages_max / pages(1, BufferSize::Bulk)) / 4).max(1);
        Self {
            cluster_misses: FairQueue::new(misses_max, share_percent, WAITING_MAX),
            tier_misses: FairQueue::new(misses_max, share_percent, WAITING_MAX),
            decodings: FairQueue::new(misses_max, share_percent, WAITING_MAX),
            turns: FairQueue::new(gets_max.into(), share_percent, WAITING_MAX),
            room: FairQueue::new(pages_max, share_percent, WAITING_MAX),
            readers,
        }
    }

    /// The slots for gets that wait for `remote`.
    pub(super) fn miss_slots(&self, remote: Remote) -> &FairQueue<UserId> {
        match remote {
            Remote::Cluster => &self.cluster_misses,
            Remote::Tier => &self.tier_misses,
            Remote::Fragments => &self.decodings,
        }
    }

    /// The number of gets waiting for a slot, and its limit.
    pub(super) fn usage(&self) -> Usage {
        self.turns.usage()
    }

    /// Admits one get of `principal`. Returns `None` if it gets no slot in time.
    pub(super) async fn admit(&self, principal: UserId) -> Option<CapacityGuard<UserId>> {
        self.readers.take(&self.turns, principal, 1).await
    }

    /// Reserves memory for the next `bytes` of a get. Waits and fails like [`ReadBudget::admit`].
    pub(super) async fn reserve(&self, principal: UserId, bytes: u64) -> Option<CapacityGuard<UserId>> {
        // The store extends the read to a page boundary at both ends.
        let buffer = usize::try_from(bytes).ok().and_then(|bytes| BufferSize::fitting(bytes + 2 * PAGE_BYTES));
        let pages = pages(1, buffer.unwrap_or(BufferSize::Bulk));
        self.readers.take(&self.room, principal, pages).await
    }
}

#[derive(Clone)]
pub(crate) struct BufferReservation(Arc<MemoryReservation>);

struct MemoryReservation {
    pool: BufferPool,
    size: BufferSize,
    slots: Arc<Semaphore>,
    bytes: i64,
    in_flight: IntGauge,
    _room: CapacityGuard<UserId>,
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.in_flight.sub(self.bytes);
    }
}

impl BufferReservation {
    /// Returns a handle to the same buffers that does not keep the reservation alive.
    pub(crate) fn downgrade(&self) -> WeakBufferReservation {
        WeakBufferReservation(Arc::downgrade(&self.0))
    }

    /// Takes the next reserved buffer. Waits until one is free.
    pub(crate) async fn take(&self) -> ReservedBuffer {
        let slot = Arc::clone(&self.0.slots).acquire_owned().await;
        ReservedBuffer {
            buffer: self.0.pool.take(self.0.size).await,
            _slot: slot.expect("the semaphore of a window is never closed"),
            _promise: Arc::clone(&self.0),
        }
    }
}

/// A weak handle to a reservation. The connection's reader uses it, because the reader fills the buffers but does not
/// own the put.
pub(crate) struct WeakBufferReservation(Weak<MemoryReservation>);

impl WeakBufferReservation {
    /// Like [`BufferReservation::take`], but returns `None` once the put has ended.
    pub(crate) async fn take(&self) -> Option<ReservedBuffer> {
        let window = BufferReservation(self.0.upgrade()?);
        Some(window.take().await)
    }
}

/// A reserved buffer. Its slot in the reservation becomes free when the buffer, or the last [`Bytes`] made from it, is
/// dropped.
pub(crate) struct ReservedBuffer {
    // Field order matters: the buffer must be dropped before its slot becomes free.
    buffer: AlignedBuf,
    _slot: OwnedSemaphorePermit,
    _promise: Arc<MemoryReservation>,
}

impl ReservedBuffer {
    /// Returns the first `length` bytes to write into, or `None` if the buffer is shorter.
    pub(crate) fn prefix_mut(&mut self, length: usize) -> Option<&mut [u8]> {
        self.buffer.spare_mut().get_mut(..length)
    }

    /// Converts the first `length` bytes, which must have been written, into shared bytes.
    pub(crate) fn freeze(mut self, length: usize) -> Bytes {
        self.buffer.advance(length);
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for ReservedBuffer {
    fn as_ref(&self) -> &[u8] {
        self.buffer.as_slice()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use common::time::Clock;

    use super::*;

    #[tokio::test]
    async fn reservation_lasts_until_the_last_buffer_is_released() {
        let gauge = IntGauge::new("in_flight", "test").unwrap();
        let bulk = BufferSize::Bulk.bytes() as i64;
        let all = ByteCount::new(2 * bulk as u64);
        // Uses the real clock. With a manual clock, even a zero timeout expires only when the test advances the time.
        let writers =
            AwaitedPeers::new(Clock::real(), Duration::ZERO, prometheus::IntCounter::new("ended", "test").unwrap());
        let lane = MemoryBudget::new(all, 100, gauge.clone(), writers);
        let admit = |count| lane.admit(UserId::new(1), count, BufferSize::Bulk);
        let window = admit(2).await.unwrap();
        assert_eq!(gauge.get(), 2 * bulk);
        assert!(admit(1).await.is_none(), "all memory is reserved, although none is used");
        let mut buffer = window.take().await;
        buffer.prefix_mut(3).unwrap().copy_from_slice(b"abc");
        let bytes = buffer.freeze(3);
        drop(window);
        assert!(admit(1).await.is_none(), "one buffer is still in use");
        assert_eq!(&bytes[..], b"abc");
        drop(bytes);
        assert_eq!(gauge.get(), 0);
        assert!(admit(2).await.is_some());
    }
}
