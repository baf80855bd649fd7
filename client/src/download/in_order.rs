//! Downloads to a writer: fetches pieces in parallel and writes them in order.
//!
//! Invariant (P10): the number of bytes fetched but not yet written never exceeds the configured window. Each block is
//! verified before it is written. The digest of the whole file is checked after the last byte.

use std::sync::Arc;

use bytes::Bytes;
use common::digest::ChunkHasher;
use common::units::ByteCount;
use futures::StreamExt;
use tokio::io::AsyncWriteExt;
use tokio_util::task::AbortOnDropHandle;

use super::digests::ChunkDigests;
use super::fetch::Fetcher;
use super::pieces::{Piece, Selection, pieces};
use super::range::Extent;
use super::sink::Output;
use crate::error::Error;
use crate::task::run_blocking;

/// The number of bytes per request.
pub(super) const PIECE_BYTES: u64 = 4 << 20;

/// Writes `selection` of the version to `output`. Returns the digests of the chunks if all of the file was read.
pub(super) async fn write_all(
    fetcher: &Fetcher,
    selection: &Selection,
    output: &mut Output,
    window: Option<ByteCount>,
) -> Result<ChunkDigests, Error> {
    let cannot_write = |error| Error::local("write", "the output", error);
    let window = window.unwrap_or(fetcher.version.router.settings.limits.download_window_bytes_max).get();
    let piece_bytes = PIECE_BYTES.min(window.max(1));
    let at_once = usize::try_from(window / piece_bytes).unwrap_or(1).max(1);
    let is_whole = selection.extent == Extent::whole(fetcher.version.size);
    let fetching = pieces(Arc::clone(&fetcher.version), selection, piece_bytes)
        .map(|piece| fetch(fetcher, piece))
        .buffered(at_once);
    let mut fetching = std::pin::pin!(fetching);
    let mut digests = ChunkDigests::default();
    let mut hasher = None::<ChunkHasher>;
    while let Some(fetched) = fetching.next().await {
        let (piece, frames) = fetched?;
        if is_whole {
            let offset = piece.chunk.offset;
            let (mut hashing, hashed) = (hasher.unwrap_or_else(|| ChunkHasher::new(offset)), frames.clone());
            hasher = run_blocking(move || {
                hashed.iter().for_each(|frame| hashing.update(frame));
                Ok(Some(hashing))
            })
            .await?;
        }
        for frame in frames {
            output.write_all(&frame).await.map_err(cannot_write)?;
        }
        if piece.ends_chunk() {
            if let Some(hasher) = hasher.take() {
                digests.add(piece.chunk.index, &hasher);
            }
            fetcher.progress.record_chunk_done();
        }
    }
    output.flush().await.map_err(cannot_write)?;
    Ok(digests)
}

/// Writes `bytes` to `output` and flushes it.
pub(super) async fn write(output: &mut Output, bytes: &[u8]) -> Result<(), Error> {
    let written = async {
        output.write_all(bytes).await?;
        output.flush().await
    };
    written.await.map_err(|error| Error::local("write", "the output", error))
}

/// Fetches a piece on a separate task.
async fn fetch(fetcher: &Fetcher, piece: Result<Piece, Error>) -> Result<(Piece, Vec<Bytes>), Error> {
    let piece = piece?;
    let task = tokio::spawn(fetcher.fetch_to_memory(Arc::clone(&piece.chunk), piece.wanted));
    let (frames, _) = AbortOnDropHandle::new(task).await.map_err(Error::of_task)??;
    Ok((piece, frames))
}
