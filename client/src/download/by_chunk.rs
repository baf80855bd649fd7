//! Downloads to a target with random access: fetches chunks in parallel and verifies the digest of each.

use std::sync::Arc;

use common::digest::ChunkHasher;
use common::error::Kind;
use common::units::BLOCK_BYTES;

use super::digests::ChunkDigests;
use super::fetch::{Fetcher, ReadFailure};
use super::manifest::{ChunkCopy, CopyId};
use super::options::MissingRange;
use super::part::PartFile;
use super::pieces::{Piece, Selection, pieces, shuffled};
use super::race::Frame;
use super::range::Extent;
use crate::buffer::IN_PLACE_BYTES_MAX;
use crate::error::Error;
use crate::pace::run_paced;
use crate::task::run_blocking;

/// The result of [`fetch_all`].
#[derive(Default)]
pub(super) struct FetchResult {
    /// The digests of the complete chunks.
    pub(super) digests: ChunkDigests,
    /// The number of bytes reused from the part file.
    pub(super) resumed: u64,
    /// The ranges that no copy could serve. They are filled with zeros.
    pub(super) missing: Vec<MissingRange>,
}

/// Fetches `selection` of the version. If `part` is given, writes the bytes to it. With `reuse`,
/// keeps chunks that the part file already holds. With `skip_damaged`, skips unreadable ranges.
pub(super) async fn fetch_all(
    fetcher: &Fetcher,
    selection: &Selection,
    part: Option<Arc<PartFile>>,
    (reuse, skip_damaged): (bool, bool),
) -> Result<FetchResult, Error> {
    let router = &fetcher.version.router;
    let settings = &router.settings;
    let pieces = pieces(Arc::clone(&fetcher.version), selection, selection.chunk_bytes);
    let pieces = shuffled(pieces, selection.chunk_bytes, settings.seams.random.clone());
    let fetch = |piece| {
        let (fetcher, part) = (fetcher.clone(), part.clone());
        let (base, output_offset) = (selection.extent.start, selection.output_offset);
        ChunkDownload { fetcher, piece: Arc::new(piece), part, base, output_offset, reuse, skip_damaged }.run()
    };
    let mut fetched = FetchResult::default();
    let done = |chunk: ChunkResult| {
        if let Some(hasher) = chunk.hasher {
            fetched.digests.add(chunk.index, &hasher);
        }
        fetched.resumed += chunk.resumed;
        fetched.missing.extend(chunk.missing);
        fetcher.progress.record_chunk_done();
        chunk.fetched
    };
    let most = settings.limits.download_chunks_in_flight_max;
    run_paced(&settings.seams.clock, &router.extra_chunks, most, pieces, fetch, done).await?;
    fetched.missing.sort_unstable();
    Ok(fetched)
}

#[derive(Default)]
pub(super) struct ChunkResult {
    index: u32,
    /// The hasher over the whole chunk; `None` if only a part of it was read.
    hasher: Option<ChunkHasher>,
    pub(super) resumed: u64,
    pub(super) fetched: u64,
    pub(super) missing: Vec<MissingRange>,
}

pub(super) struct ChunkDownload {
    pub(super) fetcher: Fetcher,
    pub(super) piece: Arc<Piece>,
    pub(super) part: Option<Arc<PartFile>>,
    /// The offset in the remote file that corresponds to `output_offset` in the part file.
    pub(super) base: u64,
    pub(super) output_offset: u64,
    pub(super) reuse: bool,
    pub(super) skip_damaged: bool,
}

impl ChunkDownload {
    pub(super) async fn run(self) -> Result<ChunkResult, Error> {
        let chunk = &self.piece.chunk;
        let index = chunk.index;
        if let Some(hasher) = self.verify_existing().await? {
            self.fetcher.progress.record_reused(chunk.length);
            return Ok(ChunkResult { index, hasher: Some(hasher), resumed: chunk.length, ..ChunkResult::default() });
        }
        let fetched = self.piece.wanted.length();
        let mut distrusted = Vec::new();
        loop {
            let (frames, work) = self.fetcher.fetch(Arc::clone(chunk), self.piece.wanted, distrusted.clone());
            let (served, received) = tokio::join!(work, self.receive(frames));
            // If both the fetch and the sink failed, the sink's error is the cause.
            let (hasher, length) = received?;
            let result = ChunkResult { index, hasher: None, resumed: 0, fetched, missing: Vec::new() };
            let served = match served {
                Ok(served) => served,
                Err(failure) if self.skip_damaged => {
                    let missing = Box::pin(self.salvage(length, failure, distrusted)).await?;
                    return Ok(ChunkResult { missing, ..result });
                }
                Err(failure) => return Err(self.add_known_bad_copies(failure.error)),
            };
            if !self.piece.is_whole() {
                return Ok(result);
            }
            if hasher.finish() == chunk.digest {
                return Ok(ChunkResult { hasher: Some(hasher), ..result });
            }
            self.fetcher.progress.subtract_bytes(fetched);
            self.fetcher.reader.report_digest_mismatch(chunk, &served);
            distrusted.extend(served.iter().map(ChunkCopy::id));
        }
    }

    /// Reads the remainder of the piece after every copy failed. `good` is the number of bytes already read.
    /// Writes zeros in place of the blocks that no copy can supply, and returns their ranges.
    async fn salvage(
        &self,
        good: u64,
        mut failure: ReadFailure,
        mut distrusted: Vec<CopyId>,
    ) -> Result<Vec<MissingRange>, Error> {
        let (chunk, block) = (&self.piece.chunk, BLOCK_BYTES as u64);
        let fetcher = self.fetcher.without_corruption_retries();
        let mut left = Extent { start: self.piece.wanted.start + good, end: self.piece.wanted.end };
        let mut missing: Vec<MissingRange> = Vec::new();
        loop {
            let Error::ChunkNotReadable { bad, .. } = failure.error else { return Err(failure.error) };
            // A corrupt copy may still have the next block. Copies that failed for other reasons are skipped, because
            // they have used up their retries and would add a delay at every gap.
            distrusted.extend(failure.unavailable);
            let has_source = bad.iter().any(|copy| copy.kind == Kind::Corrupt);
            let end = if has_source { left.end.min((left.start / block + 1) * block) } else { left.end };
            let gap = self.zero_fill(Extent { start: left.start, end }).await?;
            match missing.last_mut() {
                Some(previous) if previous.last + 1 == gap.first => previous.last = gap.last,
                _ => missing.push(gap),
            }
            left.start = end;
            if left.length() == 0 {
                return Ok(missing);
            }
            let piece = Arc::new(Piece { chunk: Arc::clone(chunk), wanted: left });
            let rest = Self { fetcher: fetcher.clone(), piece, part: self.part.clone(), ..*self };
            let (frames, work) = fetcher.fetch(Arc::clone(chunk), left, distrusted.clone());
            let (served, received) = tokio::join!(work, rest.receive(frames));
            left.start += received?.1;
            failure = match served {
                Ok(_) => return Ok(missing),
                Err(failure) => failure,
            };
        }
    }

    /// Writes zeros in place of `gap`, which is relative to the chunk.
    async fn zero_fill(&self, gap: Extent) -> Result<MissingRange, Error> {
        let (start, end) = (self.piece.chunk.offset + gap.start, self.piece.chunk.offset + gap.end);
        if let Some(part) = self.part.clone() {
            let at = self.position_of(start);
            // The part file may still hold data of an earlier version there.
            run_blocking(move || part.write_zeros(at, end - start)).await?;
        }
        Ok(MissingRange { first: start, last: end - 1 })
    }

    /// If no copy was tried because all were already known to be bad, adds those copies to the error.
    fn add_known_bad_copies(&self, error: Error) -> Error {
        match error {
            Error::ChunkNotReadable { path, index, bad } if bad.is_empty() => {
                let known = self.fetcher.bad_copies().into_iter().filter(|copy| copy.chunk == index);
                Error::ChunkNotReadable { path, index, bad: known.collect() }
            }
            error => error,
        }
    }

    /// If the part file already holds the chunk, returns a hasher that has processed the chunk's bytes.
    async fn verify_existing(&self) -> Result<Option<ChunkHasher>, Error> {
        let Some(part) = self.part.clone().filter(|_| self.reuse && self.piece.is_whole()) else {
            return Ok(None);
        };
        let buffers = self.fetcher.version.router.buffers.clone();
        let (piece, at) = (Arc::clone(&self.piece), self.position_of(self.piece.chunk.offset));
        run_blocking(move || Ok(part.verify_chunk(&piece.chunk, at, &buffers))).await
    }

    const fn position_of(&self, offset: u64) -> u64 {
        offset - self.base + self.output_offset
    }

    /// Hashes and writes the received frames. Returns the hasher and the number of bytes.
    async fn receive(&self, mut frames: tokio::sync::mpsc::Receiver<Frame>) -> Result<(ChunkHasher, u64), Error> {
        let chunk = &self.piece.chunk;
        let mut hasher = ChunkHasher::new(chunk.offset);
        let wants_hash = self.piece.is_whole();
        let mut length = 0;
        while let Some(frame) = frames.recv().await {
            let unallocated = (length == 0).then(|| self.piece.wanted.length());
            length += frame.bytes.len() as u64;
            let (part, at) = (self.part.clone(), self.position_of(chunk.offset + frame.offset));
            let in_place = part.is_none() && frame.bytes.len() <= IN_PLACE_BYTES_MAX;
            let work = move || {
                if wants_hash {
                    hasher.update(&frame.bytes);
                }
                if let Some(part) = part {
                    unallocated.into_iter().for_each(|length| part.allocate(at, length));
                    part.write(at, &frame.bytes)?;
                }
                Ok(hasher)
            };
            hasher = if in_place { work()? } else { run_blocking(work).await? };
        }
        Ok((hasher, length))
    }
}
