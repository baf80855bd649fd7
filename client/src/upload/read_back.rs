//! Reads a chunk of a streamed upload back from a surviving copy, if another copy is lost before the seal.
//!
//! A stream cannot be read twice. However, every acknowledged chunk had two copies, and one surviving copy is enough to
//! resend the chunk.
//!
//! Invariants: a chunk is queued for sending only after it was read back completely and matched the digest computed
//! from the stream (P3). At most [`crate::Limits::stream_chunks_held_max`] chunks are in memory (P10). A chunk without
//! a readable copy is skipped, and the next seal requests it again. If the chunk's nodes are known to be unreachable,
//! it is skipped without a read attempt.
//!
//! Rejected alternatives: a temporary file would need space for the whole stream. If the seal counted copies on
//! unresponsive nodes, it could acknowledge a chunk that has only one replica.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use proto::files::v1 as files;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_util::io::StreamReader;

use super::send::AckedChunk;
use super::session::OpenedUpload;
use super::source::chunk::{BufferedChunk, BufferedFrames, ChunkSource, ErrorSlot};
use super::source::frame_reader::FrameReader;
use super::source::queue::{ChunkJob, ChunkQueue};
use super::source::stream;
use crate::buffer::BufferPool;
use crate::download::{Chunk, CopyReader, Extent, collect_frames, located_chunk};
use crate::error::Error;
use crate::progress::Progress;
use crate::routing::{CallSpec, NodeProblem};

/// The number of frames that are fetched ahead of the hasher.
const FRAMES_AHEAD_MAX: usize = 2;

/// The chunks in `missing` that can be read back from their copies.
pub(super) fn read_back(session: &Arc<OpenedUpload>, missing: Vec<AckedChunk>, progress: &Progress) -> ChunkQueue {
    let (session, progress) = (Arc::clone(session), progress.clone());
    ChunkQueue::from_producer(move |announce| queue_readable_chunks(session, missing, progress, announce))
}

/// Queues the chunks in `missing` that can be read, and subtracts their bytes from `progress`.
async fn queue_readable_chunks(
    session: Arc<OpenedUpload>,
    missing: Vec<AckedChunk>,
    progress: Progress,
    announce: mpsc::Sender<Result<ChunkJob, Error>>,
) {
    let held_max = session.router.settings.limits.stream_chunks_held_max;
    let permits = Arc::new(Semaphore::new(held_max.max(1)));
    // Bytes that are read back do not count as progress of the upload.
    let reader = CopyReader::new(&session.router, &session.path, Progress::new());
    for stored in missing {
        let avoided =
            session.cluster.health.avoided_nodes(NodeProblem::Down, session.router.settings.seams.clock.now());
        if stored.receipt.copies.iter().all(|copy| avoided.contains(&copy.node)) {
            continue;
        }
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else {
            return;
        };
        let index = stored.receipt.statement.index;
        let state = match read(&session, &reader, &stored, &session.buffers).await {
            Ok(state) => state,
            Err(error) => {
                let reason = common::error::chain(&error);
                tracing::info!(
                    upload = %session.upload,
                    chunk = index,
                    reason,
                    "no copy of the chunk is readable now; the next seal requests it again"
                );
                continue;
            }
        };
        progress.roll_back_chunk(stored.end.length);
        let chunk = BufferedChunk::new(state, ErrorSlot::default(), permit);
        let source = ChunkSource::Held(Arc::new(chunk));
        if announce.send(Ok(ChunkJob { index, source })).await.is_err() {
            return;
        }
    }
}

/// Reads the whole chunk into memory.
pub(super) async fn read(
    session: &OpenedUpload,
    reader: &CopyReader,
    stored: &AckedChunk,
    buffers: &BufferPool,
) -> Result<watch::Receiver<BufferedFrames>, Error> {
    let chunk = locate(session, stored).await?;
    if chunk.copies.is_empty() {
        return Err(Error::ChunkNotReadable { path: session.path.clone(), index: chunk.index, bad: Vec::new() });
    }
    let mut distrusted = Vec::new();
    loop {
        let (out, frames) = mpsc::channel(FRAMES_AHEAD_MAX);
        let (held, state) = watch::channel(BufferedFrames::default());
        let (from, except) = (Arc::clone(&chunk), &distrusted);
        let serving = async move {
            let whole = Extent::whole(from.length);
            let locate = |_| locate(session, stored);
            reader.read_range(from, whole, except, &out, locate).await
        };
        let bytes = futures::stream::unfold(frames, |mut frames| async {
            let frame = frames.recv().await?;
            Some((Ok::<Bytes, io::Error>(frame.bytes), frames))
        });
        let mut input = FrameReader::new(StreamReader::new(bytes));
        let holding = stream::buffer_chunk(&mut input, buffers, chunk.offset, chunk.length, &held);
        let (served, whole) = tokio::join!(serving, holding);
        let served = served.map_err(|failure| failure.error)?;
        whole?;
        if held.borrow().end == Some(stored.end) {
            return Ok(state);
        }
        reader.report_digest_mismatch(&chunk, &served);
        distrusted.extend(served.iter().map(|copy| copy.id()));
    }
}

/// Reads `wanted`, a range of the chunk. Verifies each block, and the digest if the range is the whole chunk.
pub(super) async fn read_range(
    session: &OpenedUpload,
    stored: &AckedChunk,
    wanted: Extent,
) -> Result<Vec<Bytes>, Error> {
    let reader = CopyReader::new(&session.router, &session.path, Progress::new());
    if wanted.length() == 0 {
        return Ok(Vec::new());
    }
    if wanted == Extent::whole(stored.end.length) {
        return Ok(read(session, &reader, stored, &session.router.buffers).await?.borrow().frames.clone());
    }
    let (chunk, (out, frames)) = (locate(session, stored).await?, mpsc::channel(FRAMES_AHEAD_MAX));
    let serving = async move { reader.read_range(chunk, wanted, &[], &out, |_| locate(session, stored)).await };
    let (served, frames) = tokio::join!(serving, collect_frames(frames));
    served.map(|_| frames).map_err(|failure| failure.error)
}

/// Asks the cluster where the chunk can be read now.
async fn locate(session: &OpenedUpload, stored: &AckedChunk) -> Result<Arc<Chunk>, Error> {
    let message = |ticket| files::LocateChunkRequest {
        ticket,
        upload_id: session.upload.get(),
        receipt: Some((&stored.receipt).into()),
    };
    let spec = CallSpec::any("locate chunk", &session.cluster.group);
    let located = session.watch(Box::pin(session.ask(spec, message))).await?;
    let statement = &stored.receipt.statement;
    let offset = u64::from(statement.index) * session.chunk_bytes;
    let chunk = located_chunk(located, offset, &session.cluster)?;
    let same = (chunk.index, chunk.attempt, chunk.length, chunk.digest)
        == (statement.index, statement.attempt, statement.length, statement.digest);
    if same { Ok(Arc::new(chunk)) } else { Err(Error::protocol("the location of a different chunk than requested")) }
}
