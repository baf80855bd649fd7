//! Splits a stream of unknown length into chunks.
//!
//! Invariant: at most `chunks_held_max` chunks are in memory. At that limit, reading pauses until a chunk is
//! acknowledged (P10). A chunk is queued for upload as soon as its first frame is read, and is sent while its remaining
//! frames are still being read. An upload that may fail over keeps its first chunks until it needs their room.

use std::sync::Arc;

use bytes::Bytes;
use common::digest::ChunkHasher;
use proto::CHUNKS_PER_VERSION_MAX;
use tokio::sync::{Mutex, Semaphore, mpsc, watch};

use super::chunk::{BufferedChunk, BufferedFrames, ChunkEnd, ChunkSource, ErrorSlot};
use super::frame_reader::FrameReader;
use super::queue::{ChunkJob, ChunkQueue};
use crate::buffer::BufferPool;
use crate::error::Error;
use crate::task::run_blocking;
use crate::upload::liveness::Liveness;
use crate::upload::session::OpenedUpload;

#[derive(Clone)]
pub(crate) struct SharedStream {
    /// The task that splits the stream into chunks holds the lock.
    pub(super) reader: Arc<Mutex<FrameReader>>,
    /// Whether the caller can produce the stream again.
    pub(super) is_restartable: bool,
}

/// The chunks of `input`.
pub(crate) fn split(input: SharedStream, session: &OpenedUpload, chunks_held_max: usize) -> ChunkQueue {
    let (chunk_bytes, buffers) = (session.chunk_bytes, session.buffers.clone());
    let may_fail_over = session.may_fail_over();
    let liveness = Arc::clone(&session.liveness);
    let SharedStream { reader, is_restartable } = input;
    ChunkQueue::from_producer(move |announce| async move {
        let mut input = reader.lock_owned().await;
        if !may_fail_over {
            input.forget_frames();
        }
        let make_room = move |input: &mut FrameReader| release_beginning(input, &liveness, is_restartable);
        produce_chunks(&mut input, chunk_bytes, chunks_held_max.max(1), buffers, make_room, announce).await;
    })
}

/// Releases the frames that a rewind needs. Unless the caller can start again, the upload then keeps its cluster,
/// because leaving it would only turn a short outage into a failure.
fn release_beginning(input: &mut FrameReader, liveness: &Liveness, is_restartable: bool) {
    if !is_restartable {
        liveness.hold();
    }
    // A chunk that fails frees its permit too, just before the upload drops the queue and rewinds.
    if !liveness.is_given_up() {
        input.forget_frames();
    }
}

/// Reads `input` to its end and sends its chunks to `announce`. An error in the middle of a chunk is stored in that
/// chunk. Any other error is sent to `announce`.
async fn produce_chunks(
    input: &mut FrameReader,
    chunk_bytes: u64,
    chunks_held_max: usize,
    buffers: BufferPool,
    make_room: impl Fn(&mut FrameReader),
    announce: mpsc::Sender<Result<ChunkJob, Error>>,
) {
    let permits = Arc::new(Semaphore::new(chunks_held_max));
    for index in 0_u32.. {
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else {
            return;
        };
        let first = match input.read(&buffers, chunk_bytes).await {
            Ok(Some(frame)) if index < CHUNKS_PER_VERSION_MAX => frame,
            Ok(None) => return,
            other => {
                let error = other.err().unwrap_or_else(|| {
                    Error::Invalid(format!(
                        "the input exceeds the maximum file size of {CHUNKS_PER_VERSION_MAX} chunks"
                    ))
                });
                // The receiver is gone if the upload has ended for another reason.
                let _ = announce.send(Err(error)).await;
                return;
            }
        };
        if index as usize >= chunks_held_max {
            make_room(input);
        }
        let (sender, state) = watch::channel(BufferedFrames::default());
        let failure = ErrorSlot::default();
        let chunk = BufferedChunk::new(state, Arc::clone(&failure), permit);
        let source = ChunkSource::Held(Arc::new(chunk));
        if announce.send(Ok(ChunkJob { index, source })).await.is_err() {
            return;
        }
        let offset = u64::from(index) * chunk_bytes;
        match read_rest(input, &buffers, first, offset, chunk_bytes, &sender).await {
            Ok(true) => {}
            Ok(false) => return,
            Err(error) => {
                // The error must be set before `sender` is dropped, because the drop wakes the chunk's reader.
                *failure.lock() = Some(error);
                return;
            }
        }
    }
}

/// Reads a chunk of `length` bytes at `offset` in the file. Returns `false` if the input ends too early.
pub(crate) async fn buffer_chunk(
    input: &mut FrameReader,
    buffers: &BufferPool,
    offset: u64,
    length: u64,
    held: &watch::Sender<BufferedFrames>,
) -> Result<bool, Error> {
    match input.read(buffers, length).await? {
        Some(first) => read_rest(input, buffers, first, offset, length, held).await,
        None => Ok(false),
    }
}

/// Reads the rest of a chunk after its frame `first`. Returns `false` if the input has ended.
async fn read_rest(
    input: &mut FrameReader,
    buffers: &BufferPool,
    first: Bytes,
    offset: u64,
    chunk_bytes: u64,
    held: &watch::Sender<BufferedFrames>,
) -> Result<bool, Error> {
    let mut hasher = ChunkHasher::new(offset);
    let mut length = 0;
    let mut next = Some(first);
    while let Some(frame) = next {
        length += frame.len() as u64;
        held.send_modify(|held| held.frames.push(frame.clone()));
        let hashing = run_blocking(move || {
            hasher.update(&frame);
            Ok(hasher)
        });
        // Reads the next frame while a separate thread hashes this one.
        (hasher, next) = tokio::try_join!(hashing, input.read(buffers, chunk_bytes.saturating_sub(length)))?;
    }
    let end = ChunkEnd::of(offset, length, &hasher);
    held.send_modify(|held| held.end = Some(end));
    Ok(length == chunk_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_keeps_its_beginning_for_a_cluster_that_is_already_given_up() {
        let mut input = FrameReader::new(tokio::io::empty());
        let liveness = Liveness::new();
        assert!(liveness.give_up(false));
        release_beginning(&mut input, &liveness, false);
        assert!(input.rewind());
    }

    #[test]
    fn stream_without_its_beginning_leaves_its_cluster_only_if_the_caller_starts_again() {
        for is_restartable in [false, true] {
            let mut input = FrameReader::new(tokio::io::empty());
            let liveness = Liveness::new();
            release_beginning(&mut input, &liveness, is_restartable);
            assert!(!input.rewind());
            assert_eq!(liveness.give_up(false), is_restartable);
        }
    }
}
