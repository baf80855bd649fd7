//! A pool of frame buffers, aligned for direct writes. Reuse pays off: page faults on fresh memory cost more than copying the bytes
//! into it.

use std::sync::Arc;

use bytes::Bytes;
use common::disk::buffer::AlignedBuf;
use parking_lot::Mutex;
use proto::bulk::frame::DATA_BYTES_MAX;

/// The length of a buffer: one data frame.
pub(crate) const FRAME_BYTES: usize = DATA_BYTES_MAX;

/// The most bytes that are hashed on the async thread; larger inputs go to a blocking thread. Hashing this many takes
/// less time than waking another thread twice.
pub(crate) const IN_PLACE_BYTES_MAX: usize = 32 << 10;

/// The most idle buffers kept: enough for two chunks of a stream.
const IDLE_BUFFERS_MAX: usize = 128;

/// A pool of buffers of [`FRAME_BYTES`]. Clones share it. The callers bound the number of buffers in use.
#[derive(Clone, Default)]
pub(crate) struct Buffers(Arc<Mutex<Vec<AlignedBuf>>>);

/// A leased buffer. It returns to the pool when it, or the last [`Bytes`] made of it, is dropped.
pub(crate) struct Buffer {
    /// `Some` until the buffer is dropped.
    bytes: Option<AlignedBuf>,
    home: Buffers,
}

impl Buffers {
    /// Leases a buffer of [`FRAME_BYTES`] with arbitrary content.
    pub(crate) fn lease(&self) -> Buffer {
        let idle = self.0.lock().pop();
        Buffer { bytes: Some(idle.unwrap_or_else(|| AlignedBuf::unpooled(FRAME_BYTES))), home: self.clone() }
    }
}

impl Buffer {
    pub(crate) fn space(&mut self) -> &mut [u8] {
        self.bytes.as_mut().map(AlignedBuf::spare_mut).unwrap_or_default()
    }

    /// Converts the first `length` bytes to shared, immutable bytes.
    pub(crate) fn freeze(mut self, length: usize) -> Bytes {
        self.bytes.iter_mut().for_each(|bytes| bytes.advance(length));
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref().map(AlignedBuf::as_slice).unwrap_or_default()
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let mut idle = self.home.0.lock();
        if let Some(mut bytes) = self.bytes.take().filter(|_| idle.len() < IDLE_BUFFERS_MAX) {
            bytes.truncate(0);
            idle.push(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_come_back() {
        let buffers = Buffers::default();
        let mut buffer = buffers.lease();
        buffer.space()[..3].copy_from_slice(b"abc");
        let bytes = buffer.freeze(3);
        let clone = bytes.clone();
        assert_eq!(clone, b"abc"[..]);
        drop(bytes);
        assert_eq!(buffers.0.lock().len(), 0);
        drop(clone);
        assert_eq!(buffers.0.lock().len(), 1);
        drop(buffers.lease());
        assert_eq!(buffers.0.lock().len(), 1);
    }
}
