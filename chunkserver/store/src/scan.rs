//! Finds the records of a segment by reading it, skipping any other bytes in the file.
//!
//! Invariant: a record is reported as whole only if its header, its trailer and every block match. The scan steps
//! over everything else page by page, so that damage affects only the record in which it lies (P5).
//!
//! The scan tests each page for a record header, then looks for the trailer at the position implied by the payload
//! length in the header. That length may be only an upper bound. So if a bulk record has no trailer at that position,
//! the scan tries each page after the header, until it reaches that position or the next header. A trailer without a
//! header identifies a record whose header is corrupt.

use std::collections::BTreeSet;
use std::ops::Range;

use common::checksum::block_checksum;
use common::disk::buffer::AlignedBuf;
use common::disk::{DiskFile, PAGE_BYTES};
use common::ids::{ClusterUploadSeq, ReplicaId, VersionId};
use common::units::BLOCK_BYTES;

use super::error::Error;
use super::holes::{Holes, is_zero};
use super::record::{Header, Layout, Trailer, trailer_bytes};
use super::schema::{BLOCK, BLOCKS_MAX, DecodeError, PAGE, RECORD_TAG, TRAILER_TAG, describe_unsupported_version};
use super::segment::SegmentName;

const WINDOW_BYTES: usize = 1 << 20;
/// The smallest unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;

/// A record, or the recognisable part of a damaged one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ScannedRecord {
    pub(super) replica: ReplicaId,
    pub(super) upload: ClusterUploadSeq,
    pub(super) version: VersionId,
    pub(super) index: u32,
    pub(super) layout: Layout,
    /// Bytes of payload; 0 if unknown.
    pub(super) length: u64,
    pub(super) start: u64,
    /// End of the record, or the end of its recognisable part if the real end is unknown.
    pub(super) end: u64,
    pub(super) whole: bool,
    /// Header and trailer are valid, but the payload has damage that does not look like an interrupted write.
    pub(super) is_rotten: bool,
    /// The blocks of zeros that match their checksums.
    pub(super) holes: Holes,
}

/// The result of verifying the blocks of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum PayloadState {
    Whole,
    /// Blocks fail their checksums, although all of their sectors were written.
    Rotten,
    /// A block that fails its checksum has a sector that is missing or all zeros, as after an interrupted write.
    Incomplete,
}

#[derive(Default, Debug)]
pub(super) struct Scan {
    /// Ordered by position.
    pub(super) found: Vec<ScannedRecord>,
    /// According to the record headers, the segment was already durable up to this position when the last write began.
    pub(super) settled: u64,
    pub(super) bytes: u64,
    /// Positions of the pages that the medium failed to return.
    pub(super) unreadable: BTreeSet<u64>,
}

/// Scans `range` of the segment `name`. The range must start at a page boundary. Fails if the whole disk is unreadable,
/// if a read error may be temporary, or if a record has a version that this build cannot read.
pub(super) async fn scan(file: &DiskFile, name: SegmentName, range: Range<u64>) -> Result<Scan, Error> {
    let length = file.length().await?.min(range.end);
    let mut scanner = Scanner { name, length, window: Window::new(file.clone()) };
    let mut scan = Scan::default();
    let mut at = range.start;
    while at < scanner.length {
        at = match scanner.record_at(at, &mut scan.settled).await? {
            Some(found) => {
                let end = found.end;
                scan.found.push(found);
                end
            }
            None => at + PAGE,
        };
    }
    scan.bytes = scanner.window.bytes;
    scan.unreadable = scanner.window.unreadable;
    Ok(scan)
}

struct Scanner {
    name: SegmentName,
    /// Where the scan ends.
    length: u64,
    window: Window,
}

impl Scanner {
    /// Returns the record whose header or trailer begins at the page `at`, if there is one.
    async fn record_at(&mut self, at: u64, settled: &mut u64) -> Result<Option<ScannedRecord>, Error> {
        let page = self.window.get(at, PAGE_BYTES).await?;
        if page.starts_with(&RECORD_TAG) {
            match Header::decode(page, self.name.place(at)) {
                Ok(header) => {
                    *settled = (*settled).max(header.settled);
                    return self.record(header, at).await.map(Some);
                }
                Err(DecodeError::OtherVersion(version)) => return Err(self.unsupported_version_error(version)),
                Err(DecodeError::Damaged) => return Ok(None),
            }
        }
        if page.starts_with(&TRAILER_TAG) {
            let Some(start) = Trailer::announced_offset(page).filter(|start| *start < at) else {
                return Ok(None);
            };
            // The record's header is damaged. With a valid header, the scan would have handled this trailer as part of
            // the record.
            return Ok(self.trailer(at, start).await?.map(|trailer| record_from_trailer(&trailer, start, false)));
        }
        Ok(None)
    }

    async fn record(&mut self, header: Header, start: u64) -> Result<ScannedRecord, Error> {
        match self.find_trailer(&header, start).await? {
            Some(trailer) => {
                let (payload, holes) = self.verify_payload(&trailer, start).await?;
                let is_rotten = payload == PayloadState::Rotten;
                Ok(ScannedRecord {
                    is_rotten,
                    holes,
                    ..record_from_trailer(&trailer, start, payload == PayloadState::Whole)
                })
            }
            None => Ok(ScannedRecord {
                replica: header.meta.replica,
                upload: header.meta.upload,
                version: header.meta.version,
                index: header.meta.index,
                layout: header.layout,
                length: 0,
                start,
                end: start + PAGE,
                whole: false,
                is_rotten: false,
                holes: Holes::default(),
            }),
        }
    }

    /// Finds the trailer. First tries the offset computed from the length in the header, then searches, because a
    /// streamed record may be shorter than that length.
    async fn find_trailer(&mut self, header: &Header, start: u64) -> Result<Option<Trailer>, Error> {
        let fits = |trailer: &Trailer| {
            trailer.replica == header.meta.replica
                && trailer.layout == header.layout
                && trailer.length <= header.length_max
        };
        let last = start + header.layout.trailer_at(header.length_max);
        if let Some(trailer) = self.trailer(last, start).await?.filter(fits) {
            return Ok(Some(trailer));
        }
        if header.layout == Layout::Packed {
            return Ok(None);
        }
        let mut at = start + 2 * PAGE;
        while at < last.min(self.length) {
            let page = self.window.get(at, PAGE_BYTES).await?;
            if page.starts_with(&RECORD_TAG) && Header::decode(page, self.name.place(at)).is_ok() {
                return Ok(None);
            }
            if page.starts_with(&TRAILER_TAG)
                && let Some(trailer) = self.trailer(at, start).await?.filter(fits)
            {
                return Ok(Some(trailer));
            }
            at += PAGE;
        }
        Ok(None)
    }

    /// Returns the trailer at `at` if it is valid and belongs to the record that begins at `start`.
    async fn trailer(&mut self, at: u64, start: u64) -> Result<Option<Trailer>, Error> {
        let from = at / PAGE * PAGE;
        let skip = (at - from) as usize;
        let most = skip + trailer_bytes(BLOCKS_MAX as usize);
        let bytes = self.window.get(from, most.next_multiple_of(PAGE_BYTES)).await?;
        let bytes = bytes.get(skip..).unwrap_or_default();
        match Trailer::decode(bytes, self.name.place(start)) {
            Ok(trailer) => {
                let belongs = start + trailer.layout.trailer_at(trailer.length) == at;
                Ok(belongs.then_some(trailer))
            }
            Err(DecodeError::OtherVersion(version)) => Err(self.unsupported_version_error(version)),
            Err(DecodeError::Damaged) => Ok(None),
        }
    }

    async fn verify_payload(&mut self, trailer: &Trailer, start: u64) -> Result<(PayloadState, Holes), Error> {
        let mut holes = Holes::default();
        let mut verdict = PayloadState::Whole;
        let payload = start + trailer.layout.payload_at();
        for (index, stated) in trailer.checksums.iter().enumerate() {
            let offset = index as u64 * BLOCK;
            let at = payload + offset;
            let from = at / PAGE * PAGE;
            let skip = (at - from) as usize;
            let length = (trailer.length - offset).min(BLOCK) as usize;
            let bytes = self.window.get(from, (skip + BLOCK_BYTES).next_multiple_of(PAGE_BYTES)).await?;
            let Some(block) = bytes.get(skip..skip + length) else {
                return Ok((PayloadState::Incomplete, holes));
            };
            if block_checksum(trailer.replica.attempt(), index as u32, block) == *stated {
                holes.find(at, &[block]);
            } else if block.chunks(SECTOR_BYTES).any(is_zero) {
                verdict = PayloadState::Incomplete;
            } else if verdict == PayloadState::Whole {
                verdict = PayloadState::Rotten;
            }
        }
        Ok((verdict, holes))
    }

    fn unsupported_version_error(&self, version: u16) -> Error {
        let reason = format!("it has records {}", describe_unsupported_version(version));
        Error::Directory { path: self.window.file.name().into(), reason }
    }
}

fn record_from_trailer(trailer: &Trailer, start: u64, whole: bool) -> ScannedRecord {
    ScannedRecord {
        replica: trailer.replica,
        upload: trailer.upload,
        version: trailer.version,
        index: trailer.index,
        layout: trailer.layout,
        length: trailer.length,
        start,
        end: start + trailer.layout.record_bytes(trailer.length),
        whole,
        is_rotten: false,
        holes: Holes::default(),
    }
}

/// Reads a file through one buffer that advances with the scan.
struct Window {
    file: DiskFile,
    start: u64,
    buffer: Option<AlignedBuf>,
    bytes: u64,
    unreadable: BTreeSet<u64>,
}

impl Window {
    fn new(file: DiskFile) -> Self {
        Self { file, start: 0, buffer: None, bytes: 0, unreadable: BTreeSet::new() }
    }

    /// Returns up to `length` bytes at `at`, a page boundary; fewer at the end of the file.
    async fn get(&mut self, at: u64, length: usize) -> Result<&[u8], Error> {
        let held = self.buffer.as_ref().map_or(0, AlignedBuf::len) as u64;
        if at < self.start || at + length as u64 > self.start + held {
            self.fill(at).await?;
        }
        let skip = usize::try_from(at - self.start).unwrap_or(usize::MAX);
        let rest = self.buffer.as_ref().and_then(|buffer| buffer.as_slice().get(skip..));
        let rest = rest.unwrap_or_default();
        Ok(rest.get(..length).unwrap_or(rest))
    }

    async fn fill(&mut self, at: u64) -> Result<(), Error> {
        let mut buffer = self.buffer.take().unwrap_or_else(|| AlignedBuf::unpooled(WINDOW_BYTES));
        buffer.truncate(0);
        self.start = at;
        let buffer = match self.file.read(at, WINDOW_BYTES, buffer).await {
            Ok(buffer) => buffer,
            Err(error) if error.is_of_medium() => self.fill_by_page(at).await?,
            Err(error) => return Err(error.into()),
        };
        self.bytes += buffer.len() as u64;
        self.buffer = Some(buffer);
        Ok(())
    }

    /// Reads page by page and substitutes zeros for unreadable pages. Fails if every page of the window is unreadable
    /// and the file's head is unreadable too.
    async fn fill_by_page(&mut self, at: u64) -> Result<AlignedBuf, Error> {
        let mut out = AlignedBuf::unpooled(WINDOW_BYTES);
        let mut readable = 0;
        let mut failure = None;
        while out.len() < WINDOW_BYTES {
            let page = AlignedBuf::unpooled(PAGE_BYTES);
            match self.file.read(at + out.len() as u64, PAGE_BYTES, page).await {
                Ok(page) if page.is_empty() => break,
                Ok(page) => {
                    readable += 1;
                    // The buffer has room: the loop counts the pages.
                    let _ = out.extend(page.as_slice());
                    out.pad(PAGE_BYTES);
                }
                Err(error) if !error.is_of_medium() => return Err(error.into()),
                Err(error) => {
                    self.unreadable.insert(at + out.len() as u64);
                    failure = Some(error);
                    let _ = out.extend(&[0; PAGE_BYTES]);
                }
            }
        }
        match failure {
            Some(error) if readable == 0 && !self.head_is_readable().await => Err(error.into()),
            _ => Ok(out),
        }
    }

    /// Whether the file's head can be read. If not, the whole disk has failed, not just a sector.
    async fn head_is_readable(&self) -> bool {
        let page = AlignedBuf::unpooled(PAGE_BYTES);
        self.file.read(0, PAGE_BYTES, page).await.is_ok()
    }
}
