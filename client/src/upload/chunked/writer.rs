//! Collects and stores the chunks of a [`super::ChunkedUpload`].

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use tokio::sync::Mutex;

use super::target::Target;
use crate::download::CopyReader;
use crate::error::Error;
use crate::progress::Progress;
use crate::upload::frames::Frames;
use crate::upload::plan_cache::PlanCache;
use crate::upload::read_back;
use crate::upload::send::{AckedChunk, ChunkSender};
use crate::upload::session::OpenedUpload;
use crate::upload::source::queue::ChunkJob;

const PLANS_AHEAD_MAX: usize = 4;

/// The state that a writer shares with its buffers.
struct Shared {
    target: Arc<Target>,
    /// The offset at which the writer's bytes end, if it is known.
    end: Option<u64>,
    /// Guards the sender of the target's current session. It stays locked during a failover.
    sending: Mutex<ChunkSender>,
}

/// Provides the buffers for consecutive chunks. The upload does not expire while its writer exists.
pub struct ChunkWriter {
    shared: Arc<Shared>,
    chunk_bytes: u64,
    index: u32,
    /// The part of the chunk at `index` that is already stored.
    incomplete: Option<AckedChunk>,
}

/// A chunk that is being filled. Only a writer's last chunk may be stored before it is full.
pub struct ChunkBuffer {
    shared: Arc<Shared>,
    chunk_bytes: u64,
    index: u32,
    length: usize,
    frames: Frames,
}

/// The proof that a chunk is stored durably.
pub struct StoredChunk(pub(super) AckedChunk);

/// Starts a sender for the chunks from index `first` up to the offset `end`.
pub(super) fn start_sender(session: &Arc<OpenedUpload>, first: u32, end: Option<u64>) -> ChunkSender {
    ChunkSender::new(session, PlanCache::new(session.chunk_bytes, end, PLANS_AHEAD_MAX, BTreeSet::from_iter(0..first)))
}

impl Shared {
    /// Stores the chunk. The first stored chunk pins the target, because its buffer is released.
    async fn store(&self, job: &ChunkJob) -> Result<AckedChunk, Error> {
        loop {
            let sending = self.sending.lock().await.clone();
            let outcome = sending.send_or_explain(job).await;
            let mut current = self.sending.lock().await;
            match outcome {
                _ if !Arc::ptr_eq(&current.session, &sending.session) => {}
                Err(error) if error.is_cluster_unreachable() => {
                    let session = Box::pin(self.target.fail_over(error)).await;
                    // A failed attempt ends the upload, so no other chunk may open a further session.
                    *current = start_sender(&session.inspect_err(|_| self.target.pin())?, 0, self.end);
                }
                outcome => return outcome.inspect(|_| self.target.pin()),
            }
        }
    }
}

impl ChunkWriter {
    pub(super) fn new(target: &Arc<Target>, index: u32, end: Option<u64>, incomplete: Option<AckedChunk>) -> Self {
        let session = target.session();
        let sending = Mutex::new(start_sender(&session, index, end));
        let shared = Arc::new(Shared { target: Arc::clone(target), end, sending });
        Self { shared, chunk_bytes: session.chunk_bytes, index, incomplete }
    }

    /// The capacity of each buffer.
    pub fn chunk_bytes(&self) -> u64 {
        self.chunk_bytes
    }

    /// Returns the buffer for the next chunk.
    ///
    /// # Errors
    /// The upload resumes in the middle of a chunk, and no copy of that chunk's stored part is readable.
    pub fn next_chunk(&mut self) -> BoxFuture<'_, Result<ChunkBuffer, Error>> {
        Box::pin(async move {
            let session = &self.shared.target.session();
            let mut chunk = ChunkBuffer {
                shared: Arc::clone(&self.shared),
                chunk_bytes: self.chunk_bytes,
                index: self.index,
                length: 0,
                frames: Frames::new(&session.router.buffers),
            };
            if let Some(stored) = &self.incomplete {
                let reader = CopyReader::new(&session.router, &session.path, Progress::new());
                let frames =
                    read_back::read(session, &reader, stored, &session.router.buffers).await?.borrow().frames.clone();
                frames.into_iter().for_each(|frame| chunk.extend(&frame));
            }
            (self.index, self.incomplete) = (self.index + 1, None);
            Ok(chunk)
        })
    }
}

impl ChunkBuffer {
    /// The number of bytes that still fit.
    pub fn room(&self) -> u64 {
        self.chunk_bytes.saturating_sub(self.length as u64)
    }

    /// Appends `bytes`, which must fit.
    pub fn extend(&mut self, bytes: &[u8]) {
        self.frames.extend(bytes);
        self.length += bytes.len();
    }

    /// Sends the chunk to its nodes. Several chunks can be stored in parallel.
    ///
    /// # Errors
    /// The chunk is empty, or no nodes accept it. After [`Error::is_cluster_unreachable`], the upload is aborted.
    /// After `E_CLUSTER_SILENT`, a resumable upload can be continued.
    pub fn store(self) -> BoxFuture<'static, Result<StoredChunk, Error>> {
        let Self { shared, index, length, frames, .. } = self;
        Box::pin(async move {
            let sending = shared.sending.lock().await.clone();
            let job = sending.prepare_frames(index, length as u64, || frames).await?;
            drop(sending);
            shared.store(&job).await.map(StoredChunk)
        })
    }
}
