//! Cuts the bytes of a chunk in memory into frames, and sends them.
//!
//! Invariant: every frame but the last is full. Nodes refuse any other chunk.

use std::sync::Arc;

use bytes::Bytes;
use common::digest::ChunkHasher;
use proto::error::ErrorCode;

use super::send::{AckedChunk, ChunkSender};
use super::source::chunk::{BufferedChunk, ChunkEnd, ChunkSource};
use super::source::queue::ChunkJob;
use crate::buffer::{Buffer, BufferPool, FRAME_BYTES};
use crate::error::Error;
use crate::task::run_blocking;

pub(super) struct Frames {
    buffers: BufferPool,
    complete: Vec<Bytes>,
    /// The frame that is being filled. It has `filled` bytes.
    last: Option<Buffer>,
    filled: usize,
}

impl Frames {
    pub(super) fn new(buffers: &BufferPool) -> Self {
        Self { buffers: buffers.clone(), complete: Vec::new(), last: None, filled: 0 }
    }

    /// The frames of the concatenation of `parts`. Copies only the frames that span several parts.
    pub(super) fn of_parts(buffers: &BufferPool, parts: Vec<Bytes>) -> Self {
        let (mut frames, mut left) = (Self::new(buffers), parts.iter().map(Bytes::len).sum::<usize>());
        for mut part in parts {
            while !part.is_empty() {
                let missing = left.min(FRAME_BYTES - frames.filled);
                let piece = part.split_to(missing.min(part.len()));
                left -= piece.len();
                if frames.filled == 0 && piece.len() == missing {
                    frames.complete.push(piece);
                } else {
                    frames.extend(&piece);
                }
            }
        }
        frames
    }

    /// Appends a copy of `bytes`.
    pub(super) fn extend(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let buffer = self.last.get_or_insert_with(|| self.buffers.lease());
            let (_, free) = buffer.as_mut_slice().split_at_mut(self.filled);
            let (fitting, rest) = bytes.split_at(bytes.len().min(free.len()));
            free.split_at_mut(fitting.len()).0.copy_from_slice(fitting);
            (self.filled, bytes) = (self.filled + fitting.len(), rest);
            if self.filled == FRAME_BYTES {
                self.complete_last();
            }
        }
    }

    fn complete_last(&mut self) {
        let length = std::mem::take(&mut self.filled);
        self.complete.extend(self.last.take().map(|buffer| buffer.freeze(length)));
    }
}

impl ChunkSender {
    /// Sends the `length` bytes that `build` returns as chunk `index`. Builds and hashes them on a blocking thread.
    pub(super) async fn send_frames(
        &self,
        index: u32,
        length: u64,
        build: impl FnOnce() -> Frames + Send + 'static,
    ) -> Result<AckedChunk, Error> {
        let job = self.prepare_frames(index, length, build).await?;
        match self.send(&job).await {
            // The ticket has the room at the time of its issue. A deletion or a higher quota may have added some since.
            Err(error) if error.error_code() == ErrorCode::OverReservation => {
                Box::pin(self.session.renew_ticket()).await?;
                Box::pin(self.send_or_explain(&job)).await
            }
            sent => sent,
        }
    }

    /// The first half of [`ChunkSender::send_frames`].
    pub(super) async fn prepare_frames(
        &self,
        index: u32,
        length: u64,
        build: impl FnOnce() -> Frames + Send + 'static,
    ) -> Result<ChunkJob, Error> {
        if !(1..=self.session.chunk_bytes).contains(&length) {
            return Err(Error::Invalid(format!("a chunk cannot have {length} bytes")));
        }
        let offset = u64::from(index) * self.session.chunk_bytes;
        let hash = move || {
            let (mut frames, mut hasher) = (build(), ChunkHasher::new(offset));
            frames.complete_last();
            frames.complete.iter().for_each(|frame| hasher.update(frame));
            Ok(BufferedChunk::complete(frames.complete, ChunkEnd::of(offset, length, &hasher)))
        };
        let source = ChunkSource::Held(Arc::new(run_blocking(hash).await?));
        Ok(ChunkJob { index, source })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_of_any_lengths_become_full_frames() {
        let bytes: Bytes = (0..4 << 20).map(|at: u32| (at % 251) as u8).collect();
        let cases: [&[usize]; 5] =
            [&[7], &[200_000, 0, 9], &[1, 3 << 20, 5], &[100_000; 30], &[FRAME_BYTES, FRAME_BYTES, 300_000, 300_000]];
        for lengths in cases {
            let (mut rest, total) = (bytes.clone(), lengths.iter().sum::<usize>());
            let parts = lengths.iter().map(|length| rest.split_to(*length)).collect();
            let mut frames = Frames::of_parts(&BufferPool::default(), parts);
            frames.complete_last();
            let (last, others) = frames.complete.split_last().unwrap();
            assert!(frames.complete.concat() == bytes[..total], "{lengths:?}");
            assert!(others.iter().all(|frame| frame.len() == FRAME_BYTES), "{lengths:?}");
            assert!((1..=FRAME_BYTES).contains(&last.len()), "{lengths:?}");
        }
    }
}
