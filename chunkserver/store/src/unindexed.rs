//! Finds complete records that are missing from the index. Startup scans only data that is newer than the last
//! checkpoint. Without this search, a record missing from the checkpoint would occupy space forever and stay invisible
//! to the cluster.
//!
//! The search reads only the parts of sealed segments that no index entry covers. Most of these parts are holes, which
//! are cheap to read.
//!
//! Invariant (P6): a dropped replica does not reappear. Its entry stays until its bytes are reclaimed, and its
//! tombstone also applies to records found here.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use common::disk::OpenMode;
use common::ids::{DiskId, ReplicaId};

use super::checkpoint::SLICE_RECORDS;
use super::disk_handle::DiskHandle;
use super::error::Error;
use super::index::{DiskNumber, Segment, SegmentId};
use super::reclaim;
use super::replay::entry;
use super::scan::{ScannedRecord, scan};
use super::schema::{Extent, PAGE};
use super::store_state::StoreState;
use super::sync_recovered::sync_records;

/// A part of a sealed segment that no record in the index covers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Gap {
    disk: DiskNumber,
    segment: SegmentId,
    range: Range<u64>,
}

impl StoreState {
    pub(super) fn gaps(&self, disk: DiskId) -> Vec<Gap> {
        let Some(handle) = self.disks().find(|handle| handle.disk.owner.disk == disk) else {
            return Vec::new();
        };
        let number = handle.disk.number;
        let sealed: BTreeSet<SegmentId> = self.index.read(|content| {
            let own = content.disks.get(&number).filter(|own| own.held.is_none());
            let segments = own.into_iter().flat_map(|own| &own.segments);
            segments.filter(|(_, segment)| should_search(segment)).map(|(id, _)| *id).collect()
        });
        let covered = self.indexed_extents(number, &sealed);
        let mut gaps = Vec::new();
        for segment in sealed {
            let mut end = PAGE;
            for extent in covered.get(&segment).into_iter().flatten() {
                if extent.offset() > end {
                    gaps.push(Gap { disk: number, segment, range: end..extent.offset() });
                }
                end = end.max(extent.end());
            }
            gaps.push(Gap { disk: number, segment, range: end..u64::MAX });
        }
        gaps
    }

    /// Returns the sorted extents of the records in each of these segments.
    fn indexed_extents(&self, disk: DiskNumber, segments: &BTreeSet<SegmentId>) -> BTreeMap<SegmentId, Vec<Extent>> {
        let mut covered: BTreeMap<SegmentId, Vec<Extent>> = BTreeMap::new();
        let mut after: Option<ReplicaId> = None;
        loop {
            let mut seen = 0;
            self.index.read(|content| {
                for (replica, entry) in content.records.after(after).take(SLICE_RECORDS) {
                    (after, seen) = (Some(*replica), seen + 1);
                    if entry.disk == disk && segments.contains(&entry.segment) {
                        covered.entry(entry.segment).or_default().push(entry.extent);
                    }
                }
            });
            if seen < SLICE_RECORDS {
                covered.values_mut().for_each(|extents| extents.sort_unstable());
                return covered;
            }
        }
    }

    pub(super) async fn enter_unindexed(&self, gap: &Gap) -> Result<usize, Error> {
        match self.search(gap).await {
            // The segment was deleted in the meantime.
            Err(Error::Disk(common::disk::Error::NotFound { .. })) => Ok(0),
            outcome => outcome,
        }
    }

    async fn search(&self, gap: &Gap) -> Result<usize, Error> {
        let handle = self.handle(gap.disk)?;
        let disk = &handle.disk;
        let name = disk.segment_name(gap.segment)?;
        let file = disk.disk.open(&name.file_name(), OpenMode::ReadDirect).await?;
        let found = scan(&file, name, gap.range.clone()).await?.found;
        let is_unknown = |found: &ScannedRecord| {
            let is_inside = found.whole && found.end <= gap.range.end;
            is_inside && self.index.read(|content| !content.has_record_or_writer(found.replica))
        };
        let found: Vec<ScannedRecord> = found.into_iter().filter(is_unknown).collect();
        if found.is_empty() {
            return Ok(0);
        }
        sync_records(&disk.open_for_writing(gap.segment).await?, &found).await?;
        let entered = add_to_index(handle, gap.segment, &found).await;
        // Without a checkpoint the next start would lose these records again, because it does not scan the segment.
        handle.checkpoint().await?;
        Ok(entered)
    }
}

/// Whether to search `segment`. A sealed segment without indexed records is skipped, because it is being deleted.
const fn should_search(segment: &Segment) -> bool {
    segment.sealed && segment.records > 0
}

/// Adds durable records to the index. Returns the number of records added, not counting those with a tombstone.
async fn add_to_index(handle: &DiskHandle, segment: SegmentId, found: &[ScannedRecord]) -> usize {
    let disk = &handle.disk;
    let mut entered = 0;
    let mut bytes = 0;
    disk.index.write(|content| {
        if !content.disk(disk.number).segments.get(&segment).is_some_and(should_search) {
            return;
        }
        for found in found {
            let extent = Extent::between(found.start, found.end);
            if let Some(extent) = extent.filter(|_| !content.has_record_or_writer(found.replica)) {
                let hole_bytes = found.holes.bytes_within(extent.range());
                bytes += extent.bytes() - hole_bytes;
                let outcome =
                    content.insert_record(found.replica, entry(disk.number, segment, found, extent), hole_bytes);
                entered += usize::from(outcome.is_ok());
            }
        }
    });
    disk.space.add(bytes);
    reclaim::punch_dropped(disk).await;
    entered
}
