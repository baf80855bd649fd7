//! Finds the holes of a version: its ranges of zeros that fill a whole block.
//!
//! Invariant (P3): a range is reported as a hole only after it was read as zeros. The stored checksums of a chunk only
//! show where to look, because other content can have the checksum of zeros. Reading a hole is cheap, since nodes do
//! not send blocks of zeros. A chunk whose checksums are not available counts as data.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use common::ids::AttemptId;
use common::units::BLOCK_BYTES;
use futures::TryStreamExt;
use parking_lot::Mutex;
use proto::bulk::blocks;
use proto::bulk::error::Error as DataError;
use proto::bulk::message::GetRequest;
use proto::overlay::v1::CacheRead;

use super::ranges::{RangeReader, Span, Stored};
use crate::download::manifest::{Chunk, ChunkCopy, Version};
use crate::download::range::Extent;
use crate::download::window::Origin;
use crate::error::Error;

const BLOCK: u64 = BLOCK_BYTES as u64;
/// Smaller files show no holes, because the search would cost more than reading them.
const FILE_BYTES_MIN: u64 = 1 << 20;
/// The most zeros that one read verifies.
const VERIFIED_BYTES_MAX: u64 = 8 << 20;
const CHECKSUMS_TIMEOUT: Duration = Duration::from_secs(5);

/// The results of the latest searches. Programs search a file from its start to its end.
#[derive(Default)]
pub(super) struct Holes {
    /// Guards the candidates of one chunk, relative to that chunk.
    candidates: Mutex<Option<(AttemptId, Arc<Vec<Extent>>)>>,
    /// Guards a range of the file that is known to be zeros.
    verified: Mutex<Option<Extent>>,
}

impl Holes {
    /// The start of the first hole within `wanted`.
    pub(super) async fn find_hole(&self, ranges: &RangeReader, wanted: Extent) -> Result<Option<u64>, Error> {
        let mut spans = ranges.spans(wanted, u64::MAX);
        while let Some(span) = spans.try_next().await? {
            for candidate in self.candidates_in(ranges.version(), &span).await {
                let first = Extent { end: candidate.end.min(candidate.start + BLOCK), ..candidate };
                if self.is_zeros(ranges, first).await? {
                    return Ok(Some(first.start));
                }
            }
        }
        Ok(None)
    }

    /// The first offset within `wanted` that is not in a hole.
    pub(super) async fn find_data(&self, ranges: &RangeReader, wanted: Extent) -> Result<Option<u64>, Error> {
        let mut offset = wanted.start;
        let mut spans = ranges.spans(wanted, u64::MAX);
        while let Some(span) = spans.try_next().await? {
            for candidate in self.candidates_in(ranges.version(), &span).await {
                if candidate.start > offset {
                    break;
                }
                for piece in candidate.pieces(VERIFIED_BYTES_MAX) {
                    if !self.is_zeros(ranges, piece).await? {
                        return Ok(Some(piece.start));
                    }
                }
                offset = candidate.end;
            }
            if offset < span.extent.end {
                return Ok(Some(offset));
            }
        }
        Ok(None)
    }

    async fn is_zeros(&self, ranges: &RangeReader, extent: Extent) -> Result<bool, Error> {
        let known = self.verified.lock().filter(|known| (known.start..=known.end).contains(&extent.start));
        if known.is_some_and(|known| extent.end <= known.end) {
            return Ok(true);
        }
        let is_zeros = ranges.read(extent).await?.iter().all(|part| blocks::is_zero(part));
        if is_zeros {
            *self.verified.lock() = Some(Extent { end: extent.end, ..known.unwrap_or(extent) });
        }
        Ok(is_zeros)
    }

    /// The ranges of `span` that are probably zeros, ascending.
    async fn candidates_in(&self, version: &Version, span: &Span) -> Vec<Extent> {
        if version.entry.size().get() < FILE_BYTES_MIN {
            return Vec::new();
        }
        let mut stored = Vec::new();
        if let Stored::InChunk(piece) = &span.stored {
            let chunk_start = span.extent.start - piece.wanted.start;
            let in_file = |it: &Extent| Extent { start: chunk_start + it.start, end: chunk_start + it.end };
            stored.extend(self.candidates_of(version, &piece.chunk).await.iter().map(in_file));
        }
        let mut found = Vec::new();
        for segment in span.window.segments(span.extent) {
            let Extent { start, end } = segment.extent;
            let clip = |it: &Extent| Extent { start: it.start.max(start), end: it.end.min(end) };
            match segment.origin {
                Origin::Zeros => found.push(segment.extent),
                Origin::Stored => found.extend(stored.iter().map(clip).filter(|it| it.start < it.end)),
                Origin::Patch(_) => {}
            }
        }
        found
    }

    async fn candidates_of(&self, version: &Version, chunk: &Chunk) -> Arc<Vec<Extent>> {
        if let Some((_, known)) = self.candidates.lock().as_ref().filter(|(attempt, _)| *attempt == chunk.attempt) {
            return Arc::clone(known);
        }
        let clock = &version.router.settings.seams.clock;
        let has_replica = |copy: &&ChunkCopy| !chunk.is_routed && !copy.is_from_tier && chunk.length >= BLOCK;
        let mut found = Arc::default();
        for copy in chunk.copies.iter().filter(has_replica).filter(|copy| !copy.cluster.pool.is_broken(&copy.target)) {
            if let Some(Ok(checksums)) = clock.timeout(CHECKSUMS_TIMEOUT, fetch_checksums(version, copy)).await {
                found = Arc::new(zero_runs(copy.attempt, chunk.length, &checksums));
                break;
            }
        }
        *self.candidates.lock() = Some((chunk.attempt, Arc::clone(&found)));
        found
    }
}

async fn fetch_checksums(version: &Version, copy: &ChunkCopy) -> Result<HashSet<u64>, DataError> {
    let request = GetRequest {
        grant: CacheRead::checksums_grant(copy.grant.to_vec()),
        attempt: copy.attempt,
        offset: 0,
        length: BLOCK,
        trace: Some(version.router.trace),
    };
    let mut block = vec![0; BLOCK_BYTES];
    let mut connection = copy.cluster.pool.connection(&copy.target).await?;
    connection.get(&request).await?.read_to_end(&mut block).await?;
    Ok(block.as_chunks().0.iter().copied().map(u64::from_be_bytes).filter(|checksum| *checksum != 0).collect())
}

/// The runs of whole blocks that have the checksums of zeros.
fn zero_runs(attempt: AttemptId, chunk_bytes: u64, checksums: &HashSet<u64>) -> Vec<Extent> {
    let mut runs: Vec<Extent> = Vec::new();
    for index in
        (0..chunk_bytes / BLOCK).filter(|it| checksums.contains(&blocks::checksum_of_zeros(attempt, *it as u32)))
    {
        let block = Extent { start: index * BLOCK, end: (index + 1) * BLOCK };
        match runs.last_mut() {
            Some(run) if run.end == block.start => run.end = block.end,
            _ => runs.push(block),
        }
    }
    runs
}
