//! Collects and stores the chunks of a [`super::ChunkedUpload`].

use futures::future::BoxFuture;

use crate::download::CopyReader;
use crate::error::Error;
use crate::progress::Progress;
use crate::upload::frames::Frames;
use crate::upload::read_back;
use crate::upload::send::{AckedChunk, ChunkSender};

/// Provides the buffers for consecutive chunks. The upload does not expire while its writer exists.
pub struct ChunkWriter {
    pub(super) sending: ChunkSender,
    pub(super) index: u32,
    /// The part of the chunk at `index` that is already stored.
    pub(super) incomplete: Option<AckedChunk>,
}

/// A chunk that is being filled. Only a writer's last chunk may be stored before it is full.
pub struct ChunkBuffer {
    sending: ChunkSender,
    index: u32,
    length: usize,
    frames: Frames,
}

/// The proof that a chunk is stored durably.
pub struct StoredChunk(pub(super) AckedChunk);

impl ChunkWriter {
    /// The capacity of each buffer.
    pub fn chunk_bytes(&self) -> u64 {
        self.sending.session.chunk_bytes
    }

    /// Returns the buffer for the next chunk.
    ///
    /// # Errors
    /// The upload resumes in the middle of a chunk, and no copy of that chunk's stored part is readable.
    pub fn next_chunk(&mut self) -> BoxFuture<'_, Result<ChunkBuffer, Error>> {
        Box::pin(async move {
            let session = &self.sending.session;
            let mut chunk = ChunkBuffer {
                sending: self.sending.clone(),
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
        self.sending.session.chunk_bytes.saturating_sub(self.length as u64)
    }

    /// Appends `bytes`, which must fit.
    pub fn extend(&mut self, bytes: &[u8]) {
        self.frames.extend(bytes);
        self.length += bytes.len();
    }

    /// Sends the chunk to its nodes. Several chunks can be stored in parallel.
    ///
    /// # Errors
    /// The chunk is empty, or no nodes accept it.
    pub fn store(self) -> BoxFuture<'static, Result<StoredChunk, Error>> {
        let Self { sending, index, length, frames } = self;
        Box::pin(async move { sending.send_frames(index, length as u64, || frames).await.map(StoredChunk) })
    }
}
