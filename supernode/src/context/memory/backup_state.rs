//! The soft state of backups on one supernode.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::ids::ClusterId;
use common::time::Instant;
use parking_lot::Mutex;
use proto::backup::v1::BackupStatus;
use proto::control::RemoteGroup;
use proto::tier::v1::Location;
use raft_server::backup::exports::Exports;
use s3_client::owner::Refresh;

#[derive(Default)]
pub(crate) struct BackupState {
    pub(crate) exports: Exports,
    /// Caches the last known leader of each cluster.
    pub(crate) clusters: Mutex<BTreeMap<ClusterId, Arc<RemoteGroup>>>,
    /// Caches the last known leader of each shard, by store id and index.
    pub(crate) shards: Mutex<BTreeMap<(u64, u32), Arc<RemoteGroup>>>,
    /// Guards why the last scheduled backup could not be stored; empty if it could.
    pub(crate) problem: Mutex<String>,
    /// Why the last backup could not be copied to its tier, if the copy failed.
    pub(crate) tier_problem: Mutex<Option<String>>,
    /// Guards, for the metrics, whether each key-value store is stranded.
    pub(crate) stranded_stores: Mutex<BTreeMap<String, bool>>,
    /// Guards, for the metrics, the number of unconfirmed divergences.
    pub(crate) divergences: Mutex<usize>,
    /// The warnings from the last pruning of the backups in the tier.
    pub(crate) tier_warnings: Mutex<Vec<String>>,
    /// Guards the last check of each tier's secret, by tier id.
    pub(crate) tier_secrets: Mutex<BTreeMap<u64, SecretCheck>>,
    /// Guards the first refresh that a takeover has seen of each group, with the time, by tier id and group.
    pub(crate) tier_refreshes: Mutex<BTreeMap<(u64, ClusterId), (Refresh, Instant)>>,
    /// Guards the status that the metrics show.
    pub(crate) last_status: Mutex<Option<BackupStatus>>,
}

/// A check that a tier's S3 bucket has a copy of the tier's secret.
pub(crate) struct SecretCheck {
    pub(crate) location: Location,
    /// The time of the next check.
    pub(crate) due: Instant,
    pub(crate) problem: Option<String>,
}
