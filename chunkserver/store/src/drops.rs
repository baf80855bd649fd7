//! Destructive orders of the cluster leader: drops, and the epochs that fence them.
//!
//! Invariant (P6, P7): an order takes effect only after its epoch is durable here, and never if a higher epoch has
//! been seen. A drop takes effect, and is acknowledged, only after its tombstone is durable. An acknowledged drop is
//! final.
//!
//! Each disk carries out its own part of an order: a disk that refuses writes or hangs delays only its own drops.

use std::collections::BTreeMap;

use common::fail;
use common::ids::{DiskId, Epoch, ReplicaId};
use common::task;
use futures::future::join_all;
use tokio::task::JoinSet;

use super::disk::ANSWER_MAX;
use super::disk_handle::DiskHandle;
use super::error::Error;
use super::index::{DiskNumber, JournalEntry};
use super::reclaim;
use super::store_state::StoreState;

/// The maximum number of replicas in one order.
pub const DROPS_PER_ORDER_MAX: usize = 10_000;

const NOTE_DROPS: &str = "persist tombstones";

/// How long to wait for the other disks once the first disk has persisted an epoch.
const EPOCH_GRACE: std::time::Duration = std::time::Duration::from_millis(500);

/// A drop order, grouped by the disks that carry it out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Drops {
    /// Replicas whose tombstones are durable already.
    pub done: Vec<ReplicaId>,
    /// The other replicas, grouped by the disk that holds their record or will hold their tombstone.
    pub by_disk: BTreeMap<DiskId, Vec<ReplicaId>>,
}

impl StoreState {
    pub(super) async fn raise_epoch(&self, epoch: Epoch) -> Result<(), Error> {
        let highest = *self.epoch.lock();
        if epoch < highest {
            return Err(Error::Stale { epoch, highest });
        }
        if epoch == highest && self.is_durable(epoch) {
            return Ok(());
        }
        if self.disks().next().is_none() {
            // Without disks there is nothing to destroy. A disk that is attached later persists the epoch before it
            // carries out orders.
            let mut highest = self.epoch.lock();
            *highest = (*highest).max(epoch);
            return Ok(());
        }
        // Persist the epoch on every writable disk: if only one disk had it, the failure of that disk would lose it.
        let mut raising = JoinSet::new();
        for handle in self.disks() {
            let journal = handle.journal.clone();
            let append = async move { journal.append(vec![JournalEntry::Epoch(epoch)]).await };
            raising.spawn_on(task::boxed(append), &self.runtime);
        }
        let first = self.clock.timeout(ANSWER_MAX, first_success(&mut raising)).await;
        first.unwrap_or_else(|| Err(Error::Unwritable { reason: "its disks are not responding".to_owned() }))?;
        let others = async { while raising.join_next().await.is_some() {} };
        // One durable copy is enough. A disk that hangs persists the epoch later or never.
        let _ = self.clock.timeout(EPOCH_GRACE, others).await;
        raising.detach_all();
        let mut highest = self.epoch.lock();
        *highest = (*highest).max(epoch);
        Ok(())
    }

    /// Whether a recovered disk has persisted `epoch`. Unrecovered disks do not count, because their epoch may have
    /// been read from a cache rather than from the medium.
    fn is_durable(&self, epoch: Epoch) -> bool {
        self.index.read(|content| {
            let mut recovered = content.disks.values().filter(|own| own.held.is_none());
            recovered.any(|own| own.epoch >= epoch)
        })
    }

    pub(super) async fn drop_replicas(&self, epoch: Epoch, replicas: &[ReplicaId]) -> Result<Dropped, Error> {
        if replicas.len() > DROPS_PER_ORDER_MAX {
            let reason = format!("an order drops at most {DROPS_PER_ORDER_MAX} replicas");
            return Err(Error::Invalid { reason });
        }
        self.check_open()?;
        self.raise_epoch(epoch).await?;
        let drops = self.split_drops(replicas);
        let parts = drops.by_disk.into_iter().map(|(disk, replicas)| async move {
            let outcome = self.drop_on(disk, epoch, &replicas).await;
            if outcome.is_ok() {
                self.punch_dropped(disk).await;
            }
            (replicas, outcome)
        });
        let mut dropped = Dropped { replicas: drops.done, ..Dropped::default() };
        for (replicas, outcome) in join_all(parts).await {
            match outcome {
                Ok(()) => dropped.replicas.extend(replicas),
                Err(error) => {
                    dropped.left += replicas.len();
                    dropped.failure = dropped.failure.or(Some(error));
                }
            }
        }
        Ok(dropped)
    }

    /// Persists the tombstones of `replicas` on `disk`.
    pub(super) async fn drop_on(&self, disk: DiskId, epoch: Epoch, replicas: &[ReplicaId]) -> Result<(), Error> {
        self.check_open()?;
        self.raise_epoch(epoch).await?;
        fail::point("replica.tombstoned:before");
        let notes = replicas.iter().map(|replica| JournalEntry::Tombstone(*replica)).collect();
        let handle = self.handle_of(disk)?;
        match handle.journal.append(notes).await {
            Ok(()) => handle.disk.log_success(NOTE_DROPS),
            Err(error) => {
                // The leader repeats its order with every heartbeat, so log only the first failure.
                handle.disk.log_failure(NOTE_DROPS, &error);
                return Err(error);
            }
        }
        fail::point("replica.tombstoned:after");
        Ok(())
    }

    /// Reclaims the bytes of dropped records on `disk`. If the disk refuses, maintenance retries later.
    pub(super) async fn punch_dropped(&self, disk: DiskId) {
        if let Ok(handle) = self.handle_of(disk) {
            reclaim::punch_dropped(&handle.disk).await;
        }
    }

    /// Groups a drop order by disk. Tombstones of unknown replicas go to the first writable disk.
    pub(super) fn split_drops(&self, replicas: &[ReplicaId]) -> Drops {
        let healthy = self.disks().find(|handle| handle.disk.refusal_reason().is_none());
        let fallback = healthy.map_or(DiskNumber(0), |handle| handle.disk.number);
        let mut drops = Drops::default();
        self.index.read(|content| {
            for replica in replicas {
                if content.has_tombstone(*replica) {
                    drops.done.push(*replica);
                    continue;
                }
                let record = content.records.get(*replica).map(|entry| entry.disk);
                let number = record.or_else(|| content.writing.get(replica).copied());
                if let Ok(handle) = self.handle(number.unwrap_or(fallback)) {
                    let of_disk = drops.by_disk.entry(handle.disk.owner.disk);
                    of_disk.or_default().push(*replica);
                }
            }
        });
        drops
    }

    pub(super) fn handle_of(&self, disk: DiskId) -> Result<&DiskHandle, Error> {
        let found = self.disks().find(|handle| handle.disk.owner.disk == disk);
        found.ok_or(Error::Closed)
    }
}

/// Waits until one task succeeds. Returns the last error if none does.
async fn first_success(tasks: &mut JoinSet<Result<(), Error>>) -> Result<(), Error> {
    let mut failure = Error::Closed;
    while let Some(ended) = tasks.join_next().await {
        match ended {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => failure = error,
            // The store's runtime is shutting down.
            Err(_) => {}
        }
    }
    Err(failure)
}

/// The result of a drop order.
#[derive(Debug, Default)]
pub struct Dropped {
    /// The replicas with durable tombstones.
    pub replicas: Vec<ReplicaId>,
    /// The number of replicas that have no tombstone because their disks refused the write.
    pub left: usize,
    /// The first error from a disk that refused the write.
    pub failure: Option<Error>,
}
