//! Collects and stores the chunks of a [`super::ChunkedUpload`].

use std::sync::Arc;

use bytes::Bytes;
use common::digest::ChunkHasher;
use futures::future::BoxFuture;

use crate::buffer::{Buffer, FRAME_BYTES};
use crate::download::CopyReader;
use crate::error::Error;
use crate::progress::Progress;
use crate::task::run_blocking;
use crate::upload::read_back;
use crate::upload::send::{AckedChunk, ChunkSender};
use crate::upload::source::chunk::{BufferedChunk, ChunkEnd, ChunkSource};
use crate::upload::source::queue::ChunkJob;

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
    frames: Vec<Bytes>,
    last: Option<Buffer>,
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
                frames: Vec::new(),
                last: None,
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
    pub fn extend(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let buffer = self.last.get_or_insert_with(|| self.sending.session.router.buffers.lease());
            let (_, free) = buffer.as_mut_slice().split_at_mut(self.length % FRAME_BYTES);
            let (fitting, rest) = bytes.split_at(bytes.len().min(free.len()));
            free.split_at_mut(fitting.len()).0.copy_from_slice(fitting);
            (self.length, bytes) = (self.length + fitting.len(), rest);
            if self.length.is_multiple_of(FRAME_BYTES) {
                self.frames.extend(self.last.take().map(|full| full.freeze(FRAME_BYTES)));
            }
        }
    }

    /// Sends the chunk to its nodes. Several chunks can be stored in parallel.
    ///
    /// # Errors
    /// The chunk is empty, or no nodes accept it.
    pub fn store(self) -> BoxFuture<'static, Result<StoredChunk, Error>> {
        let Self { sending, index, length, mut frames, last } = self;
        Box::pin(async move {
            if !(1..=sending.session.chunk_bytes).contains(&(length as u64)) {
                return Err(Error::Invalid(format!("a chunk cannot have {length} bytes")));
            }
            frames.extend(last.map(|buffer| buffer.freeze(length % FRAME_BYTES)));
            let offset = u64::from(index) * sending.session.chunk_bytes;
            let hash = move || {
                let mut hasher = ChunkHasher::new(offset);
                frames.iter().for_each(|frame| hasher.update(frame));
                Ok(BufferedChunk::complete(frames, ChunkEnd::of(offset, length as u64, &hasher)))
            };
            let source = ChunkSource::Held(Arc::new(run_blocking(hash).await?));
            sending.send(&ChunkJob { index, source }).await.map(StoredChunk)
        })
    }
}
