//! Builds the parts of a supernode in startup order. `raft_server::process` runs and stops them.

use std::sync::Arc;
use std::time::Duration;

use common::shutdown::Shutdown;
use common::tls::{ALPN_CONTROL, Identity, Reloadable, Role};
use consensus::rebuild::StoppedMember;
use consensus::{Group, MemberRecord, Settings};
use futures::future::BoxFuture;
use proto::control::GroupClient;
use proto::error::ErrorCode;
use proto::load::v1::meters_server::MetersServer;
use proto::server::v1::server_server::ServerServer;
use raft_server::inspect::InspectService;
use raft_server::process::{Error, Process, bind, member_record};
use server::admission::Admission;
use server::background::Step;
use server::control::Routes;
use server::dispatch::{Dispatcher, QuorumCheck};
use server::load::meter::LoadMeter;
use server::load::service::MeterService;
use server::metrics::MetricTable;
use server::seams::Seams;

use crate::clusters::succession;
use crate::config::Config;
use crate::context::identity::provider::Provider;
use crate::context::memory::active_users::ActiveUsers;
use crate::context::memory::audit_queue::AuditQueue;
use crate::context::memory::backup_state::BackupState;
use crate::context::memory::checked_logins::CheckedLogins;
use crate::context::memory::cluster_orders::ClusterOrders;
use crate::context::memory::cluster_reports::ClusterReports;
use crate::context::memory::copy_progress::CopyProgress;
use crate::context::memory::encryption_reports::EncryptionReports;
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
use crate::context::names_group::{NamesGroup, NamesMachine};
use crate::context::proposal_clock::ProposalClock;
use crate::context::recalls::Recalls;
use crate::context::{Context, PATCH_KIB_IN_FLIGHT_MAX};
use crate::metrics::Metrics;
use crate::model::search::index::SearchIndex;
use crate::{api, background, metric_sources, sites};

/// Limit per processor on concurrent requests that read a few rows. Further requests would only wait for each other.
const LOOKUPS_PER_PROCESSOR: u32 = 4;
/// Concurrent requests that commit a command: enough to fill batches.
const CHANGES_MAX: u32 = 64;
/// Concurrent calls that wait for the identity provider.
const SSO_LOGINS_MAX: u32 = 16;
/// Joining machines whose ports are tested at once.
const PORT_CHECKS_MAX: u32 = 2;
/// Concurrent requests that wait for the return of a delegation.
const PARKED_MAX: u32 = 1024;
/// Concurrent polls for recalls: one for each mount that has a delegation.
const POLLS_MAX: u32 = 16_384;
/// Concurrent polls of change feeds.
const WATCHES_MAX: u32 = 2048;
/// Concurrent calls that wait for a survey of the load.
const LOAD_QUERIES_MAX: u32 = 256;
/// Concurrent requests that read many rows. The state machine allows one more scan, for a background loop.
const SCANS_MAX: u32 = 2;
/// How long a request waits for its turn to read many rows.
const SCAN_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long a large patch waits for its turn. Its commit must still fit into the call.
const PATCH_WAIT_MAX: Duration = Duration::from_secs(4);

/// Runs a supernode until `seams.shutdown` triggers.
/// Errors: the supernode cannot start, or a part of it failed.
///
/// The future is boxed, so that its code is generated in this crate and not again in each caller.
pub fn run(config: Config, seams: Seams) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(run_process(config, seams))
}

async fn run_process(config: Config, seams: Seams) -> Result<(), Error> {
    config.validate()?;
    let identity = Identity::load(&config.identity_dir)?;
    let metrics = Metrics::create(&[])?;
    metrics.register(&seams.metrics)?;
    let mut listener = bind(&seams.network, &config.listen).await?;
    let settings = settings(&config, &seams, identity, &listener.address())?;
    let Some(mut process) =
        Process::open("supernode", settings, NamesMachine, listener.as_mut(), seams.clone()).await?
    else {
        return Ok(());
    };
    let tls = Reloadable::new(process.group.identity().server_config(ALPN_CONTROL)?);
    let identity_dir = config.identity_dir.clone();
    let context = Arc::new(context(config, &seams, process.group.clone(), metrics));
    metric_sources::register(&seams.metrics, &context)?;
    // Former supernodes could elect a leader and serve clients before a cluster calls them.
    match Box::pin(succession::fence_if_replaced(Arc::clone(&context))).await {
        Ok(Step::Done) => return process.run_until_shutdown(Ok(())).await,
        Ok(_) => {}
        // Tables below the floor are raised only once the port is served. The loop "succession" asks then.
        Err(error) if error.code == ErrorCode::BelowFloor => {}
        Err(error) => tracing::warn!(%error, "cannot ask the clusters whether the supernodes were rebuilt"),
    }
    // Without the sites, a synchronous write would be acknowledged by one site alone.
    match Box::pin(sites::refresh(Arc::clone(&context))).await {
        Err(error) if error.code != ErrorCode::BelowFloor => {
            tracing::warn!(%error, "cannot read the supernodes' sites")
        }
        Ok(_) | Err(_) => {}
    }
    process.serve(listener, tls.clone(), routes(&context))?;
    let mut loops = background::start(&context);
    process.run("the background loops", async move { loops.panicked().await });
    // No other group authenticates supernodes by key, so no other group has to learn a new key.
    process.follow_identity(
        identity_dir,
        || true,
        move |identity| {
            tls.replace(identity.server_config(ALPN_CONTROL)?);
            Ok(())
        },
    )?;
    process.run_until_shutdown(Ok(())).await
}

/// Opens a stopped supernode, in order to rebuild its group.
/// Errors: the supernode is running, or its identity or data directory is unusable.
pub fn open_stopped(config: &Config, seams: &Seams) -> Result<StoppedMember, Error> {
    StoppedMember::open::<NamesMachine>(member_settings(config, seams)?).map_err(Error::Group)
}

/// The settings of the supernode's member, for the commands that run beside it or in its place.
///
/// # Errors
/// The identity or the address is unusable.
pub fn member_settings(config: &Config, seams: &Seams) -> Result<Settings, Error> {
    settings(config, seams, Identity::load(&config.identity_dir)?, &config.listen)
}

fn settings(config: &Config, seams: &Seams, identity: Identity, bound: &str) -> Result<Settings, Error> {
    let control = config.advertised_address(bound)?;
    let record = member_record(control, String::new(), &config.name, &config.host, &config.zone);
    Ok(Settings {
        directory: config.data_dir.clone(),
        keys: seams.keys.clone(),
        label: "names".to_owned(),
        role: Role::Supernode,
        identity: Arc::new(identity),
        record: MemberRecord { site: config.site.clone(), ..record },
        join: config.join.clone(),
        found: config.found,
        voters: config.voters as usize,
        allows_single_voter: true,
        timings: group_timings(config),
        limits: consensus::Limits {
            disk_reserve_bytes: config.limits.disk_reserve_bytes.get(),
            ..consensus::Limits::for_scale(config.limits.hardware_scale)
        },
        clock: seams.clock.clone(),
        random: seams.random.clone(),
        network: seams.network.clone(),
        // `Process` shuts down the group member before everything else.
        shutdown: Shutdown::new(),
    })
}

fn context(config: Config, seams: &Seams, group: Group<NamesMachine>, metrics: Metrics) -> Context {
    let (clock, limits) = (&seams.clock, &config.limits);
    let wait_max = limits.queue_wait_max.get();
    let queued = limits.requests_queued_max;
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let processors = u32::try_from(processors).unwrap_or(u32::MAX);
    // Large directories take at most half of the threads for short queries.
    let readers = u32::try_from(consensus::Limits::for_scale(limits.hardware_scale).readers).unwrap_or(u32::MAX);
    let group_client =
        || GroupClient::new(seams.network.clone(), group.client_tls(), clock.clone(), seams.random.clone());
    Context {
        keyring: Keyring::new(group.timeline()),
        revoked_keys: Default::default(),
        reports: ClusterReports::new(clock.clone()),
        pressure: Default::default(),
        purge_due: Arc::default(),
        upload_reports: Default::default(),
        cluster_orders: ClusterOrders::default(),
        running_requests: RunningRequests::default(),
        fold_waits: Default::default(),
        conflicts: GroupConflicts::new(clock.clone()),
        encryption: EncryptionReports::default(),
        gateways: GatewayRegistry::default(),
        caller_links: Default::default(),
        locations: Default::default(),
        sessions: OpenSessions::default(),
        search_index: Arc::new(SearchIndex::new(&config.data_dir, group.cipher().clone())),
        passwords: Passwords::new(
            limits.password_checks_max,
            limits.password_checks_queued_max,
            clock.clone(),
            seams.random.clone(),
        ),
        logins: LoginLimits::new(clock.clone()),
        link_logins: LoginLimits::new(clock.clone()),
        key_logins: KeyLimits::default(),
        provider: Provider::new(config.sso.clone(), clock.clone()),
        sso_logins: Admission::shared(SSO_LOGINS_MAX, limits.password_checks_queued_max, wait_max, clock.clone()),
        port_checks: Admission::new(PORT_CHECKS_MAX, 0, wait_max, clock.clone()),
        network: seams.network.clone(),
        audit: AuditQueue::new(&seams.random),
        backups: BackupState::default(),
        losses: WatchState::default(),
        peers: group_client(),
        load_surveys: LoadSurveys::new(group_client()),
        unix_names: Default::default(),
        dispatcher: Dispatcher {
            clock: clock.clone(),
            random: seams.random.clone(),
            metrics: metrics.requests.clone(),
            load: LoadMeter::new(clock.clone(), metrics.requests.clone()),
            request_time_max: Some(limits.request_time_max.get()),
            has_quorum: {
                let group = group.clone();
                QuorumCheck::new(move || group.sees_quorum())
            },
        },
        clients: Admission::shared(limits.requests_in_flight_max, queued, wait_max, clock.clone()),
        lookups: Admission::shared(processors.saturating_mul(LOOKUPS_PER_PROCESSOR), queued, wait_max, clock.clone()),
        changes: Admission::shared(CHANGES_MAX, queued, wait_max, clock.clone()),
        checked_logins: CheckedLogins::default(),
        active_users: ActiveUsers::default(),
        clusters: Admission::shared(limits.cluster_requests_in_flight_max, queued, wait_max, clock.clone()),
        waits: Admission::new(limits.upload_waits_max, 0, wait_max, clock.clone()),
        parked: Admission::halved(PARKED_MAX, 0, wait_max, clock.clone()),
        polls: Admission::halved(POLLS_MAX, 0, wait_max, clock.clone()),
        watches: Admission::halved(WATCHES_MAX, 0, wait_max, clock.clone()),
        load_queries: Admission::halved(LOAD_QUERIES_MAX, 0, wait_max, clock.clone()),
        patches: Admission::new(PATCH_KIB_IN_FLIGHT_MAX, limits.requests_in_flight_max, PATCH_WAIT_MAX, clock.clone()),
        scans: Admission::halved(SCANS_MAX, limits.requests_in_flight_max, SCAN_WAIT_MAX, clock.clone()),
        directory_reads: Admission::shared(readers / 2, limits.requests_in_flight_max, SCAN_WAIT_MAX, clock.clone()),
        trash_due: Arc::default(),
        expiry_due: Arc::default(),
        snapshots_due: Arc::default(),
        copies: CopyProgress::default(),
        clock: clock.clone(),
        random: seams.random.clone(),
        metrics,
        tolerance_search: parking_lot::Mutex::default(),
        census: parking_lot::Mutex::default(),
        tiers: parking_lot::Mutex::default(),
        webhooks: parking_lot::Mutex::default(),
        names: NamesGroup {
            refused_writes: Arc::default(),
            proposal_clock: Arc::new(ProposalClock::new(clock.clone())),
            group,
            recalls: Arc::new(Recalls::new(clock.clone(), config.timings.delegation_trust.get())),
            entries_per_user_max: limits.entries_per_user_max,
            buckets_per_user_max: limits.buckets_per_user_max,
        },
        config,
    }
}

/// Clients date their idempotency keys by the settled time, so it must lag by much less than the keys are kept.
fn group_timings(config: &Config) -> consensus::Timings {
    let timings = consensus::Timings::default();
    consensus::Timings { quiet_tick: timings.quiet_tick.min(config.timings.dedupe_window.get() / 4), ..timings }
}

fn routes(context: &Arc<Context>) -> Routes {
    let inspect = InspectService {
        group: context.group.clone(),
        dispatcher: context.dispatcher.clone(),
        lane: context.clients.clone(),
    };
    let meter = MeterService { dispatcher: context.dispatcher.clone(), lane: context.clusters.clone() };
    api::routes(context)
        .with_revoked_keys(context.revoked_keys.clone())
        .with(ServerServer::new(inspect))
        .with_internal(MetersServer::new(meter))
}

#[cfg(test)]
mod tests;
