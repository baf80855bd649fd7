//! Bounds the memory of the chunks in flight (P10).
use proto::error::RpcError;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::peers::transfer_error;

/// Limit on large chunks in flight. The transfers share the bandwidth limit. Their number is kept low so that, even at
/// the lowest bandwidth limit, each transfer moves a frame before the node at the other end times out.
pub(super) const STREAMS_MAX: usize = 4;
/// The buffer memory of one large chunk: a frame that is being read, and one that is being written.
const STREAM_BYTES: u64 = 2 << 20;

/// The budget of one kind of upload, with one permit per byte. Chunks are admitted in the order of their arrival.
pub(crate) struct Budget {
    memory: Semaphore,
    /// Separate, so that urgent uploads never queue behind a backlog.
    urgent_memory: Semaphore,
}

impl Default for Budget {
    fn default() -> Self {
        let bytes = STREAMS_MAX * STREAM_BYTES as usize;
        Self { memory: Semaphore::new(bytes), urgent_memory: Semaphore::new(bytes) }
    }
}

impl Budget {
    /// Waits for the memory to store a chunk of `length` bytes.
    pub(super) async fn admit(&self, length: u64, urgent: bool) -> Result<SemaphorePermit<'_>, RpcError> {
        let memory = if urgent { &self.urgent_memory } else { &self.memory };
        memory.acquire_many(length.min(STREAM_BYTES) as u32).await.map_err(transfer_error)
    }
}
