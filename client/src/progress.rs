//! Progress counters of a transfer. The transfer updates them, and any thread may read them.

use std::sync::Arc;

use parking_lot::Mutex;

/// A cloneable handle to the counters of one transfer. Clones share the counters.
#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<Mutex<ProgressSnapshot>>);

/// A snapshot of the counters.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ProgressSnapshot {
    /// Bytes of the file that are sent (upload) or verified (download). Decreases when a chunk is retried.
    pub bytes_done: u64,
    /// The length of the file in bytes; `None` for a stream that has not ended.
    pub bytes_total: Option<u64>,
    /// Bytes that went over the network, retries included.
    pub bytes_moved: u64,
    /// Chunks acknowledged (upload) or verified (download).
    pub chunks_done: u64,
    /// The number of chunks of the file; `None` while unknown.
    pub chunks_total: Option<u64>,
    /// The number of retries.
    pub retries: u64,
}

impl Progress {
    /// Creates counters at zero.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a snapshot of the counters.
    pub fn now(&self) -> ProgressSnapshot {
        *self.0.lock()
    }

    pub(crate) fn set_total(&self, bytes: u64, chunks: u64) {
        let mut now = self.0.lock();
        (now.bytes_total, now.chunks_total) = (Some(bytes), Some(chunks));
    }

    /// Sets the counters of a transfer whose number of chunks is unknown.
    pub(crate) fn set_bytes(&self, done: u64, total: u64) {
        let mut now = self.0.lock();
        *now = ProgressSnapshot { bytes_done: done, bytes_total: Some(total), chunks_total: None, ..*now };
    }

    pub(crate) fn set_bytes_done(&self, bytes: u64) {
        self.0.lock().bytes_done = bytes;
    }

    /// Adds bytes that were transferred and count as done.
    pub(crate) fn record_transferred(&self, bytes: u64) {
        let mut now = self.0.lock();
        now.bytes_moved += bytes;
        now.bytes_done += bytes;
    }

    /// Adds bytes that need no transfer, because an earlier process sent them or downloaded them.
    pub(crate) fn record_reused(&self, bytes: u64) {
        self.0.lock().bytes_done += bytes;
    }

    /// Subtracts bytes that must be transferred again, and counts a retry.
    pub(crate) fn subtract_bytes(&self, bytes: u64) {
        let mut now = self.0.lock();
        now.bytes_done = now.bytes_done.saturating_sub(bytes);
        now.retries += 1;
    }

    /// Like [`Progress::subtract_bytes`], but for a completed chunk, so also decrements the chunk count.
    pub(crate) fn roll_back_chunk(&self, bytes: u64) {
        self.subtract_bytes(bytes);
        let mut now = self.0.lock();
        now.chunks_done = now.chunks_done.saturating_sub(1);
    }

    /// Resets the done counters because everything must be transferred again.
    pub(crate) fn record_restart(&self) {
        let mut now = self.0.lock();
        *now = ProgressSnapshot { bytes_done: 0, chunks_done: 0, retries: now.retries + 1, ..*now };
    }

    pub(crate) fn record_chunk_done(&self) {
        self.0.lock().chunks_done += 1;
    }

    pub(crate) fn record_retry(&self) {
        self.0.lock().retries += 1;
    }
}
