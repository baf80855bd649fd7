//! Segments: append-only files of records. This file describes the disk format.
//!
//! A data directory contains:
//!
//! - `identity`: which disk of which node of which cluster this is ([`super::disk_identity`]);
//! - `segment-<id>-<seed>`: records, which make up almost all bytes;
//! - `journal-<number>`: small entries that must be durable immediately: tombstones, epochs, suspects
//!   ([`super::journal`]);
//! - `checkpoint-<number>`: the index at the time a journal file was started, so that startup does not read every
//!   segment ([`super::checkpoint`]).
//!
//! **A segment file**, in order:
//!
//! 1. A one-page head: tag, version, cluster, node, disk, id, seed. It is meant for operators and tools. The store
//!    does not depend on it, because the file name also contains id and seed; one damaged page therefore does not lose
//!    a segment.
//! 2. Records, contiguous, each a whole number of pages ([`super::record`]): header, payload, trailer. Records fill
//!    whole pages because bulk data is written with direct I/O. They are contiguous because disks are fastest at
//!    sequential I/O.
//! 3. Unused bytes: preallocated space, or remains of a record that a crash interrupted.
//!
//! **The seed** is a random number per file. It is part of the checksum of every header and trailer, together with the
//! offset. This keeps the store from accepting false records: misplaced bytes, remains of an earlier file in reused
//! disk blocks, or payload that looks like a record (such as a backup of a data directory).
//!
//! **One writer at a time.** A writer takes one of the disk's idle segments, or a new one, and returns it only after
//! its record is synced or abandoned. An abandoned record is truncated. At any moment, everything in a
//! segment is therefore durable, except possibly the last write. Each header states the offset up to which the segment
//! was durable (`settled`). Recovery uses it to distinguish a record that a crash cut short (after that offset) from
//! bit rot (before it).
//!
//! **Growth.** Space is allocated record by record, before the writes, so that a full disk is detected before the
//! first byte and records are not fragmented. A writer frees the space that its record has not used, so an idle segment
//! ends with its last record (P8). A segment that reaches `segment_bytes` takes no further record and is sealed.
//! Recovery seals every segment it finds, so that no two processes ever write to the same file.
//!
//! **Holes.** Blocks of zeros are not written ([`super::holes`]). A file system that cannot punch holes could not free
//! their space again, so nothing is preallocated there.
//!
//! **Shrinking.** Once a dropped record's tombstone is durable, a hole is punched in place of the record. A sealed
//! segment without records is deleted. Without hole punching, segments are rewritten instead ([`super::compaction`]).
//! Segment ids are never reused.
//!
//! **File names.** Ids, seeds and numbers in file names are 16 hex digits. Ids and numbers increase and are never
//! reused. Files named `*.new` are incomplete, and are removed at startup.
//!
//! **The head** has these fields, with sizes in bytes. [`super::schema`] defines the positional checksum.
//!
//! | Size | Field |
//! |---|---|
//! | 8, 2 | tag `DBFS.seg`, version |
//! | 16, 8, 16 | cluster, node, disk |
//! | 8, 8 | segment id, seed |
//! | | zeros up to offset 504 |
//! | 8 | positional checksum with offset 0, then zeros to the end of the page |

use bytes::{Buf, BufMut};
use common::disk::buffer::AlignedBuf;
use common::disk::{Disk, DiskFile, OpenMode};
use common::ids::{ClusterId, DiskId, NodeId};

use super::error::Error;
use super::index::SegmentId;
use super::record::RecordPlace;
use super::schema::{
    DecodeError, FORMAT_VERSION, PAGE, SEGMENT_TAG, finish_head, parse_file_number, take, verify_head,
};

const NAME_PREFIX: &str = "segment-";

/// A segment file's name. It contains everything that the checksums of the segment's records need.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct SegmentName {
    pub(super) id: SegmentId,
    pub(super) seed: u64,
}

impl SegmentName {
    pub(super) fn file_name(self) -> String {
        format!("{NAME_PREFIX}{:016x}-{:016x}", self.id.0, self.seed)
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
        let (id, seed) = name.strip_prefix(NAME_PREFIX)?.split_once('-')?;
        Some(Self { id: SegmentId(u32::try_from(parse_file_number(id)?).ok()?), seed: parse_file_number(seed)? })
    }

    /// The position to which the checksums of a record at `offset` are bound.
    pub(super) const fn place(self, offset: u64) -> RecordPlace {
        RecordPlace { seed: self.seed, segment: self.id.0 as u64, offset }
    }
}

/// The disk that a segment belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Owner {
    pub(super) cluster: ClusterId,
    pub(super) node: NodeId,
    pub(super) disk: DiskId,
}

/// A segment that takes records: a writer holds it, or it is idle.
pub(super) struct OpenSegment {
    pub(super) name: SegmentName,
    pub(super) file: DiskFile,
    /// Offset of the next record. Everything before it is durable, and everything after it reads as zeros.
    pub(super) position: u64,
    /// End of the allocated space.
    pub(super) allocated: u64,
    /// Whether the file system can punch holes.
    pub(super) can_punch: bool,
}

impl OpenSegment {
    /// Creates the file and syncs its directory entry. The first record's sync also persists the head.
    pub(super) async fn create(disk: &Disk, name: SegmentName, owner: Owner) -> Result<Self, Error> {
        let file = disk.open(&name.file_name(), OpenMode::Create).await?;
        let mut head = AlignedBuf::copied_from(&encode_head(name, owner));
        head.pad(PAGE as usize);
        file.write(0, vec![head.freeze()]).await?;
        disk.sync_directory().await?;
        let can_punch = !file.punch(PAGE, PAGE).await.is_err_and(|error| error.is_unsupported());
        Ok(Self { name, file, position: PAGE, allocated: PAGE, can_punch })
    }

    /// Ensures that space for `bytes` more is allocated. Allocates at least `step` bytes at a time.
    pub(super) async fn allocate(&mut self, bytes: u64, step: u64) -> Result<(), Error> {
        let missing = (self.position + bytes).saturating_sub(self.allocated);
        if missing > 0 {
            let length = missing.max(step);
            if self.can_punch
                && let Err(error) = self.file.allocate(self.allocated, length).await
            {
                // A file system that runs out of space keeps the part that it could allocate.
                let _ = self.truncate().await;
                return Err(error.into());
            }
            self.allocated += length;
        }
        Ok(())
    }

    /// Frees everything after the last record: unused space, and the bytes of an abandoned record, which would
    /// otherwise show through the holes of the next one.
    pub(super) async fn trim(&mut self) -> Result<(), Error> {
        if self.allocated > self.position { self.truncate().await } else { Ok(()) }
    }

    async fn truncate(&mut self) -> Result<(), Error> {
        self.file.truncate(self.position).await?;
        self.allocated = self.position;
        Ok(())
    }
}

pub(super) fn encode_head(name: SegmentName, owner: Owner) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_slice(&SEGMENT_TAG);
    out.put_u16(FORMAT_VERSION);
    out.put_slice(owner.cluster.bytes());
    out.put_u64(owner.node.get());
    out.put_slice(owner.disk.bytes());
    out.put_u64(name.id.0.into());
    out.put_u64(name.seed);
    finish_head(out, name.seed, 0)
}

/// Verifies the head of a segment. Returns the owner that it states.
pub(super) fn decode_head(bytes: &[u8], name: SegmentName) -> Result<Owner, DecodeError> {
    let mut body = verify_head(bytes, SEGMENT_TAG, name.seed, 0)?;
    Ok(Owner {
        cluster: ClusterId::new(take(&mut body)),
        node: NodeId::new(body.get_u64()),
        disk: DiskId::new(take(&mut body)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_heads_round_trip() {
        let name = SegmentName { id: SegmentId(7), seed: 0xfeed };
        assert_eq!(name.file_name(), "segment-0000000000000007-000000000000feed");
        assert_eq!(SegmentName::parse(&name.file_name()), Some(name));
        for other in
            ["segment-7-feed", "segment-", "journal-0000000000000007", "segment-+00000000000007-000000000000feed"]
        {
            assert_eq!(SegmentName::parse(other), None, "{other}");
        }
        let owner = Owner { cluster: ClusterId::new([1; 16]), node: NodeId::new(2), disk: DiskId::new([3; 16]) };
        let head = encode_head(name, owner);
        assert_eq!(decode_head(&head, name), Ok(owner));
        assert!(decode_head(&head, SegmentName { seed: 1, ..name }).is_err());
    }
}
