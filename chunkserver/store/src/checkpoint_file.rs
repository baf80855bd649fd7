//! The format of checkpoint files ([`super::checkpoint`]). They are written and read in pieces, because their size
//! grows with the number of records on the disk.
//!
//! A file consists of a one-page head and a body. The head holds the tag `DBFS.chk` (8), version (2), cluster (16) and
//! disk (16), followed by these fields of 8 bytes each:
//!
//! - the checkpoint number and the number of the first journal that is not included;
//! - the highest segment id and the highest epoch;
//! - the segment count, the record count and the tombstone count;
//! - the length and the `crc64` of the body.
//!
//! The positional checksum is stored at offset 504. It is computed with the checkpoint number as the seed and 0 as the
//! offset. The body consists of three lists, and is padded to a page:
//!
//! - Segments, 25 bytes each: id (8), seed (8), end (8), sealed (1).
//! - Records, 66 bytes each: replica id (24), upload number (8), version id (8), chunk index (4), segment (8), first
//!   page (4), pages (4), payload length (4), layout (1), state (1). The state is 1 for stored, 2 for suspect and 3 for
//!   dropped.
//! - Tombstones: replica id (24). Beyond 262,144 tombstones, the oldest are evicted, except those whose data may still
//!   be on a disk ([`super::tombstone`]).
//!
//! A list of holes may follow the body ([`super::checkpoint_holes`]).

use bytes::{Buf, BufMut};
use common::checksum::Crc64;
use common::disk::buffer::AlignedBuf;
use common::disk::{Disk, DiskFile, OpenMode, PAGE_BYTES};
use common::ids::{ClusterId, ClusterUploadSeq, DiskId, Epoch, ReplicaId, VersionId};

use super::checkpoint_holes;
use super::error::Error;
use super::index::{DiskContent, DiskNumber, Entry, HoleBytes, Segment, SegmentId, State};
use super::record::Layout;
use super::records::Records;
use super::schema::{
    CHECKPOINT_TAG, DecodeError, Extent, FORMAT_VERSION, PAGE, finish_head, parse_file_number, take, verify_head,
};
use super::segment::Owner;

const NAME_PREFIX: &str = "checkpoint-";
/// Files are read and written in pieces of this size.
const PIECE_BYTES: usize = 1 << 20;
const SEGMENT_BYTES: usize = 25;
const RECORD_BYTES: usize = 66;
const TOMBSTONE_BYTES: usize = 24;
/// A longer body is treated as damaged. The limit allows about 200 million records.
const BODY_BYTES_MAX: u64 = 12 << 30;

pub(super) fn file_name(number: u64) -> String {
    format!("{NAME_PREFIX}{number:016x}")
}

pub(super) fn parse_name(name: &str) -> Option<u64> {
    name.strip_prefix(NAME_PREFIX).and_then(parse_file_number)
}

/// The decoded content of a checkpoint.
#[derive(Default, Debug)]
#[cfg_attr(test, derive(PartialEq))]
pub(super) struct Snapshot {
    pub(super) highest_segment: u32,
    pub(super) epoch: Epoch,
    pub(super) segments: Vec<(SegmentId, Segment)>,
    pub(super) records: Records<Entry>,
    pub(super) tombstones: Vec<ReplicaId>,
    pub(super) hole_bytes: HoleBytes,
}

/// An open checkpoint with a valid head.
pub(super) struct CheckpointFile {
    file: DiskFile,
    head: Head,
    length: u64,
}

impl CheckpointFile {
    /// Opens the checkpoint `number`. Returns `Ok(Err(_))` if the checkpoint is damaged or has an unsupported version.
    pub(super) async fn open(disk: &Disk, owner: Owner, number: u64) -> Result<Result<Self, DecodeError>, Error> {
        let file = disk.open(&file_name(number), OpenMode::ReadDirect).await?;
        let head = file.read(0, PAGE_BYTES, AlignedBuf::unpooled(PAGE_BYTES)).await?;
        let length = file.length().await?;
        Ok(Head::decode(head.as_slice(), owner, number).map(|head| Self { file, head, length }))
    }

    /// The first journal that the checkpoint does not contain.
    pub(super) const fn journal(&self) -> u64 {
        self.head.journal
    }

    /// Length of the file.
    pub(super) const fn bytes(&self) -> u64 {
        self.length
    }

    /// Reads the body. Returns `None` if it is damaged.
    pub(super) async fn read(&self, disk: DiskNumber) -> Result<Option<Snapshot>, Error> {
        if self.head.body_bytes > BODY_BYTES_MAX || self.length < PAGE + self.head.body_bytes {
            return Ok(None);
        }
        let mut decoder = Decoder::new(self.head, disk);
        let (mut offset, end) = (PAGE, PAGE + self.head.body_bytes);
        let mut piece = AlignedBuf::unpooled(PIECE_BYTES);
        while offset < end {
            piece.truncate(0);
            piece = self.file.read(offset, PIECE_BYTES, piece).await?;
            piece.truncate(usize::try_from(end - offset).unwrap_or(usize::MAX));
            offset += piece.len() as u64;
            if piece.is_empty() || decoder.add(piece.as_slice()).is_none() {
                return Ok(None);
            }
        }
        let Some(snapshot) = decoder.finish(self.head.body_checksum) else { return Ok(None) };
        Ok(self.read_holes(end.next_multiple_of(PAGE)).await?.map(|hole_bytes| Snapshot { hole_bytes, ..snapshot }))
    }

    /// Reads the list of holes at `offset`. Returns `None` if it is damaged.
    async fn read_holes(&self, offset: u64) -> Result<Option<HoleBytes>, Error> {
        if self.length <= offset {
            return Ok(Some(HoleBytes::new()));
        }
        let length = (self.length - offset).min(checkpoint_holes::length(self.head.records));
        let length = length.next_multiple_of(PAGE) as usize;
        let list = self.file.read(offset, length, AlignedBuf::unpooled(length)).await?;
        Ok(checkpoint_holes::decode(list.as_slice(), self.head.body_checksum))
    }
}

#[derive(Clone, Copy, Default)]
struct Head {
    journal: u64,
    highest_segment: u32,
    epoch: Epoch,
    segments: u64,
    records: u64,
    tombstones: u64,
    body_bytes: u64,
    body_checksum: u64,
}

impl Head {
    fn decode(bytes: &[u8], owner: Owner, number: u64) -> Result<Self, DecodeError> {
        let mut body = verify_head(bytes, CHECKPOINT_TAG, number, 0)?;
        let stated = (ClusterId::new(take(&mut body)), DiskId::new(take(&mut body)), body.get_u64());
        if stated != (owner.cluster, owner.disk, number) {
            return Err(DecodeError::Damaged);
        }
        Ok(Self {
            journal: body.get_u64(),
            highest_segment: u32::try_from(body.get_u64()).map_err(|_| DecodeError::Damaged)?,
            epoch: Epoch::new(body.get_u64()),
            segments: body.get_u64(),
            records: body.get_u64(),
            tombstones: body.get_u64(),
            body_bytes: body.get_u64(),
            body_checksum: body.get_u64(),
        })
    }

    fn encode(&self, owner: Owner, number: u64) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_slice(&CHECKPOINT_TAG);
        out.put_u16(FORMAT_VERSION);
        out.put_slice(owner.cluster.bytes());
        out.put_slice(owner.disk.bytes());
        out.put_u64(number);
        out.put_u64(self.journal);
        out.put_u64(self.highest_segment.into());
        out.put_u64(self.epoch.get());
        out.put_u64(self.segments);
        out.put_u64(self.records);
        out.put_u64(self.tombstones);
        out.put_u64(self.body_bytes);
        out.put_u64(self.body_checksum);
        finish_head(out, number, 0)
    }
}

/// Encodes a checkpoint: first its segments, then its records, then its tombstones.
pub(super) struct Encoder {
    head: Head,
    pieces: Vec<AlignedBuf>,
    checksum: Crc64,
    hole_bytes: HoleBytes,
}

impl Encoder {
    /// `journal` is the first journal that the checkpoint does not contain.
    pub(super) fn new(journal: u64, disk: &DiskContent) -> Self {
        let head = Head { journal, highest_segment: disk.highest_segment, epoch: disk.epoch, ..Head::default() };
        Self { head, pieces: Vec::new(), checksum: Crc64::default(), hole_bytes: HoleBytes::new() }
    }

    pub(super) fn add_segment(&mut self, id: SegmentId, segment: &Segment) {
        self.head.segments += 1;
        self.put(&encode_segment(id, segment));
    }

    pub(super) fn add_record(&mut self, replica: ReplicaId, entry: &Entry, hole_bytes: Option<u64>) {
        self.hole_bytes.extend(hole_bytes.map(|bytes| (replica, bytes)));
        self.head.records += 1;
        self.put(&encode_record(replica, entry));
    }

    pub(super) fn add_tombstone(&mut self, replica: ReplicaId) {
        self.head.tombstones += 1;
        self.put(&replica.to_bytes());
    }

    fn put(&mut self, mut bytes: &[u8]) {
        self.checksum.update(bytes);
        self.head.body_bytes += bytes.len() as u64;
        while !bytes.is_empty() {
            let room = self.pieces.last().map_or(0, |piece| PIECE_BYTES - piece.len());
            let (now, rest) = bytes.split_at(room.min(bytes.len()));
            if let Some(piece) = self.pieces.last_mut() {
                // This cannot fail, because `now` was cut to fit the piece.
                let _ = piece.extend(now);
            }
            if !rest.is_empty() {
                self.pieces.push(AlignedBuf::unpooled(PIECE_BYTES));
            }
            bytes = rest;
        }
    }

    /// Takes the complete pieces of the body. In the file, the body's first piece follows the head.
    pub(super) fn take_pieces(&mut self) -> Vec<AlignedBuf> {
        let last = self.pieces.pop();
        std::mem::replace(&mut self.pieces, last.into_iter().collect())
    }

    /// Returns the head, and the pieces that were not taken.
    pub(super) fn finish(mut self, owner: Owner, number: u64) -> (AlignedBuf, Vec<AlignedBuf>) {
        self.head.body_checksum = self.checksum.finish();
        let mut head = AlignedBuf::copied_from(&self.head.encode(owner, number));
        head.pad(PAGE_BYTES);
        if !self.hole_bytes.is_empty() {
            let list = checkpoint_holes::encode(&self.hole_bytes, self.head.body_checksum);
            self.pieces.extend(list.chunks(PIECE_BYTES).map(AlignedBuf::copied_from));
        }
        self.pieces.iter_mut().for_each(|piece| piece.pad(PAGE_BYTES));
        (head, self.pieces)
    }
}

/// Decodes the body of a checkpoint.
struct Decoder {
    disk: DiskNumber,
    /// The number of remaining entries of each kind.
    segments: u64,
    records: u64,
    tombstones: u64,
    checksum: Crc64,
    /// The first part of an entry that continues in the next piece.
    begun: Vec<u8>,
    snapshot: Snapshot,
}

impl Decoder {
    fn new(head: Head, disk: DiskNumber) -> Self {
        let Head { highest_segment, epoch, segments, records, tombstones, .. } = head;
        let snapshot = Snapshot { highest_segment, epoch, ..Snapshot::default() };
        Self { disk, segments, records, tombstones, checksum: Crc64::default(), begun: Vec::new(), snapshot }
    }

    /// Decodes the next piece. Returns `None` if it is damaged.
    fn add(&mut self, piece: &[u8]) -> Option<()> {
        self.checksum.update(piece);
        let mut entries = std::mem::take(&mut self.begun);
        entries.extend_from_slice(piece);
        let mut rest = entries.as_slice();
        while !rest.is_empty() {
            let Some((entry, behind)) = rest.split_at_checked(self.entry_bytes()?) else { break };
            self.add_entry(entry)?;
            rest = behind;
        }
        self.begun = rest.to_vec();
        Some(())
    }

    /// Length of the next entry.
    const fn entry_bytes(&self) -> Option<usize> {
        match (self.segments, self.records, self.tombstones) {
            (1.., ..) => Some(SEGMENT_BYTES),
            (_, 1.., _) => Some(RECORD_BYTES),
            (.., 1..) => Some(TOMBSTONE_BYTES),
            _ => None,
        }
    }

    fn add_entry(&mut self, entry: &[u8]) -> Option<()> {
        if self.segments > 0 {
            self.segments -= 1;
            self.snapshot.segments.push(decode_segment(entry)?);
        } else if self.records > 0 {
            self.records -= 1;
            let (replica, entry) = decode_record(entry, self.disk)?;
            self.snapshot.records.insert(replica, entry);
        } else {
            self.tombstones -= 1;
            self.snapshot.tombstones.push(ReplicaId::try_from(entry).ok()?);
        }
        Some(())
    }

    /// Returns the snapshot if it is complete and its checksum matches.
    fn finish(self, checksum: u64) -> Option<Snapshot> {
        let is_whole = self.entry_bytes().is_none() && self.checksum.finish() == checksum;
        is_whole.then_some(self.snapshot)
    }
}

fn encode_segment(id: SegmentId, segment: &Segment) -> [u8; SEGMENT_BYTES] {
    let mut bytes = [0; SEGMENT_BYTES];
    let mut out = bytes.as_mut_slice();
    out.put_u64(id.0.into());
    out.put_u64(segment.seed);
    out.put_u64(segment.end);
    out.put_u8(u8::from(segment.sealed));
    bytes
}

/// Leaves the segment's `records` and `bytes` at 0. They are computed later from the records.
fn decode_segment(mut bytes: &[u8]) -> Option<(SegmentId, Segment)> {
    let id = SegmentId(u32::try_from(bytes.get_u64()).ok()?);
    let segment =
        Segment { seed: bytes.get_u64(), end: bytes.get_u64(), sealed: bytes.get_u8() != 0, records: 0, bytes: 0 };
    Some((id, segment))
}

fn encode_record(replica: ReplicaId, entry: &Entry) -> [u8; RECORD_BYTES] {
    let mut bytes = [0; RECORD_BYTES];
    let mut out = bytes.as_mut_slice();
    out.put_slice(&replica.to_bytes());
    out.put_u64(entry.upload.get());
    out.put_u64(entry.version.get());
    out.put_u32(entry.index);
    out.put_u64(entry.segment.0.into());
    out.put_u32(entry.extent.start);
    out.put_u32(entry.extent.count);
    out.put_u32(entry.length);
    out.put_u8(entry.layout.code());
    out.put_u8(match entry.state {
        State::Stored => 1,
        State::Suspect => 2,
        State::Dropped => 3,
    });
    bytes
}

fn decode_record(bytes: &[u8], disk: DiskNumber) -> Option<(ReplicaId, Entry)> {
    let (replica, mut bytes) = bytes.split_at_checked(TOMBSTONE_BYTES)?;
    let entry = Entry {
        disk,
        upload: ClusterUploadSeq::new(bytes.get_u64()),
        version: VersionId::new(bytes.get_u64()),
        index: bytes.get_u32(),
        segment: SegmentId(u32::try_from(bytes.get_u64()).ok()?),
        extent: Extent { start: bytes.get_u32(), count: bytes.get_u32() },
        length: bytes.get_u32(),
        layout: Layout::from_code(bytes.get_u8())?,
        state: match bytes.get_u8() {
            1 => State::Stored,
            2 => State::Suspect,
            3 => State::Dropped,
            _ => return None,
        },
    };
    Some((ReplicaId::try_from(replica).ok()?, entry))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use common::checksum::crc64;
    use common::ids::{AttemptId, Generation, NodeId};

    const NUMBER: u64 = 16;
    const DISK: DiskNumber = DiskNumber(7);

    fn owner() -> Owner {
        Owner { cluster: ClusterId::new([1; 16]), node: NodeId::new(2), disk: DiskId::new([3; 16]) }
    }

    /// A snapshot with a record in each state.
    pub(crate) fn snapshot() -> Snapshot {
        let segment = Segment { seed: 4, end: 8192, sealed: true, records: 0, bytes: 0 };
        let replica = |number| ReplicaId::new(AttemptId::new(Epoch::new(6), 1), Generation::new(number));
        let entry = |state| Entry {
            disk: DISK,
            segment: SegmentId(8),
            extent: Extent { start: 1, count: 3 },
            length: 9,
            layout: Layout::Bulk,
            state,
            upload: ClusterUploadSeq::new(10),
            version: VersionId::new(11),
            index: 12,
        };
        Snapshot {
            highest_segment: 14,
            epoch: Epoch::new(15),
            segments: vec![(SegmentId(8), segment)],
            records: [State::Stored, State::Suspect, State::Dropped]
                .into_iter()
                .zip(1..)
                .map(|(state, number)| (replica(number), entry(state)))
                .collect(),
            tombstones: vec![replica(3)],
            hole_bytes: HoleBytes::new(),
        }
    }

    /// The content of the file.
    pub(crate) fn encode(snapshot: &Snapshot) -> Vec<u8> {
        let disk =
            DiskContent { highest_segment: snapshot.highest_segment, epoch: snapshot.epoch, ..DiskContent::default() };
        let mut encoder = Encoder::new(13, &disk);
        snapshot.segments.iter().for_each(|(id, segment)| encoder.add_segment(*id, segment));
        snapshot.records.iter().for_each(|(replica, entry)| encoder.add_record(*replica, entry, None));
        snapshot.tombstones.iter().for_each(|replica| encoder.add_tombstone(*replica));
        content(encoder.finish(owner(), NUMBER))
    }

    fn content((head, pieces): (AlignedBuf, Vec<AlignedBuf>)) -> Vec<u8> {
        std::iter::once(head).chain(pieces).flat_map(|piece| piece.as_slice().to_vec()).collect()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Snapshot> {
        let head = Head::decode(bytes, owner(), NUMBER).ok()?;
        let body = bytes.get(PAGE_BYTES..)?.get(..usize::try_from(head.body_bytes).ok()?)?;
        let mut decoder = Decoder::new(head, DISK);
        // Small pieces split the entries at every possible offset.
        body.chunks(7).try_for_each(|piece| decoder.add(piece))?;
        decoder.finish(head.body_checksum)
    }

    /// Recomputes the file's length and checksums from its current content.
    pub(crate) fn reseal(bytes: &[u8]) -> Vec<u8> {
        let mut file = bytes.to_vec();
        file.resize(bytes.len().max(PAGE_BYTES), 0);
        let body = file.split_off(PAGE_BYTES);
        let mut last_fields = &mut file[98..114];
        last_fields.put_u64(body.len() as u64);
        last_fields.put_u64(crc64(&body));
        file = finish_head(file, NUMBER, 0);
        file.resize(PAGE_BYTES, 0);
        [file, body].concat()
    }

    #[test]
    fn a_long_body_is_cut_into_whole_pieces() {
        let mut encoder = Encoder::new(13, &DiskContent::default());
        let (mut taken, mut all) = (Vec::new(), Vec::new());
        for number in 0..(3 * PIECE_BYTES / TOMBSTONE_BYTES) as u64 {
            let replica = ReplicaId::first(AttemptId::new(Epoch::new(1), number));
            encoder.add_tombstone(replica);
            all.extend_from_slice(&replica.to_bytes());
            taken.extend(encoder.take_pieces());
            assert!(encoder.pieces.len() <= 1);
        }
        assert!(taken.iter().all(|piece| piece.len() == PIECE_BYTES));
        let (head, rest) = encoder.finish(owner(), NUMBER);
        let written = content((head, taken.into_iter().chain(rest).collect()));
        assert!(written.len().is_multiple_of(PAGE_BYTES) && written[PAGE_BYTES..][..all.len()] == all);
        let head = Head::decode(&written, owner(), NUMBER).unwrap();
        assert_eq!((head.body_bytes, head.body_checksum), (all.len() as u64, crc64(&all)));
    }
}
