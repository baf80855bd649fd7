//! The chunk store of one node: stores chunk replicas as checksummed, self-describing, fsynced records on local
//! disks.
//!
//! The interface, in the order in which it handles a chunk (the method docs hold the details):
//!
//! ```text
//! Store::open(config, identity, clock, random).await  -> (Store, Vec<Recovered>)  one report per directory
//! store.begin(meta, length_max, disk).await           -> Begun::Writing(Writer) | Begun::Stored(Stored)
//! writer.append(bytes, &checksums).await              whole 64 KiB blocks, only the last may be short; verified here
//! writer.finish(digest).await                         -> Stored: fsynced and visible; drop the Writer to abandon
//! store.stored(attempt).await                         -> Stored: the metadata of the newest replica, for receipts
//! store.open_read(attempt, start..end).await          -> Reader of the newest replica
//! reader.next().await                                 -> Option<Part>: whole verified blocks with their checksums
//! store.verify(replica).await                         verifies the whole record on the medium; for the scrubber
//! store.gaps(disk), store.enter_unindexed(&gap).await finds records that the index lacks; for the scrubber
//! store.raise_epoch(epoch).await                      durable when it returns
//! store.drop_replicas(epoch, &replicas).await         fsyncs tombstones, punches holes
//! store.inventory(disk, after, limit), store.suspects(), store.usage(), store.offline(), store.epoch()
//! store.maintain(shutdown).await                      checkpoints, hole punching, free space: one task per store
//! store.close().await                                 writes the last checkpoint and releases the directories
//! ```
//!
//! Invariants:
//! - Once [`writer::Writer::finish`] has acknowledged a record, the record stays readable until the leader orders its
//!   drop. Any damage is detected, and the record then serves only its intact blocks (P1, P3, P5).
//! - A replica that [`Store::drop_replicas`] reported as dropped never reappears (P6). The attempt can be stored again
//!   under a higher generation. Dropping or damaging the old replica does not affect the new one.
//! - A full disk and a failed fsync return errors that name the remedy (P11).
//! - A data directory that cannot be used does not affect the others ([`data_directory`]).
//!
//! The store does not know the network, the cluster's manifests, or which other nodes hold a replica.
//!
//! Read [`segment`] first (the disk format), then [`recovery`] (startup).

pub mod config;
pub mod disk_identity;
pub mod drops;
pub mod error;
pub mod offline;
pub mod record;
pub mod recovery;
pub mod segment;

pub mod reader;
pub mod writer;

mod admission;
mod bulk_parts;
mod checkpoint;
mod checkpoint_file;
mod checkpoint_holes;
mod compaction;
mod data_directory;
mod directories;
mod disk;
mod disk_handle;
mod disk_retry;
mod encryption;
mod holes;
mod index;
mod journal;
mod maintenance;
mod mounts;
mod open;
mod reclaim;
mod reconfigure;
mod records;
mod replay;
mod retry;
mod scan;
mod schema;
mod small_record_batcher;
mod space;
mod store_state;
mod sync_recovered;
mod tombstone;
mod unindexed;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use common::disk::Disk;
use common::ids::{AttemptId, DiskId, Epoch, ReplicaId};
use common::random::Random;
use common::shutdown::Shutdown;
use common::time::Clock;
use common::units::ByteCount;
use futures::future::join_all;

pub use data_directory::OfflineDisk;
pub use disk_handle::{DiskUsage, SegmentUsage};
pub use mounts::Mounts;
pub use unindexed::Gap;

use config::StoreConfig;
use data_directory::{DataDirectory, DiskOrigin};
use disk::ReadFrom;
use disk_handle::DiskHandle;
use disk_identity::Identity;
use drops::Dropped;
use error::Error;
use index::{DiskNumber, State};
use reader::Reader;
use record::{InventoryItem, RecordMeta, Stored};
use recovery::Recovered;
use store_state::StoreState;
use writer::Begun;

/// The reason that a draining disk gives for refusing new records.
const BEING_DRAINED: &str = "it is being drained";
/// How long [`Store::close`] waits for the last checkpoint of all disks.
const LAST_CHECKPOINT_MAX: Duration = Duration::from_secs(30);

/// A cloneable handle to the store of this node.
#[derive(Clone)]
pub struct Store(Arc<StoreState>);

impl Store {
    /// Opens all data directories of `config`, creates those that are missing, and recovers their records. Returns
    /// one report per directory in use. The other directories are [`Store::offline`]: they cannot be created or read,
    /// belong to another cluster or node, are in use by another process, or hold files that are not DBFS's. The store
    /// changes nothing in them, and [`Store::maintain`] attaches them once they are usable. A directory that does not
    /// answer delays the start by a few seconds, and joins once it answers.
    /// Must be called within a runtime, which also runs the store's tasks.
    ///
    /// With [`StoreConfig::keys`], the store is encrypted. This call then waits until existing files are encrypted too.
    ///
    /// Errors: [`Error::Invalid`] if the configuration is invalid; [`Error::Encryption`] if the master key of a
    /// directory is missing; [`Error::NoRoomToEncrypt`].
    pub async fn open(
        config: &StoreConfig,
        identity: Identity,
        clock: Clock,
        random: Random,
    ) -> Result<(Self, Vec<Recovered>), Error> {
        let slots = open::configured_directories(config)?;
        let (inner, reports) = open::open(config, identity, clock, random, slots).await;
        let store = Self(inner);
        if let Some(error) = store.0.slots.iter().find_map(|slot| slot.take_encryption_failure()) {
            // The first error is the one to report.
            let _ = store.close().await;
            return Err(error);
        }
        Ok((store, reports))
    }

    /// Like [`Store::open`], but on `disks` (each with an optional capacity limit) instead of the configured
    /// directories.
    pub async fn open_on(
        config: &StoreConfig,
        identity: Identity,
        clock: Clock,
        random: Random,
        disks: Vec<(Disk, Option<ByteCount>)>,
    ) -> (Self, Vec<Recovered>) {
        let slots = (0..).map(DiskNumber).zip(disks);
        let slots =
            slots.map(|(number, (disk, capacity))| DataDirectory::new(number, DiskOrigin::Opened(disk), capacity));
        let (inner, reports) = open::open(config, identity, clock, random, slots.collect()).await;
        (Self(inner), reports)
    }

    /// Begins to write the record of a replica, of at most `length_max` bytes, and reserves the space. Uses `disk` if
    /// it is given, and chooses a disk otherwise. Never waits for another writer.
    /// Errors: [`Error::Conflict`] if the replica is being written, or if its existing record has a different upload,
    /// version, index or `disk`; [`Error::Dropped`]; [`Error::Full`]; [`Error::Busy`]; [`Error::Unwritable`];
    /// [`Error::Invalid`] for a length of 0 or above 64 MiB.
    pub async fn begin(&self, meta: RecordMeta, length_max: u64, disk: Option<DiskId>) -> Result<Begun, Error> {
        Arc::clone(&self.0).begin(meta, length_max, disk).await
    }

    /// Returns the metadata of the newest replica of `attempt` that is not known to be damaged.
    /// Errors: [`Error::NotFound`], [`Error::Dropped`], [`Error::Damaged`], [`Error::Disk`].
    pub async fn stored(&self, attempt: AttemptId) -> Result<Stored, Error> {
        self.0.stored(attempt).await
    }

    /// Returns the metadata of one replica and its path hint, which is empty if the header is damaged.
    /// Errors: those of [`Store::stored`].
    pub async fn describe(&self, replica: ReplicaId) -> Result<(Stored, String), Error> {
        self.0.describe(replica).await
    }

    /// Begins to read the blocks that cover `range` (bytes of the chunk, not empty, within its length) from the newest
    /// replica of `attempt`. Suspect replicas are the last resort, and serve their intact blocks. A whole record of
    /// one part may be read at once, and then occupies a read buffer.
    /// Errors: those of [`Store::stored`], and [`Error::Invalid`] if the range is empty or exceeds the chunk.
    pub async fn open_read(&self, attempt: AttemptId, range: Range<u64>) -> Result<Reader, Error> {
        self.0.open_read(attempt, range, ReadFrom::Cache).await
    }

    /// Like [`Store::open_read`], but bypasses the page cache. Use it for blocks that will not be read again: caching
    /// them would evict blocks that clients read, and cost an extra copy in memory.
    pub async fn open_uncached_read(&self, attempt: AttemptId, range: Range<u64>) -> Result<Reader, Error> {
        self.0.open_read(attempt, range, ReadFrom::Medium).await
    }

    /// Returns the block checksums in all records of `attempt`, for [`Reader::add_checksums`]. Some may be damaged.
    /// Errors: those of [`Store::stored`].
    pub async fn block_checksums(&self, attempt: AttemptId) -> Result<Vec<u64>, Error> {
        self.0.block_checksums(attempt).await.map(Vec::from_iter)
    }

    /// Reads the whole record of one replica from the medium, bypassing the page cache, and verifies it. For the
    /// scrubber.
    ///
    /// Errors: [`Error::Corrupt`] or [`Error::Damaged`] if the record is damaged, in which case it is marked suspect.
    /// The errors of [`Store::stored`] are also possible.
    pub async fn verify(&self, replica: ReplicaId) -> Result<(), Error> {
        self.0.verify(replica).await
    }

    /// Returns the parts of the sealed segments on `disk` that no record in the index covers. For the scrubber.
    pub fn gaps(&self, disk: DiskId) -> Vec<Gap> {
        self.0.gaps(disk)
    }

    /// Scans a gap and adds the complete records in it that are missing from the index. Returns their number.
    ///
    /// Errors: [`Error::Disk`], [`Error::Closed`].
    pub async fn enter_unindexed(&self, gap: &Gap) -> Result<usize, Error> {
        self.0.enter_unindexed(gap).await
    }

    /// The highest epoch seen. It is durable if any disk takes writes.
    pub fn epoch(&self) -> Epoch {
        *self.0.epoch.lock()
    }

    /// Persists an epoch. Must complete before the node carries out any order of that epoch.
    /// Errors: [`Error::Stale`] if a higher epoch has been seen; [`Error::Unwritable`], [`Error::Disk`] if no disk
    /// persists it.
    pub async fn raise_epoch(&self, epoch: Epoch) -> Result<(), Error> {
        self.0.raise_epoch(epoch).await
    }

    /// Drops at most [`drops::DROPS_PER_ORDER_MAX`] replicas, as ordered by the leader of `epoch`. A replica that is
    /// reported as dropped can no longer be read or written and never reappears, even if it was unknown here.
    /// If a disk refuses writes, its replicas are not dropped. Idempotent.
    /// Errors: [`Error::Stale`] if a higher epoch has been seen: nothing is dropped. [`Error::Unwritable`],
    /// [`Error::Disk`] if no disk persists the epoch.
    pub async fn drop_replicas(&self, epoch: Epoch, replicas: &[ReplicaId]) -> Result<Dropped, Error> {
        self.0.drop_replicas(epoch, replicas).await
    }

    /// Groups the replicas of a drop order by the disk that carries it out. Does no I/O.
    pub fn split_drops(&self, replicas: &[ReplicaId]) -> drops::Drops {
        self.0.split_drops(replicas)
    }

    /// Carries out the part of a drop order that concerns `disk` (see [`Store::split_drops`]). The tombstones are
    /// durable when it returns; [`Store::punch_dropped`] then reclaims the bytes.
    /// Errors: those of [`Store::drop_replicas`].
    pub async fn drop_on(&self, disk: DiskId, epoch: Epoch, replicas: &[ReplicaId]) -> Result<(), Error> {
        self.0.drop_on(disk, epoch, replicas).await
    }

    /// Reclaims the bytes of dropped records on `disk`. If the disk refuses, maintenance retries later.
    pub async fn punch_dropped(&self, disk: DiskId) {
        self.0.punch_dropped(disk).await;
    }

    /// Returns a page of at most `limit` records on `disk` (on all disks if `None`), ordered by replica, starting
    /// after `after`. Fewer than `limit` items mean that this is the last page.
    pub fn inventory(&self, disk: Option<DiskId>, after: Option<ReplicaId>, limit: usize) -> Vec<InventoryItem> {
        self.0.list(disk, after, limit, |entry| entry.state != State::Dropped)
    }

    /// Whether a record of `replica` is stored here (even if damaged) or is being written. Returns `None` if the record
    /// may be on `disk` and that disk is not recovered or not attached.
    pub fn holds(&self, replica: ReplicaId, disk: DiskId) -> Option<bool> {
        let number = self.0.disks().find(|handle| handle.disk.owner.disk == disk)?.disk.number;
        self.0.index.read(|content| {
            let holds = content.records.contains(replica) || content.writing.contains_key(&replica);
            let is_held = content.disks.get(&number).is_some_and(|disk| disk.held.is_some());
            (holds || !is_held).then_some(holds)
        })
    }

    /// The bytes of `replica` that are holes, and so take no space.
    pub fn hole_bytes(&self, replica: ReplicaId) -> u64 {
        self.0.index.read(|content| content.disks.values().filter_map(|disk| disk.hole_bytes.get(&replica)).sum())
    }

    /// Returns at most `limit` records that are marked as damaged.
    pub fn suspects(&self, limit: usize) -> Vec<InventoryItem> {
        self.0.suspects(limit)
    }

    /// Returns lost replicas, each only once. A replica is lost if a checkpoint lists it but its segment is missing.
    /// Losses found at startup are not included, because [`Store::open`] reports them.
    pub fn take_lost(&self) -> Vec<ReplicaId> {
        std::mem::take(&mut *self.0.lost.lock())
    }

    /// Sets the disks that are draining and accept no new records. The list applies until the next call or restart.
    pub fn set_draining(&self, disks: Vec<DiskId>) {
        *self.0.draining.lock() = disks;
    }

    /// Switches to the data directories in `config`. [`Store::maintain`] attaches the new ones. Directories that are no
    /// longer listed are released, unless they hold chunks. Those stay in use, and the result lists them. Other
    /// settings do not change. Only one task may call this.
    /// Errors: [`Error::Invalid`] if the configuration is invalid: nothing changes.
    pub async fn follow(&self, config: &StoreConfig) -> Result<Vec<String>, Error> {
        // Only an arbiter has no directories, and it has none from its start.
        if config.directories.is_empty() && !self.0.config.directories.is_empty() {
            return Err(Error::Invalid { reason: "store.directories: name at least one data directory".to_owned() });
        }
        self.0.reconfigure(config).await
    }

    /// Returns the disk to which `replica` is being written.
    pub fn disk_writing(&self, replica: ReplicaId) -> Option<DiskId> {
        let number = self.0.index.read(|content| content.writing.get(&replica).copied())?;
        Some(self.0.handle(number).ok()?.disk.owner.disk)
    }

    /// Returns the memory limit for read buffers.
    pub fn read_buffer_bytes_max(&self) -> ByteCount {
        self.0.config.read_buffer_bytes_max
    }

    /// Returns the usage of each attached disk.
    pub fn usage(&self) -> Vec<DiskUsage> {
        let usage = |handle: &DiskHandle| {
            let is_draining = self.0.is_draining(handle).then(|| BEING_DRAINED.to_owned());
            let usage = handle.usage();
            DiskUsage { refuses_because: usage.refuses_because.or(is_draining), ..usage }
        };
        self.0.disks().map(usage).collect()
    }

    /// Returns statistics on the segment files of an attached disk.
    pub fn segments(&self, disk: DiskId) -> SegmentUsage {
        let handle = self.0.disks().find(|handle| handle.disk.owner.disk == disk);
        handle.map(|handle| handle.segments()).unwrap_or_default()
    }

    /// Returns the configured directories that are not in use.
    pub fn offline(&self) -> Vec<OfflineDisk> {
        self.0.slots.iter().filter_map(|slot| slot.offline()).collect()
    }

    /// The bytes of dropped replicas that compaction has yet to free, on disks that cannot punch holes.
    pub fn reclaiming_bytes(&self) -> u64 {
        self.0.disks().map(|handle| compaction::reclaiming_bytes(&handle.disk)).sum()
    }

    /// Runs maintenance until `shutdown`: writes checkpoints, retries failed hole punching, retries failed disks, and
    /// measures free space. Exactly one task per store runs it.
    pub async fn maintain(&self, shutdown: Shutdown) {
        self.0.maintain(shutdown).await;
    }

    /// Writes a checkpoint of every disk whose index changed, which shortens the next start.
    /// Errors: [`Error::Disk`], [`Error::Full`]; the previous checkpoint then stays valid.
    pub async fn checkpoint(&self) -> Result<(), Error> {
        self.0.checkpoint().await
    }

    /// Refuses new requests, writes the last checkpoint, stops the store's tasks and releases the directories. Finish
    /// all writers first, or their records are lost. The directories can be opened again once this call has returned
    /// and all remaining writers are dropped. The directory of a hanging disk is not released.
    /// Errors: those of [`Store::checkpoint`], and [`Error::Closed`] if a disk hangs; the store is closed even then.
    pub async fn close(&self) -> Result<(), Error> {
        self.0.closed.store(true, Ordering::SeqCst);
        let clock = &self.0.clock;
        let outcome = clock.timeout(LAST_CHECKPOINT_MAX, self.0.checkpoint()).await;
        self.0.disks().for_each(|handle| handle.stop.trigger());
        let tasks = std::mem::take(&mut *self.0.tasks.lock());
        // A panic is not an error here: it only matters that the tasks have ended.
        let ended = clock.timeout(disk::ANSWER_MAX, join_all(tasks)).await;
        for handle in self.0.disks() {
            handle.disk.close();
        }
        outcome.filter(|_| ended.is_some()).unwrap_or(Err(Error::Closed))
    }
}

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;
