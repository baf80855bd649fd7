//! A disk in use: its files, its journal, its batcher of small records and its checkpoints.

use std::sync::Arc;
use std::time::Duration;

use common::disk::{Latency, Space};
use common::ids::DiskId;
use common::shutdown::Shutdown;
use common::units::ByteCount;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::disk::StoreDisk;
use super::journal::Journal;
use super::small_record_batcher::SmallRecordBatcher;
use super::space::SpaceUsage;

/// One disk and its background tasks.
#[derive(Clone)]
pub(super) struct DiskHandle {
    pub(super) disk: Arc<StoreDisk>,
    pub(super) journal: Journal,
    pub(super) batcher: SmallRecordBatcher,
    /// Stops the disk's background tasks.
    pub(super) stop: Shutdown,
    /// The existing checkpoints. While the disk accepts writes, only the holder of `checkpoint_permit` changes this
    /// list.
    pub(super) checkpoints: Arc<Mutex<CheckpointList>>,
    pub(super) checkpoint_permit: Arc<Semaphore>,
}

/// The checkpoints of a disk, oldest first, each with the first journal that it needs.
#[derive(Clone, Default, Debug)]
pub(super) struct CheckpointList {
    pub(super) files: Vec<(u64, u64)>,
    pub(super) next_number: u64,
    /// [`super::index::DiskContent::changes`] at the last checkpoint.
    pub(super) changes: Option<u64>,
}

/// The space on one disk, and whether it takes writes, for status reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskUsage {
    pub disk: DiskId,
    pub path: String,
    /// The configured limit, or the size of the file system if that is smaller.
    pub capacity: ByteCount,
    /// Bytes of records and of the store's own files.
    pub used: ByteCount,
    /// Reserved for chunks that are being written.
    pub in_flight: ByteCount,
    /// Records of the disk, damaged ones included.
    pub records: u64,
    /// Bytes that new chunks can still reserve. Excludes the configured reserve.
    pub free: ByteCount,
    /// The space of the file system, which other directories may share. The available bytes exclude `reserve_bytes`,
    /// the reserves of the node's other components, and reservations since the last measurement.
    pub file_system: Space,
    /// One sentence that says why the disk refuses some or all writes. `None` if it accepts all.
    pub refuses_because: Option<String>,
    /// A write failed for lack of space or quota, so the bytes in `free` are not really available.
    pub lacks_space: bool,
    /// The medium rejects writes, or the disk hangs.
    pub is_failing: bool,
    /// The latency of I/O operations.
    pub latency: Latency,
    /// The age of the oldest unfinished operation.
    pub waiting: Duration,
}

/// The segment files of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SegmentUsage {
    pub count: u64,
    /// Bytes in these files that hold no record, or blocks of zeros. Most are holes, which take no space.
    pub slack: ByteCount,
}

impl DiskHandle {
    pub(super) fn segments(&self) -> SegmentUsage {
        self.disk.index.read(|content| {
            let own = content.disks.get(&self.disk.number);
            let all = own.into_iter().flat_map(|disk| disk.segments.values());
            all.fold(SegmentUsage::default(), |sum, segment| SegmentUsage {
                count: sum.count + 1,
                slack: ByteCount::new(sum.slack.get() + segment.end.saturating_sub(segment.bytes)),
            })
        })
    }

    pub(super) fn usage(&self) -> DiskUsage {
        let room = self.disk.space.usage();
        let full = || match room {
            SpaceUsage { capacity: 0, .. } => Some("its free space cannot be measured".to_owned()),
            SpaceUsage { free: 0, .. } => Some("it is full".to_owned()),
            _ => None,
        };
        DiskUsage {
            disk: self.disk.owner.disk,
            path: self.disk.disk.describe().to_owned(),
            capacity: ByteCount::new(room.capacity),
            used: ByteCount::new(room.used),
            in_flight: ByteCount::new(room.reserved),
            records: self
                .disk
                .index
                .read(|content| content.disks.get(&self.disk.number).map_or(0, super::index::DiskContent::records)),
            free: ByteCount::new(room.free),
            file_system: room.file_system,
            refuses_because: self.disk.operator_warning().or_else(full),
            lacks_space: self.disk.disk.lacks_space(),
            is_failing: self.disk.is_failing(),
            latency: self.disk.disk.latency(),
            waiting: self.disk.disk.longest_operation(),
        }
    }
}
