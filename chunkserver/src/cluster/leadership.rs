//! A leader's soft state, which is not in the log. [`Nodes`], [`Uploads`] and [`Repairs`] each own a part of it, and
//! keep their locks private.
//!
//! Invariant (P7): there is one [`Leadership`] per epoch. It is created when the epoch begins and discarded when the
//! epoch ends. Every order based on this state is committed under that epoch or carries the epoch. Attempt ids need no
//! commit, because an epoch has a single leader, which assigns them from in-memory counters.
//!
//! Lock order: two asynchronous locks are held across commits, and come first: the turn to pick repair work, and the
//! reserved upload numbers. No task holds both. Of all other locks of a leadership, a task holds at most one at a time,
//! and never across an await.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use common::ids::{Epoch, UploadId};
use common::time::Instant;
use parking_lot::{Mutex, RwLock};
use proto::backup::v1::HistoryMark;
use proto::bulk::grant::DataPlaneKeys;
use proto::names::v1::ClusterStatus;
use proto::registry::v1::OrderOutcome;
use raft_server::witness::Witness;
use tokio::sync::{Notify, watch};

use super::core::strays::Strays;
use super::core::version_reads::VersionReads;
use super::core::write_quota::QuotaLimits;
use super::nodes::Nodes;
use super::publish::unpublished::PublishQueue;
use super::repair::repairs::Repairs;
use super::space::SpaceDemand;
use super::tier_health::TierHealth;
use super::uploads::Uploads;

/// One epoch in which this process leads.
#[derive(Default)]
pub(crate) struct Leadership {
    pub(crate) epoch: Epoch,
    pub(crate) since: Instant,
    pub(crate) unpublished: PublishQueue,
    /// Notified when there is something to reclaim.
    pub(crate) reclaimable: Arc<Notify>,
    /// Whether the supernodes' last reply said that they have small files to move to this cluster.
    pub(crate) moves_wait: AtomicBool,
    /// Whether the supernodes' last reply said that files are copied between clusters.
    pub(crate) replicates: watch::Sender<bool>,
    /// Whether the supernodes' last reply said that they hold patches.
    pub(crate) has_patches: watch::Sender<bool>,
    pub(crate) nodes: Nodes,
    pub(crate) uploads: Uploads,
    pub(crate) repairs: Repairs,
    pub(crate) space: SpaceDemand,
    /// Guards the outcomes of the recent administrator orders. The last one is reported to the supernodes.
    pub(crate) recent_orders: Mutex<VecDeque<OrderOutcome>>,
    /// Guards the state of the cluster, as last reported to the supernodes.
    pub(crate) last_status: Mutex<ClusterStatus>,
    /// Guards the ids of the dropped key-value stores that the next heartbeat acknowledges.
    pub(crate) stores_dropped: Mutex<Vec<u64>>,
    /// Guards the number of replicas that each key-value store should reach under automatic durability, by store id.
    pub(crate) store_replicas: Mutex<BTreeMap<u64, u32>>,
    pub(crate) names_witness: Mutex<Witness>,
    /// The supernodes' mark after the latest publication, until it is committed.
    pub(crate) published_mark: Mutex<Option<HistoryMark>>,
    /// The ids of the divergences that an administrator has confirmed last.
    pub(crate) confirmed_divergences: Mutex<Vec<u64>>,
    /// Guards the state that the tiers' workers share with the request handlers.
    pub(crate) tiers: Mutex<TierHealth>,
    /// Guards the replicas that belong to no manifest after a rebuild of the group.
    pub(crate) strays: Mutex<Strays>,
    /// Guards the progress of the reads that the supernodes have asked for.
    pub(crate) version_reads: Mutex<VersionReads>,
    keys: RwLock<Arc<DataPlaneKeys>>,
}

impl Leadership {
    /// Creates the state for a new epoch. The tables may already have rows for uploads up to `rows_up_to`.
    pub(crate) fn new(
        epoch: Epoch,
        since: Instant,
        keys: DataPlaneKeys,
        rows_up_to: UploadId,
        write_terms: QuotaLimits,
    ) -> Self {
        let uploads = Uploads::new(epoch, rows_up_to, write_terms);
        Self { epoch, since, uploads, keys: RwLock::new(Arc::new(keys)), ..Self::default() }
    }

    /// Returns all data-plane keys that the log keeps, the current one first.
    pub(crate) fn keys(&self) -> Arc<DataPlaneKeys> {
        Arc::clone(&self.keys.read())
    }

    pub(crate) fn replace_keys(&self, keys: DataPlaneKeys) {
        *self.keys.write() = Arc::new(keys);
    }
}
