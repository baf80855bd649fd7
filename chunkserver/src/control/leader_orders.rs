//! Executes the orders in heartbeat replies in separate tasks, so that a hung fsync or hole punch does not delay
//! heartbeats.
//!
//! Invariants: there is at most one task per disk, so pending work is bounded (P10) and a hung disk does not delay
//! others. An order for a busy disk is not queued, because the leader repeats each order until it is reported as done.
//! The store drops nothing before the order's epoch is durable (P7). A drop is reported only after the attempt to free
//! its space. Otherwise that space would count neither as free nor as being reclaimed, and trash would be purged for it
//! (P6).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::error::Kind;
use common::ids::{DiskId, Epoch, ReplicaId};
use common::task;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::data_plane::server::DataPlane;
use chunkstore::Store;

#[derive(Clone)]
pub(crate) struct OrderExecutor(Arc<Inner>);

struct Inner {
    store: Store,
    /// Throttles verifications under client load. `None`: they run at full speed.
    plane: Option<DataPlane>,
    /// Guards the work in progress and the results to report.
    state: Mutex<State>,
    /// Notified when there is something to report.
    progress: Notify,
}

#[derive(Default)]
struct State {
    /// Dropped and not reported yet.
    dropped: BTreeSet<ReplicaId>,
    /// Verified and not reported yet.
    verified: BTreeSet<ReplicaId>,
    /// Those of `verified` that were not found intact.
    failed: BTreeSet<ReplicaId>,
    /// Found missing during verification, and not reported yet.
    missing: BTreeSet<ReplicaId>,
    /// Work that has a running task, and the replicas that this task drops.
    in_progress: BTreeMap<Work, BTreeSet<ReplicaId>>,
    /// The last epoch that was logged as not persisted on any disk.
    unpersisted: Epoch,
}

/// A unit of work that only one task may do at a time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Work {
    PersistEpoch,
    DropOn(DiskId),
    /// `None` stands for replicas that are not on any disk in use.
    VerifyOn(Option<DiskId>),
}

/// Permits one task to do `work`. Dropping the permit, even during a panic, lets another task do the work.
struct WorkPermit {
    inner: Arc<Inner>,
    work: Work,
}

impl Drop for WorkPermit {
    fn drop(&mut self) {
        self.inner.state.lock().in_progress.remove(&self.work);
    }
}

impl OrderExecutor {
    pub(crate) fn new(store: Store, plane: Option<DataPlane>) -> Self {
        Self(Arc::new(Inner { store, plane, state: Mutex::default(), progress: Notify::new() }))
    }

    /// Starts to make `epoch` durable, so that a restarted node refuses the orders of earlier leaders.
    pub(crate) fn persist_epoch(&self, epoch: Epoch) {
        if epoch > self.0.store.epoch()
            && let Some(permit) = self.0.try_acquire(Work::PersistEpoch)
        {
            task::spawn(persist(permit, epoch));
        }
    }

    /// Starts to carry out a drop order. Skips disks that are busy with an earlier order.
    pub(crate) fn drop_replicas(&self, epoch: Epoch, replicas: &[ReplicaId]) {
        let mut drops = self.0.store.split_drops(replicas);
        for dropping in self.0.state.lock().in_progress.values() {
            drops.done.retain(|replica| !dropping.contains(replica));
        }
        if !drops.done.is_empty() {
            self.0.state.lock().dropped.extend(drops.done);
            self.0.progress.notify_one();
        }
        for (disk, replicas) in drops.by_disk {
            if let Some(permit) = self.0.try_acquire(Work::DropOn(disk)) {
                self.0.state.lock().in_progress.insert(permit.work, replicas.iter().copied().collect());
                task::spawn(execute_drops(permit, disk, epoch, replicas));
            }
        }
    }

    /// Starts to verify replicas, sequentially on each disk. The store marks damaged records.
    pub(crate) fn verify_replicas(&self, replicas: &[ReplicaId]) {
        let by_disk = self.0.store.split_drops(replicas).by_disk;
        let on_disks: BTreeSet<ReplicaId> = by_disk.values().flatten().copied().collect();
        let others = replicas.iter().filter(|replica| !on_disks.contains(replica)).copied().collect();
        let parts = by_disk.into_iter().map(|(disk, replicas)| (Some(disk), replicas));
        for (disk, replicas) in parts.chain([(None, others)]).filter(|(_, replicas)| !replicas.is_empty()) {
            if let Some(permit) = self.0.try_acquire(Work::VerifyOn(disk)) {
                task::spawn(verify(permit, replicas));
            }
        }
    }

    /// Returns the replicas that were verified and are not reported yet.
    pub(crate) fn unreported_verifications(&self) -> Vec<ReplicaId> {
        self.0.state.lock().verified.iter().copied().collect()
    }

    /// Returns the unreported verifications that did not find the replica intact.
    pub(crate) fn failed_verifications(&self) -> Vec<ReplicaId> {
        self.0.state.lock().failed.iter().copied().collect()
    }

    /// Takes the replicas that verification found missing.
    pub(crate) fn take_missing(&self) -> BTreeSet<ReplicaId> {
        std::mem::take(&mut self.0.state.lock().missing)
    }

    /// Records that the leader knows that `replicas` were verified.
    pub(crate) fn ack_verifications(&self, replicas: &[ReplicaId]) {
        let mut state = self.0.state.lock();
        for replica in replicas {
            state.verified.remove(replica);
            state.failed.remove(replica);
        }
    }

    /// Returns at most `limit` replicas whose tombstones are durable and not reported yet.
    pub(crate) fn unreported_drops(&self, limit: usize) -> Vec<ReplicaId> {
        self.0.state.lock().dropped.iter().take(limit).copied().collect()
    }

    /// Records that the leader has committed the drops of `replicas`. Returns whether there are more to report.
    pub(crate) fn ack_drops(&self, replicas: &[ReplicaId]) -> bool {
        let mut state = self.0.state.lock();
        for replica in replicas {
            state.dropped.remove(replica);
        }
        !state.dropped.is_empty()
    }

    /// Waits until there is something new to report.
    pub(crate) async fn wait_for_progress(&self) {
        self.0.progress.notified().await;
    }
}

impl Inner {
    /// Returns `None` if another task is already doing `work`.
    fn try_acquire(self: &Arc<Self>, work: Work) -> Option<WorkPermit> {
        let mut state = self.state.lock();
        let Entry::Vacant(entry) = state.in_progress.entry(work) else { return None };
        entry.insert(BTreeSet::new());
        Some(WorkPermit { inner: Arc::clone(self), work })
    }
}

async fn persist(permit: WorkPermit, epoch: Epoch) {
    let inner = &permit.inner;
    if let Err(error) = inner.store.raise_epoch(epoch).await {
        let mut state = inner.state.lock();
        if epoch > state.unpersisted {
            state.unpersisted = epoch;
            tracing::warn!(%epoch, %error, "cannot carry out drops: no disk has persisted the leader's epoch");
        }
    }
}

async fn verify(permit: WorkPermit, replicas: Vec<ReplicaId>) {
    let inner = &permit.inner;
    for replica in replicas {
        if inner.state.lock().verified.contains(&replica) {
            continue;
        }
        let verifying = inner.store.verify(replica);
        let found = match &inner.plane {
            Some(plane) => plane.copy_pace().read_step(plane.clock(), verifying).await,
            None => verifying.await,
        };
        if let Err(error) = &found {
            tracing::warn!(%replica, %error, "a replica failed its verification");
            inner.state.lock().failed.insert(replica);
        }
        let is_missing = found.is_err_and(|error| matches!(error.kind(), Kind::NotFound | Kind::Conflict));
        let mut state = inner.state.lock();
        state.verified.insert(replica);
        if is_missing {
            state.missing.insert(replica);
        }
    }
    inner.progress.notify_one();
}

async fn execute_drops(permit: WorkPermit, disk: DiskId, epoch: Epoch, replicas: Vec<ReplicaId>) {
    let inner = &permit.inner;
    match inner.store.drop_on(disk, epoch, &replicas).await {
        Ok(()) => {
            tracing::info!(replicas = replicas.len(), %disk, %epoch, "dropped replicas by order of the leader");
            inner.store.punch_dropped(disk).await;
            inner.state.lock().dropped.extend(replicas);
            inner.progress.notify_one();
        }
        Err(error) => {
            // The store has logged the error already.
            tracing::debug!(%disk, %epoch, %error, "cannot carry out a drop order");
        }
    }
}

#[cfg(test)]
mod tests;
