//! Reads the bytes of one chunk frame by frame, as often as the chunk must be sent.
//!
//! Invariant: the digest of a chunk is computed from exactly the frames that are sent. Files are read and hashed on
//! blocking threads, at most [`FRAMES_AHEAD_MAX`] frames ahead of the connection (P10).

use std::sync::Arc;

use bytes::Bytes;
use common::digest::ChunkHasher;
use common::ids::Digest;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};

use super::repeatable::SeekableSource;
use crate::buffer::{BufferPool, FRAME_BYTES, IN_PLACE_BYTES_MAX};
use crate::error::Error;
use crate::task::{TaskHandle, run_blocking};

/// The number of frames of one chunk that are read and hashed ahead of the connection.
const FRAMES_AHEAD_MAX: usize = 2;

/// The length and digests of a chunk, known after its last byte.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ChunkEnd {
    pub(crate) length: u64,
    /// The BLAKE3 chaining value of the chunk at its offset in the file.
    pub(crate) digest: Digest,
    /// The file's digest, assuming that this is its only chunk. Set only for the first chunk.
    pub(crate) single: Option<Digest>,
}

impl ChunkEnd {
    /// The result for the chunk at `offset` whose bytes went through `hasher`.
    pub(crate) fn of(offset: u64, length: u64, hasher: &ChunkHasher) -> Self {
        Self { length, digest: hasher.finish(), single: (offset == 0).then(|| hasher.finish_single()) }
    }
}

/// The source of a chunk's bytes.
#[derive(Clone)]
pub(crate) enum ChunkSource {
    /// A part of a source that can be read again.
    Part { source: Arc<SeekableSource>, offset: u64, length: u64, buffers: BufferPool },
    /// A part of a stream. It stays in memory from the first read until the chunk is acknowledged.
    Held(Arc<BufferedChunk>),
}

/// A chunk of a stream, held in memory.
pub(crate) struct BufferedChunk {
    state: watch::Receiver<BufferedFrames>,
    /// The error that stopped the stream's reader within this chunk.
    failure: ErrorSlot,
    _permit: Option<OwnedSemaphorePermit>,
}

/// The frames of a stream's chunk that have been read so far.
#[derive(Default)]
pub(crate) struct BufferedFrames {
    pub(crate) frames: Vec<Bytes>,
    pub(crate) end: Option<ChunkEnd>,
}

/// The error of a stream's reader, set before the reader stops. The first task to notice that the reader has stopped
/// takes the error.
pub(crate) type ErrorSlot = Arc<Mutex<Option<Error>>>;

impl BufferedChunk {
    pub(crate) fn new(
        state: watch::Receiver<BufferedFrames>,
        failure: ErrorSlot,
        permit: OwnedSemaphorePermit,
    ) -> Self {
        Self { state, failure, _permit: Some(permit) }
    }

    /// A chunk that has been read completely. The caller bounds the memory of such chunks.
    pub(crate) fn complete(frames: Vec<Bytes>, end: ChunkEnd) -> Self {
        Self {
            state: watch::channel(BufferedFrames { frames, end: Some(end) }).1,
            failure: ErrorSlot::default(),
            _permit: None,
        }
    }
}

impl ChunkSource {
    /// Starts to read the chunk from its beginning.
    pub(crate) fn open(&self) -> ChunkReader {
        match self {
            ChunkSource::Part { source, offset, length, buffers } => {
                let (sender, frames) = mpsc::channel(FRAMES_AHEAD_MAX);
                let (source, buffers) = (Arc::clone(source), buffers.clone());
                let (offset, length) = (*offset, *length);
                let read = move || read_part(&source, offset, length, &buffers, &sender);
                let reader = TaskHandle::new(tokio::task::spawn_blocking(read));
                ChunkReader::Part { frames, reader, end: None }
            }
            ChunkSource::Held(chunk) => {
                ChunkReader::Held { state: chunk.state.clone(), chunk: Arc::clone(chunk), next: 0 }
            }
        }
    }

    /// Reads a chunk that fits in one frame.
    pub(crate) async fn read_small(&self) -> Result<(Bytes, ChunkEnd), Error> {
        let ChunkSource::Part { source, offset, length, buffers } = self else {
            let mut reader = self.open();
            let frame = reader.next().await?.unwrap_or_default();
            reader.next().await?;
            return Ok((frame, reader.end()?));
        };
        let (offset, length) = (*offset, *length);
        if !source.is_on_disk() && length <= IN_PLACE_BYTES_MAX as u64 {
            return read_frame(source, offset, length, buffers);
        }
        let (source, buffers) = (Arc::clone(source), buffers.clone());
        run_blocking(move || read_frame(&source, offset, length, &buffers)).await
    }

    /// The length, if it is known before the chunk is read.
    pub(crate) fn length_hint(&self) -> Option<u64> {
        match self {
            ChunkSource::Part { length, .. } => Some(*length),
            ChunkSource::Held(chunk) => chunk.state.borrow().end.map(|end| end.length),
        }
    }

    /// The length, or the bytes of a stream that have been read so far.
    pub(crate) fn known_length(&self) -> u64 {
        match self {
            ChunkSource::Part { length, .. } => *length,
            ChunkSource::Held(chunk) => chunk.state.borrow().frames.iter().map(|frame| frame.len() as u64).sum(),
        }
    }

    /// Reads the whole chunk without sending it, and returns its length and digests.
    pub(crate) async fn compute_digests(&self) -> Result<ChunkEnd, Error> {
        let mut reader = self.open();
        while reader.next().await?.is_some() {}
        reader.end()
    }
}

pub(crate) enum ReadEvent {
    Frame(Bytes),
    End(ChunkEnd),
}

/// One pass over a chunk.
pub(crate) enum ChunkReader {
    Part { frames: mpsc::Receiver<Result<ReadEvent, Error>>, reader: TaskHandle, end: Option<ChunkEnd> },
    Held { state: watch::Receiver<BufferedFrames>, chunk: Arc<BufferedChunk>, next: usize },
}

impl ChunkReader {
    /// Returns the next frame, or `None` at the end. Every frame but the chunk's last is full.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        match self {
            ChunkReader::Part { frames, reader, end } => match frames.recv().await {
                Some(Ok(ReadEvent::Frame(frame))) => Ok(Some(frame)),
                Some(Ok(ReadEvent::End(found))) => {
                    *end = Some(found);
                    Ok(None)
                }
                Some(Err(error)) => Err(error),
                None => Err(reader.exit_reason().await),
            },
            ChunkReader::Held { state, chunk, next } => {
                let ready = state
                    .wait_for(|held| held.frames.len() > *next || held.end.is_some())
                    .await
                    .map_err(|_| chunk.failure.lock().take().unwrap_or_else(reader_gone))?;
                let frame = ready.frames.get(*next).cloned();
                *next += usize::from(frame.is_some());
                Ok(frame)
            }
        }
    }

    /// The length and digests of the chunk, after [`ChunkReader::next`] has returned `None`.
    pub(crate) fn end(&self) -> Result<ChunkEnd, Error> {
        let end = match self {
            ChunkReader::Part { end, .. } => *end,
            ChunkReader::Held { state, .. } => state.borrow().end,
        };
        end.ok_or_else(|| Error::Panicked("the digests of a chunk were requested before its end".to_owned()))
    }
}

/// The error for a stream reader that stopped in the middle of a chunk and reported no error.
fn reader_gone() -> Error {
    Error::Panicked("the task that reads the input ended within a chunk".to_owned())
}

/// Reads a chunk that fits in one frame.
fn read_frame(
    source: &SeekableSource,
    offset: u64,
    length: u64,
    buffers: &BufferPool,
) -> Result<(Bytes, ChunkEnd), Error> {
    let mut hasher = ChunkHasher::new(offset);
    let frame = source.read_frame(offset, usize::try_from(length).unwrap_or(FRAME_BYTES), buffers)?;
    hasher.update(&frame);
    Ok((frame, ChunkEnd::of(offset, length, &hasher)))
}

/// Reads the chunk on a blocking thread until it is complete or the receiver is dropped.
fn read_part(
    source: &SeekableSource,
    offset: u64,
    length: u64,
    buffers: &BufferPool,
    sender: &mpsc::Sender<Result<ReadEvent, Error>>,
) {
    let mut hasher = ChunkHasher::new(offset);
    let mut done = 0;
    while done < length {
        let wanted = usize::try_from(length - done).unwrap_or(FRAME_BYTES).min(FRAME_BYTES);
        let step = source.read_frame(offset + done, wanted, buffers);
        if let Ok(frame) = &step {
            hasher.update(frame);
            done += frame.len() as u64;
        }
        let failed = step.is_err();
        if sender.blocking_send(step.map(ReadEvent::Frame)).is_err() || failed {
            return;
        }
    }
    let end = ChunkEnd::of(offset, length, &hasher);
    // A dropped receiver does not need the digest.
    let _ = sender.blocking_send(Ok(ReadEvent::End(end)));
}
