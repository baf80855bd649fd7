//! The queue of chunks to send, in order of their index.

use std::sync::Arc;

use common::units::ByteCount;
use proto::CHUNKS_PER_VERSION_MAX;
use tokio::sync::mpsc;

use super::chunk::ChunkSource;
use super::repeatable::SeekableSource;
use crate::error::Error;
use crate::task::TaskHandle;
use crate::upload::session::OpenedUpload;

/// A chunk to send.
pub(crate) struct ChunkJob {
    pub(crate) index: u32,
    pub(crate) source: ChunkSource,
}

/// The chunks of one upload, or some of them.
pub(crate) enum ChunkQueue {
    /// All chunks are known from the beginning.
    Known(std::vec::IntoIter<ChunkJob>),
    /// A task adds the chunks as it reads them from a stream, or reads them back from their copies.
    Announced(mpsc::Receiver<Result<ChunkJob, Error>>, TaskHandle),
}

impl ChunkQueue {
    /// Creates a queue that receives its chunks from the task `announce`.
    pub(crate) fn from_producer<F: Future<Output = ()> + Send + 'static>(
        announce: impl FnOnce(mpsc::Sender<Result<ChunkJob, Error>>) -> F,
    ) -> Self {
        let (sender, announced) = mpsc::channel(1);
        ChunkQueue::Announced(announced, TaskHandle::new(common::task::spawn(announce(sender))))
    }

    /// Returns the next chunk; `None` after the last. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Option<Result<ChunkJob, Error>> {
        match self {
            ChunkQueue::Known(jobs) => jobs.next().map(Ok),
            ChunkQueue::Announced(announced, announcer) => match announced.recv().await {
                Some(job) => Some(job),
                // If the task panicked, chunks are missing.
                None => announcer.check().await.err().map(Err),
            },
        }
    }
}

/// Creates a queue of the chunks of `source` that have these `indices`.
pub(crate) fn from_indices(
    source: &Arc<SeekableSource>,
    session: &OpenedUpload,
    indices: impl Iterator<Item = u32>,
) -> ChunkQueue {
    let (size, chunk_bytes) = (source.size(), session.chunk_bytes);
    let job = |index: u32| {
        let offset = u64::from(index) * chunk_bytes;
        let length = size.saturating_sub(offset).min(chunk_bytes);
        let (source, buffers) = (Arc::clone(source), session.router.buffers.clone());
        ChunkJob { index, source: ChunkSource::Part { source, offset, length, buffers } }
    };
    ChunkQueue::Known(indices.map(job).collect::<Vec<_>>().into_iter())
}

/// The number of chunks that `size` bytes need.
pub(crate) fn chunk_count(size: u64, chunk_bytes: u64) -> Result<u32, Error> {
    let chunks = u32::try_from(size.div_ceil(chunk_bytes)).unwrap_or(u32::MAX);
    if chunks <= CHUNKS_PER_VERSION_MAX {
        return Ok(chunks);
    }
    Err(Error::Invalid(format!(
        "{} exceeds the maximum file size of {CHUNKS_PER_VERSION_MAX} chunks of {}",
        ByteCount::new(size),
        ByteCount::new(chunk_bytes)
    )))
}
