//! Splits the requested range into pieces at chunk boundaries, and optionally also within chunks.

use std::sync::Arc;

use common::random::Random;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};

use super::manifest::{Chunk, PAGE_CHUNKS_MAX, Version};
use super::range::Extent;
use crate::error::Error;

/// The limits on one group of [`shuffled`].
const GROUP_BYTES_MAX: u64 = 256 << 20;
const GROUP_PIECES_MAX: u64 = 64;

/// The range of a version to read, with data from the first page of its manifest.
pub(super) struct Selection {
    pub(super) extent: Extent,
    /// The length of every chunk but the last.
    pub(super) chunk_bytes: u64,
    /// The chunks of the first manifest page, starting at index 0.
    pub(super) first_chunks: Vec<Arc<Chunk>>,
    /// The position in the output at which `extent` begins.
    pub(super) output_offset: u64,
}

/// A range of one chunk.
pub(super) struct Piece {
    pub(super) chunk: Arc<Chunk>,
    /// Relative to the chunk.
    pub(super) wanted: Extent,
}

impl Piece {
    /// Whether this is the whole chunk.
    pub(super) fn is_whole(&self) -> bool {
        self.wanted == Extent::whole(self.chunk.length)
    }

    /// Whether the piece reaches the end of the chunk.
    pub(super) fn ends_chunk(&self) -> bool {
        self.wanted.end == self.chunk.length
    }
}

/// A stream of the pieces of `selection`, at most `piece_bytes` each. Fetches further manifest pages on demand. Ends
/// after the first error.
pub(super) fn pieces(
    version: Arc<Version>,
    selection: &Selection,
    piece_bytes: u64,
) -> impl Stream<Item = Result<Piece, Error>> + Send + use<> {
    let Selection { extent, chunk_bytes, .. } = *selection;
    let first = u32::try_from(extent.start / chunk_bytes.max(1)).unwrap_or(u32::MAX);
    let walk = PieceCursor {
        version,
        extent,
        piece_bytes,
        next: first,
        end: u32::try_from(extent.end.div_ceil(chunk_bytes.max(1))).unwrap_or(u32::MAX),
        known: selection.first_chunks.iter().skip(first as usize).cloned().collect(),
        ready: Vec::new().into_iter(),
    };
    stream::try_unfold(walk, |mut walk| async move {
        let piece = walk.step().await?;
        Ok(piece.map(|piece| (piece, walk)))
    })
}

/// Shuffles each group of neighboring `pieces`, so that the readers of one file do not ask the same nodes at the same
/// time. The groups keep their order, so a local file is still written roughly from its start to its end.
pub(super) fn shuffled<T: Send + 'static>(
    pieces: impl Stream<Item = Result<T, Error>> + Send + 'static,
    piece_bytes: u64,
    random: Random,
) -> BoxStream<'static, Result<T, Error>> {
    let count = (GROUP_BYTES_MAX / piece_bytes.max(1)).clamp(1, GROUP_PIECES_MAX);
    let shuffle = move |mut group: Vec<Result<T, Error>>| {
        // An error ends the stream, and stays last.
        group.sort_by_cached_key(|piece| (piece.is_err(), random.number()));
        stream::iter(group)
    };
    pieces.chunks(count as usize).flat_map(shuffle).boxed()
}

struct PieceCursor {
    version: Arc<Version>,
    extent: Extent,
    piece_bytes: u64,
    /// The index of the next chunk to request. `end` is the first index after the range.
    next: u32,
    end: u32,
    /// The chunks whose locations are already known, starting at index `next`.
    known: Vec<Arc<Chunk>>,
    ready: std::vec::IntoIter<Piece>,
}

impl PieceCursor {
    async fn step(&mut self) -> Result<Option<Piece>, Error> {
        loop {
            if let Some(piece) = self.ready.next() {
                return Ok(Some(piece));
            }
            if self.next >= self.end {
                return Ok(None);
            }
            let mut chunks = std::mem::take(&mut self.known);
            if chunks.is_empty() {
                let (limit, patience) =
                    ((self.end - self.next).min(PAGE_CHUNKS_MAX), self.version.router.transfer_retry_timeout());
                chunks = self.version.page_with_busy_limit(self.next, limit, patience).await?.chunks;
            }
            self.next = self.next.saturating_add(u32::try_from(chunks.len()).unwrap_or(u32::MAX));
            let pieces = chunks.into_iter().flat_map(|chunk| {
                let part = self.extent.within(chunk.offset, chunk.offset + chunk.length);
                let parts = part.into_iter().flat_map(|part| part.pieces(self.piece_bytes));
                parts.map(move |wanted| Piece { chunk: Arc::clone(&chunk), wanted })
            });
            self.ready = pieces.collect::<Vec<_>>().into_iter();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt;

    use super::*;

    #[tokio::test]
    async fn readers_begin_at_different_pieces_and_keep_to_one_group() {
        let order = async |seed| -> Vec<u64> {
            shuffled(stream::iter((0..40).map(Ok)), 16 << 20, Random::seeded(seed)).try_collect().await.unwrap()
        };
        let mut one = order(1).await;
        assert_ne!(one, order(2).await);
        one.chunks_mut(16).for_each(<[u64]>::sort_unstable);
        assert_eq!(one, Vec::from_iter(0..40));
    }
}
