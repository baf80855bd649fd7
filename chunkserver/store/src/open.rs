//! Opens the store: attaches the disks, recovers each, merges the results into one index, and starts the tasks.
//!
//! Invariant: a slow or hanging disk delays startup only for a bounded time. It joins the store when it is ready.
//! As an exception, startup waits without a time limit for a disk whose files are being encrypted.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use common::disk::Disk;
use common::disk::buffer::BufferPool;
use common::disk::directory::Settings;
use common::random::Random;
use common::shutdown::Shutdown;
use common::task;
use common::time::Clock;
use common::units::ByteCount;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use tokio::sync::{Notify, OwnedMutexGuard, Semaphore, mpsc};
use tokio::task::JoinHandle;

use super::config::{DirectoryConfig, StoreConfig};
use super::data_directory::{DataDirectory, DiskOrigin, NOT_RESPONDING};
use super::directories::Directories;
use super::disk::{ANSWER_MAX, StoreDisk};
use super::disk_handle::DiskHandle;
use super::disk_identity::{Identity, claim};
use super::encryption::unlock;
use super::error::Error;
use super::index::{Content, DiskNumber, Index, State};
use super::journal::Journal;
use super::mounts::Mounts;
use super::reclaim;
use super::recovery::{Recovered, RecoveredDisk, load};
use super::segment::Owner;
use super::small_record_batcher::SmallRecordBatcher;
use super::space::Space;
use super::store_state::StoreState;

/// Limit on trailers (at most 8 KiB each) cached in memory. With the cache, a chunk's trailer is loaded only once for a
/// series of small reads.
const TRAILERS_CACHED_MAX: usize = 1024;

/// How long startup waits for the disks to recover. For most disks this is enough to read the data written since their
/// last checkpoint.
const RECOVERY_MAX: Duration = Duration::from_secs(60);

/// An opened disk of this node.
pub(super) struct OwnDisk {
    disk: Disk,
    /// Bytes that other components of this node keep free on the disk's file system.
    beside: ByteCount,
    owner: Owner,
    is_new: bool,
}

/// The result of opening a disk. The error comes with the disk's handle if the disk could be opened but is unusable.
pub(super) type OpenResult = Result<OwnDisk, (Option<Disk>, Error)>;

/// Returns the data directories of `config` without opening them.
pub(super) fn configured_directories(config: &StoreConfig) -> Result<Vec<Arc<DataDirectory>>, Error> {
    config.validate()?;
    let entries = (0..).map(DiskNumber).zip(&config.directories);
    Ok(entries.map(|(number, entry)| configured_directory(config, number, entry)).collect())
}

/// Returns one data directory of `config` without opening it.
pub(super) fn configured_directory(
    config: &StoreConfig,
    number: DiskNumber,
    entry: &DirectoryConfig,
) -> Arc<DataDirectory> {
    let place = DiskOrigin::Directory {
        path: entry.path.clone(),
        settings: Settings {
            direct_io: config.direct_io,
            threads: config.io_threads_per_disk as usize,
            hang_after: config.disk_hang_after.get(),
        },
        mounts: Mounts(config.mounts_dir.clone()),
        beside: config.beside.clone(),
    };
    DataDirectory::new(number, place, entry.capacity_bytes)
}

/// Opens the store on the disks that answer in time.
pub(super) async fn open(
    config: &StoreConfig,
    identity: Identity,
    clock: Clock,
    random: Random,
    slots: Vec<Arc<DataDirectory>>,
) -> (Arc<StoreState>, Vec<Recovered>) {
    let inner = Arc::new(StoreState {
        config: config.clone(),
        clock,
        runtime: tokio::runtime::Handle::current(),
        identity,
        random,
        index: Arc::new(Index::default()),
        slots: Directories::new(slots),
        added: Notify::new(),
        read_buffers: BufferPool::new(config.read_buffer_bytes_max),
        trailers: Cache::new(TRAILERS_CACHED_MAX),
        epoch: Mutex::default(),
        closed: AtomicBool::new(false),
        tasks: Mutex::default(),
        draining: Mutex::default(),
        lost: Mutex::default(),
    });
    inner.index.write(|content| {
        for slot in inner.slots.iter() {
            content.disk(slot.number).held = Some(NOT_RESPONDING.to_owned());
        }
    });
    let opened = inner.open_disks().await;
    let converting: Vec<_> = inner.slots.iter().filter(|slot| slot.is_converting()).collect();
    let reports = inner.recover_disks(opened).await;
    // Wait for the disks that are being encrypted. If this node reported ready without them, a rolling restart would
    // stop the next node, and two replicas of a chunk could be offline at once.
    for slot in converting {
        drop(slot.lock_recovery().await);
    }
    (inner, reports)
}

/// Runs `works` concurrently and returns the results of those that finish within `limit`. The others keep running, and
/// their results are passed to `late`.
async fn join_within<T, F>(
    clock: &Clock,
    limit: Duration,
    works: impl Iterator<Item = impl Future<Output = T> + Send + 'static>,
    late: impl Fn(T) -> F + Clone + Send + Sync + 'static,
) -> Vec<T>
where
    T: Send + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    let (result, mut results) = mpsc::channel(1);
    for work in works {
        let (result, late) = (result.clone(), late.clone());
        task::spawn(async move {
            if let Err(unclaimed) = result.send(work.await).await {
                late(unclaimed.0).await;
            }
        });
    }
    drop(result);
    let mut done = Vec::new();
    let _ = clock
        .timeout(limit, async {
            while let Some(one) = results.recv().await {
                done.push(one)
            }
        })
        .await;
    results.close();
    while let Some(one) = results.recv().await {
        done.push(one);
    }
    done
}

/// Merges the recovered disks into one index. A tombstone on any disk applies to the replica's record on every disk.
pub(super) fn merge(content: &mut Content, mut all: Vec<(DiskNumber, &mut RecoveredDisk)>) {
    for (number, loaded) in &mut all {
        let number = *number;
        content.disks.insert(number, std::mem::take(&mut loaded.content));
        let records = std::mem::take(&mut loaded.records);
        let Content { records: merged, disks, suspects, .. } = &mut *content;
        let own = disks.entry(number).or_default();
        merged.merge(records, |replica, entry, is_twice| {
            let bytes = own.allocated_bytes(replica, entry.extent);
            if let Some(segment) = own.segments.get_mut(&entry.segment) {
                if is_twice {
                    // This record is a duplicate. Keep its segment, and make the next start scan the record again.
                    segment.sealed = false;
                    segment.end = segment.end.min(entry.extent.offset());
                } else {
                    segment.records += 1;
                    segment.bytes += bytes;
                }
            }
            if is_twice {
                loaded.report_problem(format!(
                    "replica {replica} is stored on two disks; the copy on this disk is ignored"
                ));
            } else if entry.state == State::Suspect {
                suspects.insert(replica);
            }
        });
    }
    for (number, loaded) in &mut all {
        for note in std::mem::take(&mut loaded.notes) {
            content.apply(*number, note);
        }
    }
    let dropped: Vec<_> = content
        .records
        .iter()
        .filter(|(replica, entry)| entry.state == State::Dropped || content.has_tombstone(*replica))
        .map(|(replica, entry)| (*replica, *entry))
        .collect();
    for (replica, found) in dropped {
        if let Some(entry) = content.records.get_mut(replica) {
            entry.state = State::Dropped;
        }
        content.suspects.remove(&replica);
        content.disk(found.disk).add_dropped(replica, &found);
    }
    for (number, loaded) in all {
        let own = || content.records.iter().map(|(_, entry)| entry).filter(|entry| entry.disk == number);
        loaded.report.records = own().filter(|entry| entry.state == State::Stored).count() as u64;
        loaded.report.suspects = own().filter(|entry| entry.state == State::Suspect).count() as u64;
        let missing = std::mem::take(&mut loaded.missing);
        let lost = missing.into_iter().filter(|replica| !content.has_tombstone(*replica));
        loaded.report.lost = lost.collect();
    }
}

impl DiskHandle {
    /// Reclaims records that an earlier process dropped, and checkpoints the recovered index. Maintenance retries on
    /// failure.
    pub(super) async fn tidy_after_recovery(&self) {
        reclaim::punch_dropped(&self.disk).await;
        if let Err(error) = self.checkpoint().await {
            let disk = self.disk.disk.describe();
            tracing::warn!(disk, %error, "failed to write a checkpoint after recovery; maintenance retries");
        }
    }

    /// Continues the numbering of the journals and checkpoints that recovery found. Must run before the index declares
    /// the disk writable, because the store never appends to a journal of an earlier process.
    pub(super) fn resume_numbering(&self, loaded: &RecoveredDisk) {
        self.disk.raise_next_journal(loaded.next_journal);
        *self.checkpoints.lock() = loaded.checkpoints.clone();
    }
}

impl StoreState {
    /// Opens all disks and attaches those that answer in time. The others are attached and recovered when they answer.
    async fn open_disks(self: &Arc<Self>) -> Vec<(DiskHandle, bool, OwnedMutexGuard<()>)> {
        let opening = self.slots.iter().map(|slot| {
            let (this, slot) = (Arc::clone(self), Arc::clone(slot));
            async move {
                let recovery_lock = slot.lock_recovery().await;
                let opened = this.open_disk(&slot).await;
                (slot, opened, recovery_lock)
            }
        });
        let this = Arc::clone(self);
        let late = move |(slot, opened, recovery_lock): (Arc<DataDirectory>, OpenResult, OwnedMutexGuard<()>)| {
            let this = Arc::clone(&this);
            async move {
                if let Some((handle, _)) = this.attach(&slot, opened) {
                    this.recover(handle).await;
                }
                drop(recovery_lock);
            }
        };
        let mut answered = join_within(&self.clock, ANSWER_MAX, opening, late).await;
        // Sorted so that, if two directories are copies of one disk, every start picks the same one.
        answered.sort_by_key(|(slot, ..)| slot.number);
        for slot in self.slots.iter().filter(|slot| !slot.is_converting()) {
            if !answered.iter().any(|(known, ..)| known.number == slot.number) {
                tracing::error!(disk = slot.path(), "the disk is not responding; starting the store without it");
            }
        }
        let attached = answered.into_iter().filter_map(|(slot, opened, recovery_lock)| {
            let (handle, is_new) = self.attach(&slot, opened)?;
            Some((handle.clone(), is_new, recovery_lock))
        });
        attached.collect()
    }

    /// Recovers the attached disks. Those that finish in time are merged into the index together; the others are merged
    /// one by one when they finish.
    async fn recover_disks(self: &Arc<Self>, attached: Vec<(DiskHandle, bool, OwnedMutexGuard<()>)>) -> Vec<Recovered> {
        let loading = attached.into_iter().map(|(handle, is_new, recovery_lock)| async move {
            let disk = &handle.disk;
            let loaded = load(&disk.disk, disk.owner, disk.number, is_new).await;
            (handle, loaded, recovery_lock)
        });
        let this = Arc::clone(self);
        let late = move |(handle, loaded, recovery_lock): (DiskHandle, RecoveredDisk, OwnedMutexGuard<()>)| {
            let this = Arc::clone(&this);
            async move {
                this.readmit(&handle, loaded).await;
                drop(recovery_lock);
            }
        };
        let mut all = join_within(&self.clock, RECOVERY_MAX, loading, late).await;
        all.sort_by_key(|(handle, ..)| handle.disk.number);
        for (handle, loaded, _) in &all {
            handle.resume_numbering(loaded);
        }
        self.index.write(|content| {
            merge(content, all.iter_mut().map(|(handle, loaded, _)| (handle.disk.number, loaded)).collect());
        });
        for (handle, loaded, _) in &all {
            self.update_usage_and_epoch(handle, loaded);
        }
        let handles: Vec<DiskHandle> = all.iter().map(|(handle, ..)| handle.clone()).collect();
        let reports = all.into_iter().map(|(_, loaded, _)| loaded.report).collect();
        let tidying = handles.into_iter().map(|handle| async move {
            handle.disk.refresh_free_space().await;
            handle.tidy_after_recovery().await;
        });
        join_within(&self.clock, ANSWER_MAX, tidying, |()| std::future::ready(())).await;
        reports
    }

    /// Opens the disk of `slot`, checks its owner, and unlocks it.
    pub(super) async fn open_disk(&self, slot: &DataDirectory) -> OpenResult {
        let (disk, beside) = slot.open().await.map_err(|error| (None, error))?;
        let claimed = async {
            let (owner, is_new) = claim(&disk, self.identity, &self.random).await?;
            slot.with_mounts(Mounts::record_mount_point).await;
            Ok(OwnDisk { disk: unlock(slot, &disk, owner, self.config.keys.as_ref()).await?, beside, owner, is_new })
        };
        claimed.await.map_err(|error| (Some(disk), error))
    }

    /// Starts the tasks of an opened disk. Returns the disk's handle and whether the disk is new. The disk accepts no
    /// changes until its recovery is merged into the index. Returns `None` if the disk cannot be used, and records the
    /// reason in the slot.
    pub(super) fn attach<'a>(&self, slot: &'a DataDirectory, opened: OpenResult) -> Option<(&'a DiskHandle, bool)> {
        // This lock is held until the function returns, so that two copies of one disk are not attached at the same
        // time.
        let mut tasks = self.tasks.lock();
        let opened = opened.and_then(|own| match self.check_new(&own) {
            Ok(()) => Ok(own),
            Err(error) => Err((Some(own.disk), error)),
        });
        let (held, taken) = match opened {
            Ok(own) => {
                let is_new = own.is_new;
                let handle = self.start(slot, own, &mut tasks);
                ("it has not been read yet".to_owned(), Some((slot.attach(handle), is_new)))
            }
            Err((disk, error)) => (slot.mark_offline(disk.as_ref(), error), None),
        };
        // The directory may have been removed from the configuration while it was being opened.
        let is_released = slot.is_released();
        if is_released {
            slot.release();
        }
        self.index.write(|content| content.disk(slot.number).held = Some(held).filter(|_| !is_released));
        taken.filter(|_| !is_released)
    }

    /// Fails if the store is closed or already uses a copy of this disk.
    fn check_new(&self, own: &OwnDisk) -> Result<(), Error> {
        self.check_open()?;
        match self.disks().find(|other| other.disk.owner.disk == own.owner.disk) {
            None => Ok(()),
            Some(twin) => Err(Error::Directory {
                path: own.disk.describe().into(),
                reason: format!(
                    "it is a copy of {}, which is in use (both are disk {}); remove the outdated one from store.directories",
                    twin.disk.disk.describe(),
                    own.owner.disk
                ),
            }),
        }
    }

    fn start(&self, slot: &DataDirectory, own: OwnDisk, tasks: &mut Vec<JoinHandle<()>>) -> DiskHandle {
        let reserve = self.config.reserve_bytes;
        let disk = Arc::new(StoreDisk::new(
            slot.number,
            own.owner,
            own.disk,
            Space::new(slot.capacity, reserve, own.beside, self.clock.clone()),
            Arc::clone(&self.index),
            self.random.clone(),
            &self.config,
        ));
        let stop = Shutdown::new();
        let (journal, journal_task) = Journal::start(Arc::clone(&disk), stop.clone());
        let (batcher, batcher_task) = SmallRecordBatcher::start(Arc::clone(&disk), stop.clone());
        tasks.extend([journal_task, batcher_task]);
        DiskHandle {
            journal,
            batcher,
            stop,
            disk,
            checkpoints: Arc::default(),
            checkpoint_permit: Arc::new(Semaphore::new(1)),
        }
    }

    /// Updates the disk's used space and the store's highest epoch from the recovered index.
    pub(super) fn update_usage_and_epoch(&self, handle: &DiskHandle, loaded: &RecoveredDisk) {
        let disk = &handle.disk;
        let (used, epoch) = self.index.read(|content| {
            let own = content.disks.get(&disk.number);
            own.map_or_else(Default::default, |own| (own.bytes(), own.epoch))
        });
        disk.space.set_used(used + loaded.other_bytes);
        let mut highest = self.epoch.lock();
        *highest = (*highest).max(epoch);
    }
}
