//! Recovers the records written to a segment after the checkpoint, persists them, and seals the segment.
//!
//! Invariants:
//! - Records are synced before they become visible. If the sync fails, the segment is not truncated, sealed or
//!   deleted, and its disk is held ([`super::disk_retry`]).
//! - Data that was read through the page cache is written again before it is synced ([`sync_records`]).
//! - Data that cannot be classified yet (unreadable pages, a second record of a replica) is neither truncated nor
//!   sealed; the next start scans the segment again from there.
//! - A damaged record is discarded only if the crash cut it short. It is kept as suspect in three cases: it was written
//!   completely; unreadable pages may be its only damage; or a later header, the journal or the checkpoint proves that
//!   it was once durable.
//!
//! An invalid record is treated as a torn write and truncated if all of the following are true:
//!
//! - It starts at or after the highest `settled` offset in the scanned headers, so it is not known to have been
//!   durable.
//! - No journal marks it as suspect, and the checkpoint does not list it.
//! - All its pages are readable, and it looks incomplete: its header or trailer is invalid, or a block that fails its
//!   checksum contains a sector of zeros.

use std::collections::BTreeSet;

use common::disk::buffer::AlignedBuf;
use common::disk::{Disk, DiskFile, OpenMode, PAGE_BYTES};
use common::ids::ReplicaId;

use super::error::Error;
use super::index::{DiskNumber, Entry, JournalEntry, Segment, SegmentId, State};
use super::recovery::RecoveredDisk;
use super::scan::{Scan, ScannedRecord, scan};
use super::schema::{DecodeError, Extent, PAGE, describe_unsupported_version};
use super::segment::{SegmentName, decode_head};
use super::sync_recovered::sync_records;

/// The records of a scanned segment that recovery keeps.
struct ClassifiedRecords {
    records: Vec<(ReplicaId, Entry)>,
    /// End of the last record that is kept, whether the checkpoint lists it or this scan found it.
    end: u64,
    torn: u64,
    /// Start of the first record that cannot be classified, either because its replica is also stored elsewhere or
    /// because part of the record is unreadable.
    unsure: Option<u64>,
}

impl ClassifiedRecords {
    fn mark_unclassified_from(&mut self, position: u64) {
        self.unsure = Some(self.unsure.map_or(position, |first| first.min(position)));
    }
}

impl RecoveredDisk {
    /// Recovers the records written to the segment `name` after the checkpoint. If the call fails with [`Error::Disk`],
    /// no record is recovered and the file is unchanged. Fails with [`Error::Directory`] if this build does not support
    /// the segment's version.
    pub(super) async fn load_segment(
        &mut self,
        disk: &Disk,
        number: DiskNumber,
        name: SegmentName,
    ) -> Result<(), Error> {
        self.content.highest_segment = self.content.highest_segment.max(name.id.0);
        let known = self.content.segments.get(&name.id).copied();
        if known.is_some_and(|segment| segment.sealed) {
            return Ok(());
        }
        // If the disk refuses writes, nothing can be synced, so there is no point in reading.
        disk.check()?;
        let file = disk.open(&name.file_name(), OpenMode::ReadDirect).await?;
        self.check_head(&file, name).await?;
        let from = known.map_or(PAGE, |segment| segment.end);
        let scan = scan(&file, name, from..u64::MAX).await?;
        drop(file);
        let classified = self.classify(number, name, &scan, from);
        let unsure = classified.unsure;
        let truncate_at = unsure.is_none().then_some(classified.end);
        let sealed = persist_recovered(disk, name, &scan.found, truncate_at).await?;
        self.report.scanned_bytes += scan.bytes;
        self.report.torn += classified.torn;
        self.report.replayed += classified.records.len() as u64;
        self.records.extend(classified.records);
        if !scan.unreadable.is_empty() {
            self.report_problem(format!(
                "{} has {} pages that cannot be read; it will be scanned again at the next start",
                name.file_name(),
                scan.unreadable.len()
            ));
        } else if !sealed && unsure.is_none() {
            self.report_problem(format!("failed to free the space after the last record of {}", name.file_name()));
        }
        let segment = Segment {
            seed: name.seed,
            end: unsure.map_or(classified.end, |unsure| unsure.min(classified.end)),
            sealed,
            records: 0,
            bytes: 0,
        };
        self.content.segments.insert(name.id, segment);
        self.content.changes += 1;
        Ok(())
    }

    async fn check_head(&mut self, file: &DiskFile, name: SegmentName) -> Result<(), Error> {
        let head = match file.read(0, PAGE_BYTES, AlignedBuf::unpooled(PAGE_BYTES)).await {
            Ok(head) => head,
            Err(error) if error.is_of_medium() => {
                self.report_problem(format!("the head of {} cannot be read: {error}", name.file_name()));
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        };
        match decode_head(head.as_slice(), name) {
            Ok(_) => Ok(()),
            Err(DecodeError::OtherVersion(version)) => Err(Error::Directory {
                path: name.file_name().into(),
                reason: format!("it is {}", describe_unsupported_version(version)),
            }),
            Err(DecodeError::Damaged) => {
                // An all-zero head means that the power failed before the segment's first record was synced.
                if head.as_slice().iter().any(|byte| *byte != 0) {
                    self.report_problem(format!(
                        "the head of {} is damaged; its records are read anyway",
                        name.file_name()
                    ));
                }
                Ok(())
            }
        }
    }

    /// Decides which of the scanned records to keep, and counts the torn ones.
    fn classify(&mut self, number: DiskNumber, name: SegmentName, scan: &Scan, from: u64) -> ClassifiedRecords {
        let mut classified =
            ClassifiedRecords { records: Vec::new(), end: from, torn: 0, unsure: scan.unreadable.first().copied() };
        // Use sets for the lookups below, because journals and segments can have very many entries.
        let suspects = self.notes.iter().filter_map(|note| match note {
            JournalEntry::Suspect(replica) => Some(*replica),
            JournalEntry::Tombstone(_) | JournalEntry::Epoch(_) => None,
        });
        let suspects: BTreeSet<ReplicaId> = suspects.collect();
        let mut entered = BTreeSet::new();
        for (at, found) in scan.found.iter().enumerate() {
            let is_noted = suspects.contains(&found.replica);
            let known = self.records.get_mut(found.replica);
            if let Some(known) = known
                && known.segment == name.id
                && known.extent.offset() == found.start
            {
                // The record is already known: either it was added to the index while the checkpoint was being written,
                // or an earlier start could not classify it.
                if known.state == State::Suspect
                    && found.whole
                    && !is_noted
                    && let Some(extent) = Extent::between(found.start, found.end)
                {
                    *known = entry(number, name.id, found, extent);
                    self.content.set_hole_bytes(found.replica, found.holes.bytes_within(extent.range()));
                }
                classified.end = classified.end.max(known.extent.end());
                continue;
            }
            let next = scan.found.get(at + 1).map_or(u64::MAX, |next| next.start);
            let was_durable = found.start < scan.settled || is_noted;
            let is_unsure = !found.whole && scan.unreadable.range(found.start..next).next().is_some();
            if is_unsure {
                classified.mark_unclassified_from(found.start);
            }
            if !found.whole && !found.is_rotten && !was_durable && !is_unsure {
                classified.torn += 1;
                continue;
            }
            let end = if found.whole { found.end } else { damaged_end(found, next) };
            let Some(extent) = Extent::between(found.start, end) else {
                continue;
            };
            if self.records.contains(found.replica) || !entered.insert(found.replica) {
                classified.mark_unclassified_from(found.start);
                self.report_problem(format!("replica {} is stored twice; the second copy is ignored", found.replica));
                continue;
            }
            classified.end = classified.end.max(extent.end());
            self.content.set_hole_bytes(found.replica, found.holes.bytes_within(extent.range()));
            classified.records.push((found.replica, entry(number, name.id, found, extent)));
        }
        classified
    }
}

pub(super) fn entry(disk: DiskNumber, segment: SegmentId, found: &ScannedRecord, extent: Extent) -> Entry {
    Entry {
        disk,
        segment,
        extent,
        length: u32::try_from(found.length).unwrap_or(u32::MAX),
        layout: found.layout,
        state: if found.whole { State::Stored } else { State::Suspect },
        upload: found.upload,
        version: found.version,
        index: found.index,
    }
}

/// Returns the end of a damaged record. If the end is unknown, returns the start of the next record.
fn damaged_end(found: &ScannedRecord, next: u64) -> u64 {
    if found.length > 0 || next == u64::MAX { found.end.min(next) } else { next }
}

/// Persists the intact records among `found`, and truncates the file at `truncate_at` if given.
/// Returns whether the file was truncated. A failed truncation loses nothing, because the next startup repeats it.
async fn persist_recovered(
    disk: &Disk,
    name: SegmentName,
    found: &[ScannedRecord],
    truncate_at: Option<u64>,
) -> Result<bool, Error> {
    let file = disk.open(&name.file_name(), OpenMode::Update).await?;
    sync_records(&file, found).await?;
    disk.sync_directory().await?;
    match truncate_at {
        Some(end) => Ok(file.truncate(end).await.is_ok()),
        None => Ok(false),
    }
}
