//! The in-memory index: replicas, tombstones, and the segments of every disk.
//!
//! Invariants:
//! - A record is added only after the fsync that covers it, and its segment's `end` moves under the same lock. A
//!   copy of the index (a checkpoint) therefore contains every record before each `end`.
//! - A tombstone is added only after the fsync that covers it. A lookup never finds a replica with a tombstone; its
//!   record, if it has one, stays as [`State::Dropped`] until its bytes are reclaimed.
//! - Generations of one attempt are independent: if one has a tombstone or is damaged, the others are unaffected.
//!
//! One lock guards the whole index. It is held only for map operations and never across an await.

use std::collections::{BTreeMap, BTreeSet};

use common::ids::{AttemptId, ClusterUploadSeq, Epoch, ReplicaId, VersionId};
use parking_lot::RwLock;

use super::error::Error;
use super::record::{Layout, RecordMeta};
use super::records::Records;
use super::schema::{Extent, PAGE};
use super::tombstone::Tombstones;

/// The position of a disk in the store's list. Not persisted, and meaningless outside the store.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct DiskNumber(pub(super) u16);

/// The id of a segment, unique per disk: ids increase and are never reused. The file format allows 64 bits, but 32 bits
/// keep the index small.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct SegmentId(pub(super) u32);

/// The index entry of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Entry {
    pub(super) disk: DiskNumber,
    pub(super) segment: SegmentId,
    pub(super) extent: Extent,
    pub(super) length: u32,
    pub(super) layout: Layout,
    pub(super) state: State,
    pub(super) upload: ClusterUploadSeq,
    pub(super) version: VersionId,
    pub(super) index: u32,
}

/// The memory cost per record. It matters because a node holds millions of small records.
const _: () = assert!(size_of::<(ReplicaId, Entry)>() == 64);

impl Entry {
    /// The entry of a record that has just become durable.
    pub(super) fn stored(
        meta: &RecordMeta,
        (layout, length): (Layout, u64),
        (disk, segment, extent): (DiskNumber, SegmentId, Extent),
    ) -> Self {
        let RecordMeta { upload, version, index, .. } = *meta;
        let length = u32::try_from(length).unwrap_or(u32::MAX);
        Self { disk, segment, extent, length, layout, state: State::Stored, upload, version, index }
    }
}

/// Which operations a record permits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum State {
    Stored,
    /// Found damaged by a read, the scrubber or recovery. Its intact blocks stay readable until the leader orders its
    /// drop.
    Suspect,
    /// The record has a durable tombstone. It cannot be read or listed, and its bytes are waiting to be reclaimed.
    Dropped,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Segment {
    pub(super) seed: u64,
    /// End offset of the last record that was added to the index, even if that record was later removed. Recovery scans
    /// the segment from here.
    pub(super) end: u64,
    /// The segment takes no further record.
    pub(super) sealed: bool,
    /// Number of indexed records in the segment.
    pub(super) records: u32,
    /// Bytes of these records, without their holes.
    pub(super) bytes: u64,
}

/// A change that a disk persists in its journal. It is applied to the index after the sync.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum JournalEntry {
    /// The replica was dropped and never reappears.
    Tombstone(ReplicaId),
    /// The replica's record is damaged.
    Suspect(ReplicaId),
    /// The highest epoch seen.
    Epoch(Epoch),
}

/// The bytes of [holes](super::holes) in each record that has any. A field of [`Entry`] would cost every record memory.
pub(super) type HoleBytes = BTreeMap<ReplicaId, u64>;

#[derive(Default)]
pub(super) struct Index {
    content: RwLock<Content>,
}

#[derive(Default)]
pub(super) struct Content {
    pub(super) records: Records<Entry>,
    /// Records in state [`State::Suspect`].
    pub(super) suspects: BTreeSet<ReplicaId>,
    /// Replicas that are being written, and the disk of each.
    pub(super) writing: BTreeMap<ReplicaId, DiskNumber>,
    pub(super) disks: BTreeMap<DiskNumber, DiskContent>,
}

#[derive(Default)]
pub(super) struct DiskContent {
    pub(super) segments: BTreeMap<SegmentId, Segment>,
    pub(super) hole_bytes: HoleBytes,
    pub(super) tombstones: Tombstones,
    /// Records in state [`State::Dropped`] whose bytes are not reclaimed yet.
    pub(super) unpunched: BTreeSet<ReplicaId>,
    /// The space of those records, in each segment that has any.
    pub(super) dropped_bytes: BTreeMap<SegmentId, u64>,
    /// Segments that have not been synced since a hole was punched in them.
    pub(super) unsynced_holes: BTreeSet<SegmentId>,
    /// The highest segment id assigned so far.
    pub(super) highest_segment: u32,
    /// The highest epoch made durable on this disk.
    pub(super) epoch: Epoch,
    /// Bytes of records added to the index since the process started.
    pub(super) entered_bytes: u64,
    /// Incremented by every change that the next checkpoint has to persist.
    pub(super) changes: u64,
    /// Why the disk's recovery is incomplete, if it is. Such a disk is *held*: nothing on it changes until recovery
    /// completes.
    pub(super) held: Option<String>,
}

impl Index {
    /// Runs `look` on a consistent state of the index.
    pub(super) fn read<T>(&self, look: impl FnOnce(&Content) -> T) -> T {
        look(&self.content.read())
    }

    pub(super) fn write<T>(&self, change: impl FnOnce(&mut Content) -> T) -> T {
        change(&mut self.content.write())
    }

    /// Returns the record of a replica if it is not known to be damaged.
    pub(super) fn find_stored(&self, replica: ReplicaId) -> Result<Entry, Error> {
        let entry = self.find_stored_or_suspect(replica)?;
        if entry.state == State::Suspect { Err(known_damage_error(replica.attempt())) } else { Ok(entry) }
    }

    /// Returns the record of a replica, even if it is suspect.
    pub(super) fn find_stored_or_suspect(&self, replica: ReplicaId) -> Result<Entry, Error> {
        let content = self.content.read();
        let attempt = replica.attempt();
        match content.records.get(replica) {
            Some(entry) => match entry.state {
                State::Stored | State::Suspect => Ok(*entry),
                State::Dropped => Err(Error::Dropped { attempt }),
            },
            None if content.has_tombstone(replica) => Err(Error::Dropped { attempt }),
            None => Err(content.unknown_attempt_error(attempt)),
        }
    }

    /// Returns the replicas of an attempt that are not dropped, and fails if there are none. Intact replicas come
    /// before suspect replicas. Within each group, the newest comes first.
    pub(super) fn find_readable(&self, attempt: AttemptId) -> Result<Vec<ReplicaId>, Error> {
        let content = self.content.read();
        let all = || content.records.for_attempt(attempt);
        let in_state = |state: State| all().filter(move |(_, entry)| entry.state == state);
        let readable = in_state(State::Suspect).chain(in_state(State::Stored));
        let mut readable: Vec<_> = readable.map(|(replica, _)| *replica).collect();
        if !readable.is_empty() {
            readable.reverse();
            return Ok(readable);
        }
        // A newer replica may be on a disk that is not recovered.
        let has_tombstone = || content.disks.values().any(|disk| disk.tombstones.contains_any_of(attempt));
        let is_certain = content.held_reason().is_none() && (all().next().is_some() || has_tombstone());
        Err(if is_certain { Error::Dropped { attempt } } else { content.unknown_attempt_error(attempt) })
    }
}

const fn known_damage_error(attempt: AttemptId) -> Error {
    Error::Damaged { attempt, part: "the damage was detected earlier" }
}

impl Content {
    pub(super) fn has_tombstone(&self, replica: ReplicaId) -> bool {
        self.disks.values().any(|disk| disk.tombstones.contains(replica))
    }

    /// The error for an attempt without any known replica.
    fn unknown_attempt_error(&self, attempt: AttemptId) -> Error {
        match self.held_reason() {
            Some(reason) => Error::Unrecovered { reason: reason.to_owned() },
            None => Error::NotFound { attempt },
        }
    }

    /// If a disk is not recovered, returns the reason. That disk may hold replicas that the index does not list.
    pub(super) fn held_reason(&self) -> Option<&str> {
        self.disks.values().find_map(|disk| disk.held.as_deref())
    }

    /// Whether a record of `replica` is in the index or being written, on any disk.
    pub(super) fn has_record_or_writer(&self, replica: ReplicaId) -> bool {
        self.records.contains(replica) || self.writing.contains_key(&replica)
    }

    pub(super) fn disk(&mut self, disk: DiskNumber) -> &mut DiskContent {
        self.disks.entry(disk).or_default()
    }

    /// Removes the records of a disk, damaged ones included.
    pub(super) fn remove_records_of(&mut self, disk: DiskNumber) {
        let Self { records, suspects, .. } = self;
        records.retain(|replica, entry| {
            let stays = entry.disk != disk;
            if !stays {
                suspects.remove(&replica);
            }
            stays
        });
    }

    /// Adds a durable record and moves the end of its segment past it. If the replica already has a tombstone, the
    /// record is added as dropped, so that its bytes are reclaimed. The call then fails with [`Error::Dropped`].
    pub(super) fn insert_record(&mut self, replica: ReplicaId, mut entry: Entry, hole_bytes: u64) -> Result<(), Error> {
        self.writing.remove(&replica);
        let dropped = self.has_tombstone(replica);
        if dropped {
            entry.state = State::Dropped;
        }
        let disk = self.disk(entry.disk);
        disk.changes += 1;
        disk.entered_bytes += entry.extent.bytes();
        disk.set_hole_bytes(replica, hole_bytes);
        if dropped {
            disk.add_dropped(replica, &entry);
        }
        let bytes = disk.allocated_bytes(replica, entry.extent);
        if let Some(segment) = disk.segments.get_mut(&entry.segment) {
            segment.end = segment.end.max(entry.extent.end());
            segment.records += 1;
            segment.bytes += bytes;
        }
        self.records.insert(replica, entry);
        if dropped { Err(Error::Dropped { attempt: replica.attempt() }) } else { Ok(()) }
    }

    pub(super) fn apply(&mut self, disk: DiskNumber, note: JournalEntry) {
        match note {
            JournalEntry::Tombstone(replica) => {
                let is_awaited = self.held_reason().is_some() && !self.records.contains(replica);
                let home = self.disk(disk);
                home.changes += 1;
                home.tombstones.insert(replica, is_awaited);
                self.suspects.remove(&replica);
                if let Some(entry) = self.records.get_mut(replica) {
                    entry.state = State::Dropped;
                    let entry = *entry;
                    self.disk(entry.disk).add_dropped(replica, &entry);
                }
            }
            JournalEntry::Suspect(replica) => {
                self.disk(disk).changes += 1;
                self.mark_suspect(replica);
            }
            JournalEntry::Epoch(epoch) => {
                let disk = self.disk(disk);
                disk.changes += 1;
                disk.epoch = disk.epoch.max(epoch);
            }
        }
    }

    /// Marks a record as damaged. Returns whether it counted as intact before.
    pub(super) fn mark_suspect(&mut self, replica: ReplicaId) -> bool {
        match self.records.get_mut(replica) {
            Some(entry) if entry.state == State::Stored => {
                entry.state = State::Suspect;
                self.suspects.insert(replica);
                true
            }
            _ => false,
        }
    }

    /// Removes a dropped record whose bytes are reclaimed, and returns its size on disk. The tombstone stays.
    pub(super) fn remove_reclaimed(&mut self, replica: ReplicaId) -> u64 {
        let Some(entry) = self.records.get(replica).copied() else {
            return 0;
        };
        if entry.state != State::Dropped {
            return 0;
        }
        self.records.remove(replica);
        let disk = self.disk(entry.disk);
        disk.changes += 1;
        disk.unpunched.remove(&replica);
        disk.unsynced_holes.insert(entry.segment);
        let bytes = disk.allocated_bytes(replica, entry.extent);
        disk.hole_bytes.remove(&replica);
        match disk.dropped_bytes.get(&entry.segment).map_or(0, |dropped| dropped.saturating_sub(bytes)) {
            0 => disk.dropped_bytes.remove(&entry.segment),
            left => disk.dropped_bytes.insert(entry.segment, left),
        };
        if let Some(segment) = disk.segments.get_mut(&entry.segment) {
            segment.records = segment.records.saturating_sub(1);
            segment.bytes = segment.bytes.saturating_sub(bytes);
        }
        bytes
    }
}

impl DiskContent {
    /// Queues a dropped record for reclamation, unless it is queued already.
    pub(super) fn add_dropped(&mut self, replica: ReplicaId, entry: &Entry) {
        if self.unpunched.insert(replica) {
            let bytes = self.allocated_bytes(replica, entry.extent);
            *self.dropped_bytes.entry(entry.segment).or_default() += bytes;
        }
    }

    pub(super) fn set_hole_bytes(&mut self, replica: ReplicaId, bytes: u64) {
        match bytes {
            0 => self.hole_bytes.remove(&replica),
            _ => self.hole_bytes.insert(replica, bytes),
        };
    }

    /// The space that a record takes. It is never 0, because compaction deletes a segment without live bytes.
    pub(super) fn allocated_bytes(&self, replica: ReplicaId, extent: Extent) -> u64 {
        let holes = self.hole_bytes.get(&replica).copied().unwrap_or(0);
        extent.bytes().saturating_sub(holes).max(PAGE)
    }

    /// Assigns the id of the next segment; `None` if all are used up.
    pub(super) fn allocate_segment_id(&mut self) -> Option<SegmentId> {
        self.highest_segment = self.highest_segment.checked_add(1)?;
        Some(SegmentId(self.highest_segment))
    }

    /// Sealed segments without records, whose files can be deleted. Returns none for a held disk, because its records
    /// are not all known.
    pub(super) fn empty_segments(&self) -> Vec<SegmentId> {
        if self.held.is_some() {
            return Vec::new();
        }
        let empty = |segment: &Segment| segment.sealed && segment.records == 0;
        let found = self.segments.iter().filter(|(_, segment)| empty(segment));
        found.map(|(id, _)| *id).collect()
    }

    /// Number of records in the disk's segments.
    pub(super) fn records(&self) -> u64 {
        self.segments.values().map(|segment| u64::from(segment.records)).sum()
    }

    /// Bytes that the disk's segments occupy.
    pub(super) fn bytes(&self) -> u64 {
        self.segments.values().map(|segment| segment.bytes + PAGE).sum()
    }
}
