//! Reclaims the bytes of dropped records on file systems that cannot punch holes, such as NFS before 4.2.
//!
//! A sealed segment is deleted if all its records are dropped. A segment with enough dropped bytes is replaced by a
//! sparse copy that omits them. The remaining records keep their offsets, so the index and the checksums stay valid,
//! and a reader may use either file. Moving records to another segment would leave two copies of a replica after a
//! crash.
//!
//! Invariant (P6): a dropped record stays in the index until the deletion or the replacement is durable. Only the
//! disk's maintenance loop compacts, and only compaction deletes a segment that has indexed records.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::time::Duration;

use common::disk::buffer::AlignedBuf;
use common::disk::{DiskFile, OpenMode, PAGE_BYTES};
use common::ids::ReplicaId;
use common::time::Instant;

use super::checkpoint::{SLICE_RECORDS, remove_if_exists};
use super::disk::StoreDisk;
use super::disk_handle::DiskHandle;
use super::disk_identity::{create_temporary, finish_replace};
use super::error::Error;
use super::holes::is_zero;
use super::index::{Segment, SegmentId};
use super::schema::{Extent, PAGE};

const COMPACT: &str = "compact a segment";

/// A segment is copied once 1/`DROPPED_SHARE` of its bytes are dropped. This bounds the bytes copied per byte freed.
const DROPPED_SHARE: u64 = 5;
/// Used instead of [`DROPPED_SHARE`] while less than 1/`TIGHT_SHARE` of the disk is free.
const DROPPED_SHARE_IF_TIGHT: u64 = 32;
const TIGHT_SHARE: u64 = 5;
/// An open segment with live records is sealed only if at least this many of its bytes are dropped. A lower limit would
/// create many small files.
const SEAL_FOR_BYTES_MIN: u64 = 1 << 20;
/// Bytes per read when copying a segment.
const WINDOW_BYTES: u64 = 1 << 20;
/// How long a segment is skipped after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// Each dropped record lengthens the pause between compaction steps by this much, because every step lists all dropped
/// records.
const PAUSE_PER_RECORD: Duration = Duration::from_micros(20);

/// The dropped records of one segment.
type DroppedRecords = Vec<(Extent, ReplicaId)>;

/// The schedule of one disk's compaction.
#[derive(Default)]
pub(super) struct Compactor {
    next: Instant,
    /// When the compaction of each segment last failed.
    failed: BTreeMap<SegmentId, Instant>,
}

impl Compactor {
    /// Seals open segments that are worth compacting, deletes segments without live records, and copies at most one
    /// segment.
    pub(super) async fn step(&mut self, handle: &DiskHandle) {
        let disk: &StoreDisk = &handle.disk;
        let now = disk.space.clock.now();
        if !disk.cannot_punch_holes() || now < self.next || disk.refusal_reason().is_some() {
            return;
        }
        self.failed.retain(|_, at| now.since(*at) < RETRY_AFTER);
        let room = disk.space.usage();
        let share = if room.free < room.capacity / TIGHT_SHARE { DROPPED_SHARE_IF_TIGHT } else { DROPPED_SHARE };
        let dropped = dropped_records(disk);
        let count: usize = dropped.values().map(Vec::len).sum();
        self.next = now + PAUSE_PER_RECORD * u32::try_from(count).unwrap_or(u32::MAX);
        let mut due = Vec::new();
        for (id, records) in dropped {
            if let Some(live_bytes) = live_bytes_if_due(handle, id, &records, share).await {
                due.push((live_bytes, id, records));
            }
        }
        due.retain(|(_, id, _)| !self.failed.contains_key(id));
        // Start with the segments that have the fewest live bytes. On a full disk, each compaction makes room for the
        // next.
        due.sort_by_key(|(live_bytes, ..)| *live_bytes);
        for (live_bytes, id, records) in due {
            match compact(disk, id, records, live_bytes).await {
                Ok(()) => disk.log_success(COMPACT),
                Err(error) => {
                    disk.log_failure(COMPACT, &error);
                    self.failed.insert(id, now);
                }
            }
            if live_bytes > 0 {
                break;
            }
        }
    }
}

/// The dropped bytes that compaction frees before the disk is full. Where holes can be punched, a drop is reported only
/// after its bytes are free.
pub(super) fn reclaiming_bytes(disk: &StoreDisk) -> u64 {
    if !disk.cannot_punch_holes() {
        return 0;
    }
    disk.index.read(|content| {
        let Some(own) = content.disks.get(&disk.number) else { return 0 };
        let due = own.dropped_bytes.iter().filter(|(id, bytes)| {
            own.segments.get(*id).is_some_and(|segment| is_due(segment, **bytes, DROPPED_SHARE_IF_TIGHT))
        });
        due.map(|(_, bytes)| *bytes).sum::<u64>()
    })
}

/// Whether `segment` is worth compacting. An open one must be sealed first.
const fn is_due(segment: &Segment, dropped_bytes: u64, share: u64) -> bool {
    dropped_bytes * share >= segment.bytes
        && (segment.sealed || dropped_bytes >= SEAL_FOR_BYTES_MIN || dropped_bytes == segment.bytes)
}

/// Lists the dropped records by segment. Reads the index in slices, to bound the time that it holds the lock.
fn dropped_records(disk: &StoreDisk) -> BTreeMap<SegmentId, DroppedRecords> {
    let mut found: BTreeMap<SegmentId, DroppedRecords> = BTreeMap::new();
    let mut after: Bound<ReplicaId> = Bound::Unbounded;
    loop {
        let mut seen = 0;
        let range = (after, Bound::<ReplicaId>::Unbounded);
        disk.index.read(|content| {
            let Some(own) = content.disks.get(&disk.number) else { return };
            for replica in own.unpunched.range(range).take(SLICE_RECORDS) {
                (after, seen) = (Bound::Excluded(*replica), seen + 1);
                if let Some(entry) = content.records.get(*replica) {
                    found.entry(entry.segment).or_default().push((entry.extent, *replica));
                }
            }
        });
        if seen < SLICE_RECORDS {
            return found;
        }
    }
}

/// Returns the total size of a segment's live records, if the segment is sealed and worth compacting. An idle segment
/// is sealed first. A segment that a writer holds is left to a later step.
async fn live_bytes_if_due(
    handle: &DiskHandle,
    id: SegmentId,
    dropped: &[(Extent, ReplicaId)],
    share: u64,
) -> Option<u64> {
    let disk: &StoreDisk = &handle.disk;
    let dropped_bytes: u64 = dropped.chunks(SLICE_RECORDS).map(|slice| allocated_bytes(disk, slice)).sum();
    let segment = segment_state(disk, id).filter(|segment| is_due(segment, dropped_bytes, share))?;
    if !segment.sealed {
        match disk.take_idle(id) {
            Some(open) => disk.seal(open).await,
            None => handle.batcher.request_seal(id),
        }
    }
    // A record may have been added before the segment was sealed.
    let segment = segment_state(disk, id).filter(|segment| segment.sealed)?;
    segment.bytes.checked_sub(dropped_bytes)
}

fn allocated_bytes(disk: &StoreDisk, records: &[(Extent, ReplicaId)]) -> u64 {
    disk.index.read(|content| {
        let Some(own) = content.disks.get(&disk.number) else { return 0 };
        records.iter().map(|(extent, replica)| own.allocated_bytes(*replica, *extent)).sum()
    })
}

fn segment_state(disk: &StoreDisk, id: SegmentId) -> Option<Segment> {
    disk.index.read(|content| content.disks.get(&disk.number)?.segments.get(&id).copied())
}

/// Removes the `dropped` records from a sealed segment, and then from the index.
async fn compact(disk: &StoreDisk, id: SegmentId, mut dropped: DroppedRecords, live_bytes: u64) -> Result<(), Error> {
    let name = disk.segment_name(id)?.file_name();
    if live_bytes == 0 {
        remove_if_exists(&disk.disk, &name).await?;
    } else {
        // The copy may use the disk's reserved space, but must leave room for the journal.
        let available = disk.disk.space().await?.available.get();
        if live_bytes > available - available / 8 {
            return Err(Error::Full { bytes: live_bytes });
        }
        dropped.sort_unstable();
        let source = disk.disk.open(&name, OpenMode::ReadDirect).await?;
        let target = create_temporary(&disk.disk, &name).await?;
        let written = copy_except(&source, &target, &dropped).await;
        finish_replace(&disk.disk, &name, &target, written).await?;
    }
    disk.close_read_files(id);
    let bytes =
        disk.index.write(|content| dropped.iter().map(|(_, replica)| content.remove_reclaimed(*replica)).sum::<u64>());
    disk.space.remove(bytes);
    disk.remove_empty_segments().await;
    Ok(())
}

/// Copies all of `source` except the `dropped` records, which must be sorted. Bytes that no index entry covers are
/// copied too, because they may hold unindexed records ([`super::unindexed`]).
pub(super) async fn copy_except(
    source: &DiskFile,
    target: &DiskFile,
    dropped: &[(Extent, ReplicaId)],
) -> Result<(), Error> {
    let end = source.length().await?.next_multiple_of(PAGE);
    let mut from = 0;
    for (extent, _) in dropped {
        copy_range(source, target, from..extent.offset().min(end)).await?;
        from = from.max(extent.end());
    }
    copy_range(source, target, from..end).await
}

/// Copies `range`, but skips pages of zeros so that earlier holes remain holes. Always writes the last page of the
/// range, so that the copy does not end inside a record.
async fn copy_range(source: &DiskFile, target: &DiskFile, range: Range<u64>) -> Result<(), Error> {
    let mut at = range.start;
    while at < range.end {
        let end = range.end.min(at + WINDOW_BYTES);
        let length = (end - at) as usize;
        let mut buffer = source.read(at, length, AlignedBuf::unpooled(length)).await?;
        buffer.pad(PAGE_BYTES);
        let bytes = buffer.freeze();
        let mut needed: Vec<bool> = bytes.chunks(PAGE_BYTES).map(|page| !is_zero(page)).collect();
        if let Some(last) = needed.last_mut() {
            *last |= end == range.end;
        }
        let runs: Vec<(usize, bool)> = needed
            .chunk_by(|one, other| one == other)
            .map(|run| (run.len() * PAGE_BYTES, run.contains(&true)))
            .collect();
        let mut done = 0;
        for (run_bytes, is_needed) in runs {
            if is_needed {
                target.write(at + done as u64, vec![bytes.slice(done..done + run_bytes)]).await?;
            }
            done += run_bytes;
        }
        at = end;
    }
    Ok(())
}
