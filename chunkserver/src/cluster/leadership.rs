//! A leader's soft state, which is not in the log: the last heartbeat and load of each node, and the uploads in
//! progress.
//!
//! Invariant (P7): there is one [`Leadership`] per epoch. It is created when the epoch begins and discarded when the
//! epoch ends. Every order based on this state is committed under that epoch or carries the epoch. Attempt ids need no
//! commit, because an epoch has a single leader, which assigns them from in-memory counters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use common::ids::{AttemptId, Epoch, UploadId, UserId};
use common::random::Random;
use common::time::Instant;
use parking_lot::{Mutex, RwLock};
use proto::bulk::grant::DataPlaneKeys;
use proto::names::v1::ClusterStatus;
use proto::registry::v1::OrderOutcome;
use service::open_uploads::ReservedNumbers;
use tokio::sync::Notify;

use super::core::reported_copies::ReportedCopies;
use super::core::strays::Strays;
use super::core::write_quota::{self, WriteQuota};
use super::nodes::Nodes;
use super::open_uploads::KnownUploads;
use super::publish::unpublished::PublishQueue;
use super::repair::repairs::Repairs;
use super::tier_health::TierHealth;

/// Each user gets a range of 2^40 attempt numbers. There are 2^24 such ranges.
const ATTEMPTS_PER_USER_BITS: u32 = 40;

/// One epoch in which this process leads.
pub(crate) struct Leadership {
    pub(crate) epoch: Epoch,
    pub(crate) since: Instant,
    pub(crate) unpublished: PublishQueue,
    /// Notified when there is something to reclaim.
    pub(crate) reclaimable: Arc<Notify>,
    /// Whether the supernodes' last reply said that they have small files to move to this cluster.
    pub(crate) moves_wait: AtomicBool,
    /// Whether the supernodes' last reply said that files are copied between clusters.
    pub(crate) replicates: AtomicBool,
    /// Guards the number of the last attempt of each user.
    attempts: Mutex<BTreeMap<UserId, u64>>,
    pub(crate) nodes: Nodes,
    pub(crate) uploads: KnownUploads,
    pub(crate) repairs: Repairs,
    /// Guards the outcome of the last administrator order.
    pub(crate) last_order: Mutex<OrderOutcome>,
    /// Guards the state of the cluster, as last reported to the supernodes.
    pub(crate) last_status: Mutex<ClusterStatus>,
    /// Guards the ids of the dropped key-value stores that the next heartbeat acknowledges.
    pub(crate) stores_dropped: Mutex<Vec<u64>>,
    /// Guards the state that the tiers' workers share with the request handlers.
    pub(crate) tiers: Mutex<TierHealth>,
    /// Guards the list of replicas that readers could not read.
    pub(crate) reported: Mutex<ReportedCopies>,
    /// Guards the replicas that belong to no manifest after a rebuild of the group.
    pub(crate) strays: Mutex<Strays>,
    /// Guards the accounts of the disk space charged to each user.
    pub(crate) write_quota: Mutex<WriteQuota>,
    /// The upload numbers that are reserved but not assigned yet.
    pub(crate) numbers: ReservedNumbers,
    keys: RwLock<Arc<DataPlaneKeys>>,
}

impl Leadership {
    /// Creates the state for a new epoch. The tables may already have rows for uploads up to `rows_up_to`.
    pub(crate) fn new(
        epoch: Epoch,
        since: Instant,
        keys: DataPlaneKeys,
        rows_up_to: UploadId,
        write_terms: write_quota::QuotaLimits,
    ) -> Self {
        Self {
            epoch,
            since,
            unpublished: PublishQueue::default(),
            reclaimable: Arc::default(),
            moves_wait: AtomicBool::new(false),
            replicates: AtomicBool::new(false),
            stores_dropped: Mutex::default(),
            tiers: Mutex::default(),
            attempts: Mutex::default(),
            nodes: Nodes::default(),
            uploads: KnownUploads::new(rows_up_to),
            repairs: Repairs::default(),
            last_order: Mutex::default(),
            last_status: Mutex::default(),
            reported: Mutex::default(),
            strays: Mutex::default(),
            write_quota: Mutex::new(WriteQuota::new(write_terms)),
            numbers: ReservedNumbers::default(),
            keys: RwLock::new(Arc::new(keys)),
        }
    }

    /// Returns an unused attempt id. Each user has a separate, randomly placed range of numbers, so that attempt ids do
    /// not reveal how much other users upload (P9).
    pub(crate) fn next_attempt(&self, user: UserId, random: &Random) -> AttemptId {
        let mut attempts = self.attempts.lock();
        let last = attempts.get(&user).copied().unwrap_or_else(|| {
            let first = || random.number() >> ATTEMPTS_PER_USER_BITS << ATTEMPTS_PER_USER_BITS;
            let is_free = |first: &u64| attempts.values().all(|last| (last ^ first) >> ATTEMPTS_PER_USER_BITS != 0);
            std::iter::repeat_with(first).find(is_free).unwrap_or_default()
        });
        attempts.insert(user, last + 1);
        AttemptId::new(self.epoch, last + 1)
    }

    /// Records that an upload has ended. The end must already be committed, because this call allows the upload's data
    /// to be dropped.
    pub(crate) fn record_upload_end(&self, upload: UploadId, now: Instant) {
        self.uploads.mark_ended(upload);
        self.write_quota.lock().record_upload_end(upload, now);
    }

    /// Returns all data-plane keys that the log keeps, the current one first.
    pub(crate) fn keys(&self) -> Arc<DataPlaneKeys> {
        Arc::clone(&self.keys.read())
    }

    pub(crate) fn replace_keys(&self, keys: DataPlaneKeys) {
        *self.keys.write() = Arc::new(keys);
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn leadership() -> Leadership {
        let (keys, terms) = (DataPlaneKeys::default(), write_quota::QuotaLimits::default());
        Leadership::new(Epoch::new(3), Instant::default(), keys, UploadId::default(), terms)
    }

    #[test]
    fn attempts_never_repeat() {
        let leadership = leadership();
        let (anna, bert, random) = (UserId::new(1), UserId::new(2), Random::seeded(1));
        let next = |user| leadership.next_attempt(user, &random).sequence();
        let (first, others, second) = (next(anna), [next(bert), next(bert)], next(anna));
        assert_eq!(second, first + 1, "ids must not reveal other users' attempts");
        assert!(others.iter().all(|other| other.abs_diff(first) > 1 << 30), "{others:?} {first}");
    }
}
