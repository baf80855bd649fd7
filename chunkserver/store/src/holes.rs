//! Keeps the blocks of zeros in a record off the disk.
//!
//! Writers skip these blocks, and free the space that was preallocated for them. Headers and trailers are always
//! written, so a scan never takes a record with holes for a reclaimed one.
//!
//! Invariant (P5): readers do not know about holes. They verify every block against its checksum, so a block of data
//! that has become a hole is damage like any other.

use std::ops::Range;

use bytes::Bytes;
use common::disk::{DiskFile, Error, Pending};
use common::units::BLOCK_BYTES;
use futures::future::join_all;

use super::schema::PAGE;

/// The last block of a record is written if it is shorter than this, because a hole costs two system calls.
const BLOCK_BYTES_MIN: usize = 16 << 10;

/// Whether `bytes` are all zeros. Stops at the first other byte.
pub(super) fn is_zero(bytes: &[u8]) -> bool {
    static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];
    bytes.chunks(BLOCK_BYTES).all(|block| ZEROS.starts_with(block))
}

/// Ranges of whole pages in a segment, in ascending order.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct Holes(Vec<Range<u64>>);

impl Holes {
    /// Adds the blocks of zeros in `payload`, whose position `at` must follow all earlier holes.
    pub(super) fn find(&mut self, mut at: u64, payload: &[impl AsRef<[u8]>]) {
        for block in payload.iter().flat_map(|part| part.as_ref().chunks(BLOCK_BYTES)) {
            let end = at + block.len() as u64;
            if block.len() >= BLOCK_BYTES_MIN && is_zero(block) {
                let pages = at.next_multiple_of(PAGE)..end / PAGE * PAGE;
                match self.0.last_mut() {
                    Some(last) if last.end == pages.start => last.end = pages.end,
                    _ => self.0.push(pages),
                }
            }
            at = end;
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The parts of the holes that lie in `range`.
    fn within(&self, range: Range<u64>) -> impl Iterator<Item = Range<u64>> {
        let Range { start, end } = range;
        let following = self.0.iter().skip(self.0.partition_point(|hole| hole.end <= start));
        following.take_while(move |hole| hole.start < end).map(move |hole| hole.start.max(start)..hole.end.min(end))
    }

    pub(super) fn bytes_within(&self, range: Range<u64>) -> u64 {
        self.within(range).map(|hole| hole.end - hole.start).sum()
    }

    /// The parts of `range` that are not holes.
    pub(super) fn data_within(&self, range: Range<u64>) -> Vec<Range<u64>> {
        let mut data = Vec::new();
        let mut at = range.start;
        for hole in self.within(range.clone()) {
            data.push(at..hole.start);
            at = hole.end;
        }
        data.push(at..range.end);
        data.retain(|part| !part.is_empty());
        data
    }

    /// Starts to write `parts` at `offset`, except for the holes, where the file must already read as zeros. Completes
    /// only after all its writes, even if one fails.
    pub(super) fn write_around(&self, file: &DiskFile, offset: u64, parts: Vec<Bytes>) -> Pending<Result<(), Error>> {
        if self.0.last().is_none_or(|last| last.end <= offset) {
            return file.write(offset, parts);
        }
        let length: u64 = parts.iter().map(|part| part.len() as u64).sum();
        let data = self.data_within(offset..offset + length);
        let writes: Vec<_> = data.iter().map(|range| file.write(range.start, slice(&parts, offset, range))).collect();
        Box::pin(async { join_all(writes).await.into_iter().collect() })
    }

    /// Frees the space of the holes. Call it after the last write, because ext4 punches nothing past the end of a file.
    pub(super) async fn punch(&self, file: &DiskFile) -> Result<(), Error> {
        for hole in &self.0 {
            file.punch(hole.start, hole.end - hole.start).await?;
        }
        Ok(())
    }
}

/// The bytes in `range` of `parts`, which begin at the position `at`.
fn slice(parts: &[Bytes], mut at: u64, range: &Range<u64>) -> Vec<Bytes> {
    let mut sliced = Vec::new();
    for part in parts {
        let start = range.start.saturating_sub(at);
        let end = range.end.saturating_sub(at).min(part.len() as u64);
        if start < end {
            sliced.push(part.slice(start as usize..end as usize));
        }
        at += part.len() as u64;
    }
    sliced
}
