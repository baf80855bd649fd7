//! One disk of the store: its idle segments, its open files, its free space.
//!
//! A disk counts as hanging while an operation has run for longer than `disk_hang_after`. It accepts no writes until
//! that operation returns.
//!
//! Invariant: a segment is in exactly one state: held by a writer, idle here, or sealed. This module does not own the
//! index (shared by all disks), the journal or the batcher of small records.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use common::disk::buffer::AlignedBuf;
use common::disk::health::DiskState;
use common::disk::{Disk, DiskFile, OpenMode, PAGE_BYTES};
use common::random::Random;
use common::task;
use common::time::Instant;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use tokio::sync::watch;

use super::config::StoreConfig;
use super::error::Error;
use super::holes::Holes;
use super::index::{DiskNumber, Index, Segment, SegmentId};
use super::retry::RetryBackoff;
use super::schema::PAGE;
use super::segment::{OpenSegment, Owner, SegmentName};
use super::space::Space;

const REMOVE: &str = "remove an empty segment";
const FREE_HOLES: &str = "free the space of blocks of zeros";
const MEASURE: &str = "measure free space";

/// How long startup, shutdown or a leader's order waits for a disk before it continues without that disk.
pub(super) const ANSWER_MAX: Duration = Duration::from_secs(10);

/// Admission avoids a disk while an operation on it takes longer than this, because the operation may never return.
const SLOW_AFTER: Duration = Duration::from_secs(1);

/// A disk counts as unreadable once reads have failed on this many of its segments.
const SEGMENTS_TRIED_MAX: usize = 4;

/// Limit on the files that each disk keeps open for reading.
const READ_FILES_OPEN_MAX: usize = 256;

pub(super) struct StoreDisk {
    pub(super) number: DiskNumber,
    pub(super) owner: Owner,
    pub(super) disk: Disk,
    pub(super) space: Arc<Space>,
    pub(super) index: Arc<Index>,
    random: Random,
    segment_bytes: u64,
    hang_after: Duration,
    /// The segments that no writer holds, ordered with the most recently used last. `None` once the disk is closed.
    idle: Mutex<Option<Vec<OpenSegment>>>,
    read_files: Cache<(SegmentId, bool), DiskFile>,
    next_journal: AtomicU64,
    /// Set once the file system has reported that it does not support hole punching.
    lacks_holes: AtomicBool,
    /// Guards a channel that closes when the running measurement of free space ends.
    measuring: Mutex<Option<watch::Receiver<()>>>,
    /// Guards the time of the next retry after a disk failure.
    retry: Mutex<RetryBackoff>,
    /// Guards the set of operations whose failure is already logged. A success removes the operation from the set.
    logged: Mutex<BTreeSet<&'static str>>,
}

/// How a segment is read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReadFrom {
    /// Through the page cache.
    Cache,
    Medium,
}

impl StoreDisk {
    pub(super) fn new(
        number: DiskNumber,
        owner: Owner,
        disk: Disk,
        space: Arc<Space>,
        index: Arc<Index>,
        random: Random,
        config: &StoreConfig,
    ) -> Self {
        Self {
            number,
            owner,
            disk,
            space,
            index,
            random,
            segment_bytes: config.segment_bytes.get(),
            hang_after: config.disk_hang_after.get(),
            idle: Mutex::new(Some(Vec::new())),
            read_files: Cache::new(READ_FILES_OPEN_MAX),
            next_journal: AtomicU64::new(1),
            lacks_holes: AtomicBool::new(false),
            measuring: Mutex::default(),
            retry: Mutex::default(),
            logged: Mutex::default(),
        }
    }

    /// Why the disk refuses all changes, if it does.
    pub(super) fn refusal_reason(&self) -> Option<String> {
        let held = self.index.read(|content| {
            let own = content.disks.get(&self.number)?;
            own.held.as_ref().map(|reason| format!("it is not recovered yet: {reason}"))
        });
        held.or_else(|| self.disk.stopped()).or_else(|| self.hang_reason())
    }

    /// Returns the reason for refusing writes if the disk hangs.
    fn hang_reason(&self) -> Option<String> {
        let waited = self.disk.longest_operation();
        (waited >= self.hang_after).then(|| format!("it has not responded for {} s", waited.as_secs()))
    }

    /// Whether another disk should be preferred, because this one is failing or an operation is unusually slow.
    pub(super) fn is_degraded(&self) -> bool {
        self.operator_warning().is_some() || self.disk.longest_operation() >= SLOW_AFTER
    }

    /// Whether the medium rejects writes or the disk hangs.
    pub(super) fn is_failing(&self) -> bool {
        self.disk.stopped().is_some() || self.hang_reason().is_some()
    }

    /// Describes the disk's problem for an operator, if it has one.
    pub(super) fn operator_warning(&self) -> Option<String> {
        let because = |reason: String, outlook: &str| Some(format!("{reason}; {outlook}"));
        match self.disk.state() {
            DiskState::Poisoned(reason) => because(reason, "check the disk, then restart this node"),
            DiskState::Stopped(reason) => because(reason, "it is retried periodically"),
            state => self.refusal_reason().or(match state {
                DiskState::Strained(reason) => Some(reason),
                _ => None,
            }),
        }
    }

    /// Whether a retry of the disk is due. If so, schedules the next one.
    pub(super) fn claim_retry(&self, now: Instant) -> bool {
        self.retry.lock().claim_retry(now)
    }

    /// Logs the first failure of an operation that is retried. Further failures are not logged until the operation has
    /// succeeded again.
    pub(super) fn log_failure(&self, what: &'static str, error: &dyn std::error::Error) {
        if self.logged.lock().insert(what) {
            tracing::warn!(disk = self.disk.describe(), error = %common::error::chain(error), "failed to {what}");
        }
    }

    /// Logs that an operation succeeds again, if its failure was logged.
    pub(super) fn log_success(&self, what: &'static str) {
        if self.logged.lock().remove(what) {
            tracing::info!(disk = self.disk.describe(), "able to {what} again");
        }
    }

    /// Raises the number of the next journal to at least `number`.
    pub(super) fn raise_next_journal(&self, number: u64) {
        self.next_journal.fetch_max(number, Ordering::SeqCst);
    }

    pub(super) fn next_journal(&self) -> u64 {
        self.next_journal.load(Ordering::SeqCst)
    }

    /// Whether space is reclaimed by [`super::compaction`] instead of by punching holes.
    pub(super) fn cannot_punch_holes(&self) -> bool {
        self.lacks_holes.load(Ordering::SeqCst)
    }

    pub(super) fn disable_hole_punching(&self) {
        if !self.lacks_holes.swap(true, Ordering::SeqCst) {
            let disk = self.disk.describe();
            tracing::info!(disk, "the file system cannot punch holes; segments are compacted instead");
        }
    }

    /// Frees the space that was preallocated for `holes`. After a failure, the records are still intact, and `holes`
    /// is cleared so that they count with their whole length.
    pub(super) async fn free_holes(&self, segment: &OpenSegment, holes: &mut Holes) {
        if holes.is_empty() || !segment.can_punch {
            return;
        }
        match holes.punch(&segment.file).await {
            Ok(()) => self.log_success(FREE_HOLES),
            Err(error) => {
                self.log_failure(FREE_HOLES, &error);
                *holes = Holes::default();
            }
        }
    }

    /// Takes the segment `id` if it is idle.
    pub(super) fn take_idle(&self, id: SegmentId) -> Option<OpenSegment> {
        let mut idle = self.idle.lock();
        let idle = idle.as_mut()?;
        let at = idle.iter().position(|segment| segment.name.id == id)?;
        Some(idle.remove(at))
    }

    /// Closes the cached files of a segment that was deleted or replaced. The file system does not free a file's space
    /// while the file is open.
    pub(super) fn close_read_files(&self, id: SegmentId) {
        for direct in [false, true] {
            self.read_files.remove(&(id, direct));
        }
    }

    /// Returns a segment for the next record: an idle one, or a new one.
    pub(super) async fn acquire(&self) -> Result<OpenSegment, Error> {
        let idle = self.idle.lock().as_mut().ok_or(Error::Closed)?.pop();
        if let Some(segment) = idle {
            return Ok(segment);
        }
        let id = self.index.write(|content| content.disk(self.number).allocate_segment_id()).ok_or_else(|| {
            let reason = format!("{}: it has run out of segment numbers", self.disk.describe());
            Error::Unwritable { reason }
        })?;
        let name = SegmentName { id, seed: self.random.number() };
        let segment = match OpenSegment::create(&self.disk, name, self.owner).await {
            Ok(segment) => segment,
            Err(error) => {
                // The file may or may not exist. If an empty file remains, the next startup deletes it.
                let _ = self.disk.remove(&name.file_name()).await;
                return Err(error);
            }
        };
        self.index.write(|content| {
            let state = Segment { seed: name.seed, end: PAGE, sealed: false, records: 0, bytes: 0 };
            content.disk(self.number).segments.insert(id, state);
        });
        self.space.add(PAGE);
        Ok(segment)
    }

    /// Whether a segment has reached its maximum length and takes no further record.
    pub(super) const fn is_full_length(&self, segment: &OpenSegment) -> bool {
        segment.position >= self.segment_bytes
    }

    /// Takes back a segment whose last record is synced or abandoned. Seals it if it could not be trimmed.
    pub(super) async fn release(&self, segment: OpenSegment) {
        if self.is_full_length(&segment) || self.disk.stopped().is_some() || segment.allocated > segment.position {
            self.seal(segment).await;
        } else if let Some(idle) = self.idle.lock().as_mut() {
            idle.push(segment);
        }
    }

    /// Takes back a segment and seals it.
    pub(super) async fn seal(&self, mut segment: OpenSegment) {
        if let Err(error) = segment.trim().await {
            tracing::warn!(segment = segment.name.id.0, %error, "failed to truncate a sealed segment");
        }
        let id = segment.name.id;
        drop(segment);
        self.index.write(|content| {
            let disk = content.disk(self.number);
            disk.changes += 1;
            if let Some(state) = disk.segments.get_mut(&id) {
                state.sealed = true;
            }
        });
        self.remove_empty_segments().await;
    }

    /// Deletes the files of sealed segments without records. Maintenance retries failed deletions.
    pub(super) async fn remove_empty_segments(&self) {
        if self.refusal_reason().is_some() {
            return;
        }
        let empty = self.index.write(|content| {
            let disk = content.disk(self.number);
            let ids = disk.empty_segments();
            let names = ids.iter().filter_map(|id| {
                let segment = disk.segments.get(id)?;
                let seed = segment.seed;
                Some(SegmentName { id: *id, seed })
            });
            names.collect::<Vec<_>>()
        });
        for name in empty {
            match self.disk.remove(&name.file_name()).await {
                Ok(()) | Err(common::disk::Error::NotFound { .. }) => {}
                Err(error) => {
                    self.log_failure(REMOVE, &error);
                    continue;
                }
            }
            self.log_success(REMOVE);
            self.close_read_files(name.id);
            let removed = self.index.write(|content| {
                let disk = content.disk(self.number);
                disk.changes += 1;
                disk.unsynced_holes.remove(&name.id);
                disk.segments.remove(&name.id)
            });
            if removed.is_some() {
                self.space.remove(PAGE);
            }
        }
    }

    /// Opens a segment for reading.
    pub(super) async fn open_for_reading(&self, id: SegmentId, from: ReadFrom) -> Result<DiskFile, Error> {
        let key = (id, from == ReadFrom::Medium);
        if let Some(file) = self.read_files.get(&key) {
            return Ok(file);
        }
        let mode = match from {
            ReadFrom::Cache => OpenMode::Read,
            ReadFrom::Medium => OpenMode::ReadDirect,
        };
        let name = self.segment_name(id)?.file_name();
        let file = self.with_timeout(self.disk.open(&name, mode)).await?;
        self.read_files.insert(key, file.clone());
        Ok(file)
    }

    /// Reads `bytes` of a segment at `offset` into `buffer`.
    pub(super) async fn read(
        &self,
        file: &DiskFile,
        offset: u64,
        bytes: usize,
        buffer: AlignedBuf,
    ) -> Result<AlignedBuf, Error> {
        self.with_timeout(file.read(offset, bytes, buffer)).await
    }

    /// Applies a timeout to `operation`. If the disk hangs, the timeout lets the reader release its resources and use
    /// another replica.
    pub(super) async fn with_timeout<T>(
        &self,
        operation: impl Future<Output = Result<T, common::disk::Error>>,
    ) -> Result<T, Error> {
        let answer = self.space.clock.timeout(self.hang_after, operation).await;
        let unresponsive = || Error::Unresponsive { disk: self.disk.describe().to_owned() };
        Ok(answer.ok_or_else(unresponsive)??)
    }

    /// Reads a sample of segments from the medium until one read succeeds. Fails if none does.
    pub(super) async fn probe_reads(&self) -> Result<(), Error> {
        let ids: Vec<SegmentId> = self.index.read(|content| {
            let own = content.disks.get(&self.number);
            own.map(|own| own.segments.keys().copied().collect()).unwrap_or_default()
        });
        let tried = ids.iter().step_by(ids.len().div_ceil(SEGMENTS_TRIED_MAX).max(1));
        let mut outcome = Ok(());
        for id in tried {
            outcome = self.read_head(*id).await;
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    async fn read_head(&self, id: SegmentId) -> Result<(), Error> {
        let file = self.open_for_reading(id, ReadFrom::Medium).await?;
        self.read(&file, 0, PAGE_BYTES, AlignedBuf::unpooled(PAGE_BYTES)).await.map(drop)
    }

    /// Opens a segment to punch holes or to sync them.
    pub(super) async fn open_for_writing(&self, id: SegmentId) -> Result<DiskFile, Error> {
        let name = self.segment_name(id)?.file_name();
        Ok(self.disk.open(&name, OpenMode::Update).await?)
    }

    pub(super) fn segment_name(&self, id: SegmentId) -> Result<SegmentName, Error> {
        let seed = self.index.read(|content| {
            let disk = content.disks.get(&self.number)?;
            disk.segments.get(&id).map(|segment| segment.seed)
        });
        match seed {
            Some(seed) => Ok(SegmentName { id, seed }),
            None => Err(Error::Disk(common::disk::Error::NotFound {
                disk: self.disk.describe().to_owned(),
                name: format!("segment {}", id.0),
            })),
        }
    }

    /// Closes all files and releases the disk.
    pub(super) fn close(&self) {
        self.idle.lock().take();
        self.read_files.clear();
        self.disk.close();
    }

    /// Queries the file system's free space if the last result is outdated. Waits at most [`ANSWER_MAX`].
    pub(super) async fn refresh_free_space(self: &Arc<Self>) {
        let mut ended = {
            let mut measuring = self.measuring.lock();
            if measuring.is_none() && !self.space.is_stale() {
                return;
            }
            measuring.get_or_insert_with(|| self.start_measuring()).clone()
        };
        // Nothing is ever sent: the channel closes when the measurement ends.
        let _ = self.space.clock.timeout(ANSWER_MAX, ended.changed()).await;
    }

    /// Measures free space in a separate task, because the query may take longer than its callers wait.
    fn start_measuring(self: &Arc<Self>) -> watch::Receiver<()> {
        let (running, ended) = watch::channel(());
        let this = Arc::clone(self);
        task::spawn(async move {
            match this.disk.space().await {
                Ok(space) => {
                    this.space.record_measurement(space);
                    this.log_success(MEASURE);
                }
                Err(error) => this.log_failure(MEASURE, &error),
            }
            *this.measuring.lock() = None;
            drop(running);
        });
        ended
    }
}
