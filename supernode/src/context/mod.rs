//! The state that all requests and loops of a supernode share, and the context of one call (`call.rs`).

pub(crate) mod access_change;
pub(crate) mod affiliation;
pub(crate) mod backup_status;
pub(crate) mod batch;
pub(crate) mod call;
pub(crate) mod call_load;
pub(crate) mod clusters;
pub(crate) mod content_reply;
pub(crate) mod convert;
mod downgrade;
pub(crate) mod encryption_rule;
pub(crate) mod encryption_status;
pub(crate) mod identity;
pub(crate) mod login_session;
pub(crate) mod master_key;
pub(crate) mod memory;
pub(crate) mod names_group;
mod parking;
pub(crate) mod proposal_clock;
pub(crate) mod recalls;
pub(crate) mod request_key;
pub(crate) mod retries;
pub(crate) mod row;
mod scans;
pub(crate) mod trail;

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use common::ids::{ClusterId, Epoch};
use common::net::Network;
use common::random::Random;
use common::time::Clock;
use common::units::{ByteCount, Span};
use parking_lot::Mutex;
use proto::control::GroupClient;
use proto::error::RpcError;
use server::admission::Admission;
use server::background::PeriodicLoop;
use server::dispatch::Dispatcher;

use crate::config::Config;
use crate::context::identity::provider::Provider;
use crate::context::memory::active_users::ActiveUsers;
use crate::context::memory::audit_queue::AuditQueue;
use crate::context::memory::backup_state::BackupState;
use crate::context::memory::caller_links::CallerLinks;
use crate::context::memory::checked_logins::CheckedLogins;
use crate::context::memory::cluster_orders::ClusterOrders;
use crate::context::memory::cluster_reports::ClusterReports;
use crate::context::memory::copy_progress::CopyProgress;
use crate::context::memory::encryption_reports::EncryptionReports;
use crate::context::memory::fold_waits::FoldWaits;
use crate::context::memory::gateway_registry::GatewayRegistry;
use crate::context::memory::group_conflicts::GroupConflicts;
use crate::context::memory::key_limits::KeyLimits;
use crate::context::memory::keyring::Keyring;
use crate::context::memory::load_surveys::LoadSurveys;
use crate::context::memory::login_limits::LoginLimits;
use crate::context::memory::open_sessions::OpenSessions;
use crate::context::memory::passwords::Passwords;
use crate::context::memory::running_requests::RunningRequests;
use crate::context::memory::watch_state::WatchState;
use crate::context::names_group::NamesGroup;
use crate::core::location_map::LocationMap;
use crate::core::placement::Policy;
use crate::core::pressure::Pressure;
use crate::core::room::{Redundancy, Room};
use crate::metrics::Metrics;
use crate::model::access::expiry::DualTime;
use crate::model::access::key;
use crate::model::buckets::tolerance::ToleranceSearch;
use crate::model::clusters::allowed::AllowedClusters;
use crate::model::clusters::cluster::Cluster;
use crate::model::counter;
use crate::model::search::index::SearchIndex;
use crate::model::totals::UsageStats;

/// The permits of [`Context::patches`].
pub(crate) const PATCH_KIB_IN_FLIGHT_MAX: u32 = 512;

/// The shared state of one running supernode. It dereferences to the names group, which nearly every request and loop
/// reads or changes.
pub(crate) struct Context {
    pub(crate) config: Config,
    pub(crate) names: NamesGroup,
    pub(crate) clock: Clock,
    pub(crate) random: Random,
    pub(crate) network: Network,
    /// Keys that sign tickets.
    pub(crate) keyring: Keyring,
    /// The keys of servers whose certificates no longer count.
    pub(crate) revoked_keys: server::control::RevokedKeys,
    /// The last report of every cluster.
    pub(crate) reports: ClusterReports,
    /// Guards the recent writes of the buckets, and the trash that they must purge.
    pub(crate) pressure: Mutex<Pressure>,
    /// Wakes the loop that purges trash for the disks.
    pub(crate) purge_due: Arc<tokio::sync::Notify>,
    pub(crate) upload_reports: memory::upload_reports::UploadReports,
    pub(crate) cluster_orders: ClusterOrders,
    pub(crate) running_requests: RunningRequests,
    pub(crate) copies: CopyProgress,
    pub(crate) fold_waits: FoldWaits,
    pub(crate) conflicts: GroupConflicts,
    pub(crate) encryption: EncryptionReports,
    pub(crate) gateways: GatewayRegistry,
    pub(crate) caller_links: CallerLinks,
    pub(crate) load_surveys: LoadSurveys,
    pub(crate) unix_names: memory::unix_names::ReportedNames,
    /// Guards the clusters and the sites of the machines.
    pub(crate) locations: Mutex<LocationMap>,
    /// Upload sessions that have no row yet.
    pub(crate) sessions: OpenSessions,
    pub(crate) search_index: Arc<SearchIndex>,
    pub(crate) passwords: Passwords,
    pub(crate) logins: LoginLimits,
    /// Separate from `logins`, so that guessing the password of a share link delays no user's login.
    pub(crate) link_logins: LoginLimits,
    pub(crate) key_logins: KeyLimits,
    pub(crate) checked_logins: CheckedLogins,
    pub(crate) provider: Provider,
    /// Limits concurrent calls that wait for the identity provider, so that it cannot delay other calls.
    pub(crate) sso_logins: Admission,
    /// Limits concurrent tests of the ports of joining machines.
    pub(crate) port_checks: Admission,
    pub(crate) audit: AuditQueue,
    pub(crate) backups: BackupState,
    pub(crate) losses: WatchState,
    /// Calls the other supernodes.
    pub(crate) peers: GroupClient,
    pub(crate) dispatcher: Dispatcher,
    /// Limits concurrent client requests that may be slow.
    pub(crate) clients: Admission,
    /// Limits concurrent client requests that read a few rows. Users are served round-robin, so that one busy user
    /// barely delays the others.
    pub(crate) lookups: Admission,
    /// Like `lookups`, for requests that commit one command.
    pub(crate) changes: Admission,
    /// Limits the KiB of patches that are being committed, because the leader sends them to every member.
    pub(crate) patches: Admission,
    pub(crate) active_users: ActiveUsers,
    /// Limits concurrent requests of clusters.
    pub(crate) clusters: Admission,
    /// Limits concurrent calls that wait for an upload's outcome.
    pub(crate) waits: Admission,
    /// Limits concurrent requests that wait for the return of a delegation. They hold no other permit.
    pub(crate) parked: Admission,
    /// Limits concurrent polls of mounts that have delegations.
    pub(crate) polls: Admission,
    /// Limits concurrent polls of change feeds.
    pub(crate) watches: Admission,
    /// Limits concurrent calls that wait for a survey of the load, so that they delay no other call.
    pub(crate) load_queries: Admission,
    /// Limits concurrent requests that read many rows (`scans.rs`).
    pub(crate) scans: Admission,
    /// Like `scans`, for the directories of mounts.
    pub(crate) directory_reads: Admission,
    pub(crate) metrics: Metrics,
    /// Guards the last count of files and users.
    pub(crate) census: Mutex<Option<UsageStats>>,
    /// Guards the position and the result of the search.
    pub(crate) tolerance_search: Mutex<ToleranceSearch>,
    /// Guards the status of the tiers that the metrics show.
    pub(crate) tiers: Mutex<Vec<proto::tier::v1::TierStatus>>,
    /// Guards the status of the webhooks that the metrics show. Empty on a follower.
    pub(crate) webhooks: Mutex<Vec<proto::webhooks::v1::WebhookStatus>>,
    /// Wakes the trash expiry loop when an item is expired early.
    pub(crate) trash_due: Arc<tokio::sync::Notify>,
    /// Wakes the loop that applies history limits and lifecycle rules.
    pub(crate) expiry_due: Arc<tokio::sync::Notify>,
    /// Wakes the loop that maintains snapshots.
    pub(crate) snapshots_due: Arc<tokio::sync::Notify>,
}

impl std::fmt::Debug for Context {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Context({:?})", self.group)
    }
}

impl Deref for Context {
    type Target = NamesGroup;

    fn deref(&self) -> &NamesGroup {
        &self.names
    }
}

impl Context {
    /// Creates a background loop that uses this supernode's clock and metrics.
    pub(crate) fn periodic_loop(&self, name: &'static str, period: Duration) -> PeriodicLoop {
        PeriodicLoop::new(name, period, self.clock.clone(), self.random.clone(), self.metrics.loops.clone())
    }

    /// The current time by both clocks.
    pub(crate) fn moment(&self) -> DualTime {
        DualTime { cluster: self.now(), wall_millis: self.clock.wall().as_millis() }
    }

    /// Loads the signing keys from the local tables into the keyring.
    pub(crate) async fn load_signing_keys(&self) -> Result<(), RpcError> {
        let seeds = self.read_local(|tables| Ok(key::all(tables)?)).await?;
        self.keyring.replace_keys(&seeds);
        Ok(())
    }

    /// The lifetime of a ticket: `normal`, or less if the access depends on a grant or an access key. Nodes do not know
    /// about grants on paths, so a revocation affects a running transfer only when its ticket is renewed.
    pub(crate) fn ticket_lifetime(&self, normal: Span, delegated: bool) -> Span {
        if delegated { normal.min(self.config.timings.shared_ticket_lifetime) } else { normal }
    }

    /// The configured rules for placing new files.
    pub(crate) fn policy(&self) -> Policy {
        Policy {
            silence_max: self.config.placement.cluster_silence_max.get() + self.group.delay_allowance(),
            high_water_permille: self.config.placement.high_water_percent * 10,
        }
    }

    /// The room for new files in the `allowed` clusters. Only the leader knows it.
    pub(crate) fn room(&self, allowed: &AllowedClusters, redundancy: Redundancy) -> Option<Room> {
        let room = self.reports.room(allowed, redundancy, self.policy())?;
        Some(if self.group.check_space().is_ok() { room } else { Room { now: 0, ..room } })
    }

    /// The largest file that this group stores inline; 0 while inline storage is unavailable.
    pub(crate) fn inline_file_bytes_max(&self) -> ByteCount {
        if self.group.copies() >= 2 { self.config.limits.inline_file_bytes_max } else { ByteCount::new(0) }
    }

    /// The limit on all patches together; 0 if inline storage is turned off.
    pub(crate) fn patch_bytes_max(&self) -> u64 {
        let limits = &self.config.limits;
        let is_available = limits.inline_file_bytes_max.get() > 0 && limits.inline_total_bytes_max.get() > 0;
        if is_available { limits.patch_total_bytes_max.get() } else { 0 }
    }

    /// The total size of inline files above which the oldest files move to clusters, to make room for new files.
    pub(crate) fn inline_high_water_bytes(&self) -> u64 {
        self.config.limits.inline_total_bytes_max.get() / 10 * 9
    }

    /// Whether inline files need to move to a cluster, and the cluster `id` accepts new files.
    pub(crate) async fn has_moves_for(&self, id: ClusterId) -> Result<bool, RpcError> {
        if !self.reports.accepts_files(id, self.policy()) {
            return Ok(false);
        }
        Ok(self.read_local(|tables| Ok(counter::INLINE_BYTES.get(tables)?)).await? > self.inline_high_water_bytes())
    }

    /// Returns the row of a cluster, from the cache of reports in epoch `ours` or else from the local tables.
    pub(crate) async fn registered_cluster(&self, ours: Epoch, id: ClusterId) -> Result<Arc<Cluster>, RpcError> {
        match self.reports.registered_cluster(ours, id) {
            Some(registered) => Ok(registered),
            None => self.cluster(id).await.map(Arc::new),
        }
    }
}
