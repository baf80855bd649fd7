//! Page-aligned buffers from bounded pools. Data is read from a socket directly into a buffer, and written from that
//! buffer to the disk without copying. Reusing buffers keeps their memory warm in the CPU caches.
//!
//! Invariant (P10): neither the buffers in use nor the idle buffers kept for reuse exceed the limit of their pool.
//! The spare capacity of a reused buffer still holds old bytes, possibly of other users. [`AlignedBuf::advance`] turns
//! spare capacity into content, so advance only over bytes that were filled (P9).

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::PAGE_BYTES;
use super::raw::Pages;
use crate::units::ByteCount;

/// The sizes in which a pool hands out buffers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum BufferSize {
    /// 16 KiB: headers, trailers, control frames.
    Page,
    /// 80 KiB: one 64 KiB block and its framing.
    Block,
    /// 272 KiB: the largest chunk sent on a pipelined connection (256 KiB), and its framing.
    Pipelined,
    /// 1 MiB + 64 KiB: the unit of bulk transfer, plus slack.
    Bulk,
}

impl BufferSize {
    const ALL: [BufferSize; 4] = [BufferSize::Page, BufferSize::Block, BufferSize::Pipelined, BufferSize::Bulk];

    /// The capacity in bytes of a buffer of this size.
    pub const fn bytes(self) -> usize {
        match self {
            BufferSize::Page => 16 << 10,
            BufferSize::Block => 80 << 10,
            BufferSize::Pipelined => 272 << 10,
            BufferSize::Bulk => (1 << 20) + (64 << 10),
        }
    }

    /// The smallest size with room for `bytes`, or `None` if even [`BufferSize::Bulk`] is too small.
    pub fn fitting(bytes: usize) -> Option<Self> {
        Self::ALL.into_iter().find(|size| size.bytes() >= bytes)
    }

    const fn permits(self) -> u32 {
        (self.bytes() / PAGE_BYTES) as u32
    }
}

/// A page-aligned buffer: content, followed by spare capacity. When the buffer, or the last [`Bytes`] made from it, is
/// dropped, its memory returns to its pool.
pub struct AlignedBuf {
    /// `Some` until the buffer is dropped.
    pages: Option<Pages>,
    length: usize,
    home: Option<PoolSlot>,
}

struct PoolSlot {
    pool: Arc<Shared>,
    size: BufferSize,
    _permit: OwnedSemaphorePermit,
}

impl AlignedBuf {
    /// An empty buffer outside any pool, with room for at least `capacity` bytes.
    pub fn unpooled(capacity: usize) -> Self {
        Self { pages: Some(Pages::new(capacity)), length: 0, home: None }
    }

    /// A buffer outside any pool with a copy of `content`.
    pub fn copied_from(content: &[u8]) -> Self {
        let mut buffer = Self::unpooled(content.len());
        // There is room: the capacity is at least the length.
        let _ = buffer.extend(content);
        buffer
    }

    /// The size of the buffer in bytes, including spare capacity.
    pub fn capacity(&self) -> usize {
        self.memory().len()
    }

    /// Bytes of content.
    pub const fn len(&self) -> usize {
        self.length
    }

    /// Whether there is no content.
    pub const fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// The content.
    pub fn as_slice(&self) -> &[u8] {
        self.memory().get(..self.length).unwrap_or_default()
    }

    /// The content, mutable.
    pub fn as_mut_slice(&mut self) -> &mut [u8] {
        let length = self.length;
        self.memory_mut().get_mut(..length).unwrap_or_default()
    }

    /// The spare capacity after the content. [`AlignedBuf::advance`] turns bytes written at its start into content.
    pub fn spare_mut(&mut self) -> &mut [u8] {
        let length = self.length;
        self.memory_mut().get_mut(length..).unwrap_or_default()
    }

    /// Extends the content by `count` bytes of spare capacity, up to the end of the buffer.
    pub fn advance(&mut self, count: usize) {
        self.length = self.length.saturating_add(count).min(self.capacity());
    }

    /// Appends `bytes`. Returns false and appends nothing if there is not enough room.
    #[must_use]
    pub fn extend(&mut self, bytes: &[u8]) -> bool {
        let Some(room) = self.spare_mut().get_mut(..bytes.len()) else {
            return false;
        };
        room.copy_from_slice(bytes);
        self.length += bytes.len();
        true
    }

    /// Appends zeros up to the next multiple of `unit` bytes, or the capacity.
    pub fn pad(&mut self, unit: usize) {
        let target = self.length.next_multiple_of(unit).min(self.capacity());
        let count = target - self.length;
        if let Some(room) = self.spare_mut().get_mut(..count) {
            room.fill(0);
        }
        self.length = target;
    }

    /// Drops all content after the first `length` bytes.
    pub fn truncate(&mut self, length: usize) {
        self.length = self.length.min(length);
    }

    /// Converts the content to shared, sliceable bytes. The memory returns to its pool when the last clone or slice is
    /// dropped.
    pub fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }

    fn memory(&self) -> &[u8] {
        self.pages.as_ref().map(Pages::as_slice).unwrap_or_default()
    }

    fn memory_mut(&mut self) -> &mut [u8] {
        self.pages.as_mut().map(Pages::as_mut_slice).unwrap_or_default()
    }
}

impl AsRef<[u8]> for AlignedBuf {
    fn as_ref(&self) -> &[u8] {
        self.as_slice()
    }
}

impl std::fmt::Debug for AlignedBuf {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AlignedBuf({} of {} bytes)", self.length, self.capacity())
    }
}

impl Drop for AlignedBuf {
    fn drop(&mut self) {
        if let (Some(pages), Some(home)) = (self.pages.take(), self.home.take()) {
            home.pool.recycle(home.size, pages);
        }
    }
}

/// A bounded source of buffers; clones share the limit.
///
/// Tasks that each hold one buffer and wait for another can deadlock: take all buffers of one step at once, or use
/// [`BufferPool::try_take`].
#[derive(Clone)]
pub struct BufferPool(Arc<Shared>);

struct Shared {
    room: Arc<Semaphore>,
    bytes_max: usize,
    idle: Mutex<FreeLists>,
}

#[derive(Default)]
struct FreeLists {
    bytes: usize,
    pages: [Vec<Pages>; 4],
}

impl BufferPool {
    /// Creates a pool that limits the total size of the buffers in use to `bytes_max`. The limit is raised if necessary
    /// to fit one [`BufferSize::Bulk`] buffer.
    pub fn new(bytes_max: ByteCount) -> Self {
        let pages_max = usize::try_from(bytes_max.get()).unwrap_or(usize::MAX) / PAGE_BYTES;
        let pages =
            pages_max.clamp(BufferSize::Bulk.bytes() / PAGE_BYTES, (u32::MAX as usize).min(Semaphore::MAX_PERMITS));
        Self(Arc::new(Shared {
            room: Arc::new(Semaphore::new(pages)),
            bytes_max: pages * PAGE_BYTES,
            idle: Mutex::default(),
        }))
    }

    /// Takes an empty buffer; waits until the limit allows it. Waiters are served in order.
    pub async fn take(&self, size: BufferSize) -> AlignedBuf {
        let room = Arc::clone(&self.0.room);
        let permit = room.acquire_many_owned(size.permits()).await.expect("the semaphore of a pool is never closed");
        self.reuse_or_allocate(size, permit)
    }

    /// Takes an empty buffer; `None` if the limit does not allow it now.
    pub fn try_take(&self, size: BufferSize) -> Option<AlignedBuf> {
        let room = Arc::clone(&self.0.room);
        let permit = room.try_acquire_many_owned(size.permits()).ok()?;
        Some(self.reuse_or_allocate(size, permit))
    }

    /// Takes an empty buffer with room for `bytes`. If the pool cannot supply one now, allocates it outside the pool.
    /// The caller bounds the memory.
    pub fn take_or_allocate(&self, bytes: usize) -> AlignedBuf {
        BufferSize::fitting(bytes).and_then(|size| self.try_take(size)).unwrap_or_else(|| AlignedBuf::unpooled(bytes))
    }

    fn reuse_or_allocate(&self, size: BufferSize, permit: OwnedSemaphorePermit) -> AlignedBuf {
        let kept = self.0.idle.lock().pop(size);
        AlignedBuf {
            pages: Some(kept.unwrap_or_else(|| Pages::new(size.bytes()))),
            length: 0,
            home: Some(PoolSlot { pool: Arc::clone(&self.0), size, _permit: permit }),
        }
    }
}

impl Shared {
    fn recycle(&self, size: BufferSize, pages: Pages) {
        let mut idle = self.idle.lock();
        if idle.bytes + size.bytes() <= self.bytes_max
            && let Some(slot) = idle.pages.get_mut(size as usize)
        {
            slot.push(pages);
            idle.bytes += size.bytes();
        }
    }
}

impl FreeLists {
    fn pop(&mut self, size: BufferSize) -> Option<Pages> {
        let pages = self.pages.get_mut(size as usize)?.pop()?;
        self.bytes = self.bytes.saturating_sub(size.bytes());
        Some(pages)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task;

    #[test]
    fn content_grows_within_the_capacity() {
        let mut buffer = AlignedBuf::unpooled(5000);
        assert_eq!(buffer.capacity(), 8192);
        assert!(buffer.extend(b"hello"));
        buffer.spare_mut()[..3].copy_from_slice(b"you");
        buffer.advance(3);
        assert_eq!(buffer.as_slice(), b"helloyou");
        assert!(!buffer.extend(&[0; 8192]));
        buffer.pad(4096);
        assert_eq!(buffer.len(), 4096);
        buffer.advance(usize::MAX);
        assert_eq!(buffer.len(), 8192);
        assert_eq!(buffer.as_slice().as_ptr() as usize % PAGE_BYTES, 0);
    }

    #[tokio::test]
    async fn a_pool_is_bounded_and_reuses_memory() {
        let pool = BufferPool::new(ByteCount::new(2 * BufferSize::Bulk.bytes() as u64));
        let mut first = pool.take(BufferSize::Bulk).await;
        assert!(first.extend(b"content"));
        let address = first.as_slice().as_ptr();
        let second = pool.try_take(BufferSize::Bulk).unwrap();
        assert!(pool.try_take(BufferSize::Page).is_none());
        let shared = first.freeze();
        let slice = shared.slice(..);
        drop(shared);
        assert!(pool.try_take(BufferSize::Page).is_none(), "a slice keeps the buffer");
        drop(slice);
        let again = pool.take(BufferSize::Bulk).await;
        assert_eq!(again.as_slice().as_ptr(), address);
        assert!(again.is_empty());
        drop((again, second));
        assert_eq!(pool.0.room.available_permits() * PAGE_BYTES, pool.0.bytes_max);
    }

    #[tokio::test]
    async fn waiter_resumes_when_buffer_is_released() {
        let pool = BufferPool::new(ByteCount::new(0));
        let held = pool.take(BufferSize::Bulk).await;
        let waiter = task::spawn({
            let pool = pool.clone();
            async move { pool.take(BufferSize::Block).await.capacity() }
        });
        drop(held);
        assert_eq!(waiter.await.unwrap(), BufferSize::Block.bytes());
    }
}
