//! Tags, versions, checksums and units of everything the store writes. All numbers are big endian.
//!
//! | tag | where | content |
//! |---|---|---|
//! | `DBFS.seg` | first page of a segment file | which segment of which disk |
//! | `DBFS.rec` | first 512 bytes of a record | header |
//! | `DBFS.end` | after a record's payload | trailer |
//! | `DBFS.jnl` | every page of a journal | tombstones, epochs, suspects |
//! | `DBFS.chk` | first page of a checkpoint | the index at the time a journal file was started |
//!
//! A version follows each tag. To change the format, add a version here, a decoder for the old version, and a frozen
//! fixture in `tests/` (P12). Data with an unsupported version is refused, and never treated as damaged. Version 1 is
//! unsupported: it has no generations, and no release wrote it.
//!
//! In the layouts of this crate, sizes are in bytes. A page has 4,096 bytes. A replica id (24) is an attempt's epoch
//! (8) and sequence number (8), followed by a generation (8).
//!
//! A *positional checksum* is `crc64(bytes) ^ mix(seed ^ mix(offset))`, with the file's seed and the offset in the file
//! (see [`common::checksum`]). It makes a header or page valid only where it was written.

use std::ops::Range;

use bytes::Buf;
use common::checksum::crc64;
use common::disk::PAGE_BYTES;
use common::random::mix;
use common::units::{BLOCK_BYTES, CHUNK_BYTES_MAX};

pub(super) const SEGMENT_TAG: [u8; 8] = *b"DBFS.seg";
pub(super) const RECORD_TAG: [u8; 8] = *b"DBFS.rec";
pub(super) const TRAILER_TAG: [u8; 8] = *b"DBFS.end";
pub(super) const JOURNAL_TAG: [u8; 8] = *b"DBFS.jnl";
pub(super) const CHECKPOINT_TAG: [u8; 8] = *b"DBFS.chk";

/// The version that this build writes in all of the structures above and in the identity file.
pub(super) const FORMAT_VERSION: u16 = 2;
/// The version in the identity file of an encrypted directory. The structures inside its files are unchanged.
pub(super) const ENCRYPTED_FORMAT: u16 = 3;

/// Length of the fixed-size heads (segment, record, checkpoint). Their last 8 bytes are the checksum.
pub(super) const HEAD_BYTES: usize = 512;

/// One page, for arithmetic on positions.
pub(super) const PAGE: u64 = PAGE_BYTES as u64;

/// One block, for arithmetic on lengths.
pub(super) const BLOCK: u64 = BLOCK_BYTES as u64;

/// The maximum number of blocks in a record.
pub(super) const BLOCKS_MAX: u32 = (CHUNK_BYTES_MAX / BLOCK) as u32;

/// Why a structure cannot be decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DecodeError {
    /// Absent or damaged.
    Damaged,
    /// Intact, but of a version that this build does not read.
    OtherVersion(u16),
}

/// Describes an unsupported format version and the remedy. The text completes a sentence such as "it has a journal
/// ...".
pub(super) fn describe_unsupported_version(version: u16) -> String {
    if version > FORMAT_VERSION {
        format!("of format {version}, which a newer build wrote; run the newer version")
    } else {
        format!(
            "of format {version}, a pre-release format that this build cannot serve; configure an empty directory and migrate the data with `dbfs salvage` (the old directory is unchanged)"
        )
    }
}

/// Returns the checksum of `bytes`, bound to their `offset` and to the file's `seed`. Bytes from another file, an
/// earlier file or another offset fail this checksum, and so do bytes that a client forged.
pub(super) fn positional_checksum(seed: u64, offset: u64, bytes: &[u8]) -> u64 {
    crc64(bytes) ^ mix(seed ^ mix(offset))
}

/// Takes the next `N` bytes. `body` must have at least that many.
pub(super) fn take<const N: usize>(body: &mut &[u8]) -> [u8; N] {
    let mut out = [0; N];
    body.copy_to_slice(&mut out);
    out
}

/// Parses a number in the format used in file names: 16 hexadecimal digits in lower case.
pub(super) fn parse_file_number(digits: &str) -> Option<u64> {
    let is_plain = digits.len() == 16 && digits.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    is_plain.then(|| u64::from_str_radix(digits, 16).ok())?
}

/// Completes a head: pads `out` with zeros and appends the checksum, so that it is [`HEAD_BYTES`] long.
pub(super) fn finish_head(mut out: Vec<u8>, seed: u64, offset: u64) -> Vec<u8> {
    out.resize(HEAD_BYTES - 8, 0);
    let sum = positional_checksum(seed, offset, &out);
    out.extend_from_slice(&sum.to_be_bytes());
    out
}

/// Verifies tag, checksum and version of a head. Returns the bytes after the version.
pub(super) fn verify_head(bytes: &[u8], tag: [u8; 8], seed: u64, offset: u64) -> Result<&[u8], DecodeError> {
    let head = bytes.get(..HEAD_BYTES).ok_or(DecodeError::Damaged)?;
    let (body, mut sum) = head.split_at_checked(HEAD_BYTES - 8).ok_or(DecodeError::Damaged)?;
    let mut rest = body.strip_prefix(&tag).ok_or(DecodeError::Damaged)?;
    if sum.get_u64() != positional_checksum(seed, offset, body) {
        return Err(DecodeError::Damaged);
    }
    check_version(rest.try_get_u16().map_err(|_| DecodeError::Damaged)?)?;
    Ok(rest)
}

pub(super) const fn check_version(version: u16) -> Result<(), DecodeError> {
    if version == FORMAT_VERSION { Ok(()) } else { Err(DecodeError::OtherVersion(version)) }
}

/// A range of a segment, in pages: a segment is far shorter than 2^32 pages.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Extent {
    /// The first page.
    pub(super) start: u32,
    pub(super) count: u32,
}

impl Extent {
    /// Converts byte positions, both at page boundaries.
    pub(super) fn between(start: u64, end: u64) -> Option<Self> {
        Some(Self {
            start: u32::try_from(start / PAGE).ok()?,
            count: u32::try_from(end.checked_sub(start)? / PAGE).ok()?,
        })
    }

    pub(super) const fn offset(self) -> u64 {
        self.start as u64 * PAGE
    }

    pub(super) const fn bytes(self) -> u64 {
        self.count as u64 * PAGE
    }

    pub(super) const fn range(self) -> Range<u64> {
        self.offset()..self.end()
    }

    pub(super) const fn end(self) -> u64 {
        self.offset() + self.bytes()
    }
}
