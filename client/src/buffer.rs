//! A pool of frame buffers. Reuse pays off: page faults on fresh memory cost more than copying the bytes into it.

use std::sync::Arc;

use bytes::Bytes;
use common::disk::PAGE_BYTES;
use parking_lot::Mutex;
use proto::bulk::frame::DATA_BYTES_MAX;

/// The length of a buffer: one data frame.
pub(crate) const FRAME_BYTES: usize = DATA_BYTES_MAX;

/// The maximum number of bytes that are hashed on the async thread; larger inputs go to a blocking thread. Hashing this
/// many bytes takes about as long as two thread wake-ups.
pub(crate) const IN_PLACE_BYTES_MAX: usize = 256 << 10;

/// The maximum number of idle buffers in the pool, enough for two chunks of a stream.
const IDLE_BUFFERS_MAX: usize = 128;

/// A pool of buffers of [`FRAME_BYTES`]. Clones share it. The callers bound the number of buffers in use.
#[derive(Clone, Default)]
pub(crate) struct BufferPool(Arc<Mutex<Vec<Vec<u8>>>>);

/// A leased buffer. It returns to the pool when dropped or, after [`Buffer::freeze`], when the last [`Bytes`] is
/// dropped.
pub(crate) struct Buffer {
    /// One page longer than a frame, so that the frame can be page-aligned for direct writes. The allocation itself is
    /// not aligned, because an aligned allocation would become fully resident at once, even if little of it is used.
    bytes: Vec<u8>,
    length: usize,
    home: BufferPool,
}

impl BufferPool {
    /// Leases a buffer of [`FRAME_BYTES`] with arbitrary content.
    pub(crate) fn lease(&self) -> Buffer {
        let idle = self.0.lock().pop();
        Buffer { bytes: idle.unwrap_or_else(|| vec![0; FRAME_BYTES + PAGE_BYTES]), length: 0, home: self.clone() }
    }

    /// Leases a buffer whose [`AsMut`] has `length` bytes, at most [`FRAME_BYTES`]. A short buffer is not pooled, so
    /// that it does not occupy a whole frame.
    pub(crate) fn lease_exactly(&self, length: usize) -> Buffer {
        if length <= FRAME_BYTES / 2 {
            return Buffer { bytes: vec![0; length + PAGE_BYTES], length, home: self.clone() };
        }
        let mut buffer = self.lease();
        buffer.length = length;
        buffer
    }
}

impl Buffer {
    pub(crate) fn as_mut_slice(&mut self) -> &mut [u8] {
        let start = self.aligned_start();
        self.bytes.get_mut(start..start + FRAME_BYTES).unwrap_or_default()
    }

    fn aligned_start(&self) -> usize {
        let address = self.bytes.as_ptr().addr();
        address.next_multiple_of(PAGE_BYTES) - address
    }

    /// Converts the first `length` bytes to shared, immutable bytes.
    pub(crate) fn freeze(mut self, length: usize) -> Bytes {
        self.length = length.min(FRAME_BYTES);
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        self.bytes.get(self.aligned_start()..self.aligned_start() + self.length).unwrap_or_default()
    }
}

impl AsMut<[u8]> for Buffer {
    fn as_mut(&mut self) -> &mut [u8] {
        let start = self.aligned_start();
        self.bytes.get_mut(start..start + self.length).unwrap_or_default()
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let mut idle = self.home.0.lock();
        if idle.len() < IDLE_BUFFERS_MAX && self.bytes.len() > FRAME_BYTES {
            idle.push(std::mem::take(&mut self.bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffer_returns_to_the_pool_after_its_last_reference() {
        let buffers = BufferPool::default();
        let mut buffer = buffers.lease();
        buffer.as_mut_slice()[..3].copy_from_slice(b"abc");
        let bytes = buffer.freeze(3);
        let clone = bytes.clone();
        assert_eq!(clone, b"abc"[..]);
        assert!(clone.as_ptr().addr().is_multiple_of(PAGE_BYTES));
        drop(bytes);
        assert_eq!(buffers.0.lock().len(), 0);
        drop(clone);
        assert_eq!(buffers.0.lock().len(), 1);
        drop(buffers.lease());
        assert_eq!(buffers.0.lock().len(), 1);
    }
}
