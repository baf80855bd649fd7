//! Assembles the chunkserver process, in start-up order. `raft_server::process` runs and stops it.
//!
//! The data plane and the control plane have separate threads. A node joins its cluster before its disks are open,
//! because opening them may take a long time. The node receives no data until its disks are open (`run/disks.rs`).

mod disks;
mod kv_node;
mod restore;

use std::sync::Arc;

use common::encryption::{Cipher, key_file, room};
use common::shutdown::Shutdown;
use common::task;
use common::tls::{Identity, Role};
use consensus::{Group, MemberRecord, Settings};
use futures::future::BoxFuture;
use proto::CONTROL_MESSAGE_BYTES_MAX;
use proto::backup::v1::cluster_metadata_server::ClusterMetadataServer;
use proto::files::v1::files_server::FilesServer;
use proto::load::v1::meters_server::MetersServer;
use proto::nodes::v1::nodes_server::NodesServer;
use proto::nodes::v1::pulls_server::PullsServer;
use proto::overlay::v1::overlay_server::OverlayServer;
use proto::server::v1::server_server::ServerServer;
use raft_server::inspect::InspectService;
use raft_server::process::{Error, Process, bind, member_record};
use server::control::Routes;
use server::load::service::MeterService;
use server::metrics::MetricTable;
use server::seams::Seams;
use server::threads::Threads;
use tokio::runtime::Handle;

use crate::cluster::api::cluster_metadata::MetadataService;
use crate::cluster::api::{FilesService, NodesService};
use crate::cluster::background::lead;
use crate::cluster::{Cluster, ClusterMachine, Parts, Supernodes};
use crate::config::{Config, Durability};
use crate::control::replication::api::PullsService;
use crate::control::replication::puller::Puller;
use crate::control::ticket_rules;
use crate::control::upload::links::Links;
use crate::credentials::Credentials;
use crate::metric_sources;
use crate::metrics::Metrics;
use crate::node::{NamesView, NodeContext};
use crate::overlay::api::OverlayService;
use crate::overlay::node::Overlay;
pub use disks::Disks;
use disks::Node;
pub use restore::{RestoredNode, member_settings, open_stopped, restore};

/// Limit on one command of the Raft log, in bytes. It is large enough for the command that seals the largest version.
const COMMAND_BYTES_MAX: usize = CONTROL_MESSAGE_BYTES_MAX / 2;

/// Runs a chunkserver until `seams.shutdown` is triggered.
/// Errors: the chunkserver cannot start, or a part of it failed.
///
/// The future is boxed, so that its code is generated in this crate and not again in each caller.
pub fn run(config: Config, disks: Disks, seams: Seams) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(run_on_own_threads(config, disks, seams))
}

async fn run_on_own_threads(mut config: Config, disks: Disks, seams: Seams) -> Result<(), Error> {
    config.validate()?;
    config.store.keys.clone_from(&seams.keys);
    let mut threads = Threads::default();
    let mut start = |name, count: u32| threads.start(name, count as usize).map_err(Error::part("thread startup"));
    let data = start("dbfs-data", config.limits.data_threads)?;
    let control = start("dbfs-control", config.limits.control_threads)?;
    let outcome = control.spawn(task::boxed(run_on_control(Arc::new(config), disks, seams, data))).await;
    threads.end().await.map_err(Error::part("thread shutdown"))?;
    outcome.map_err(Error::part("the process"))?
}

async fn run_on_control(config: Arc<Config>, disks: Disks, seams: Seams, data: Handle) -> Result<(), Error> {
    let identity = Identity::load(&config.identity_dir)?;
    let metrics = Metrics::create(&[])?;
    metrics.register(&seams.metrics)?;
    let mut listener = bind(&seams.network, &config.listen.control).await?;
    // A socket belongs to the runtime that created it.
    let (network, address) = (seams.network.clone(), config.listen.data.clone());
    let data_listener = data
        .spawn(task::boxed(async move { bind(&network, &address).await }))
        .await
        .map_err(Error::part("the data plane"))??;

    let bound = (listener.address(), data_listener.address());
    let settings = settings(&config, &seams, identity, bound)?;
    if settings.keys.is_some() && !key_file::exists(&settings.directory) {
        let mut disks = config.store.directories.iter();
        disks.try_for_each(|disk| room::check(&disk.path)).map_err(Error::part("the conversion to encryption"))?;
    }
    let Some(mut process) =
        Process::open("chunkserver", settings.clone(), ClusterMachine, listener.as_mut(), seams.clone()).await?
    else {
        return Ok(());
    };
    let credentials = Credentials::from_identity(&process.group.identity())?;
    let cluster = build_cluster(config, &seams, process.group.clone(), metrics);
    metric_sources::register_cluster(&seams.metrics, &cluster)?;
    let kv = kv_node::create(&cluster, &process, &settings, &seams)?;
    let cipher = cache_cipher(&settings)?;
    let overlay = Overlay::new(Arc::clone(&cluster), seams.network.clone(), credentials.data_client.clone(), cipher);
    let links = Links::new(Arc::clone(&cluster), seams.network.clone(), credentials.data_client.clone(), data.clone());
    let puller = Arc::new(Puller::new(Arc::new(links)));
    let routes = kv::routes(&kv, routes(&cluster, &overlay, &puller));
    process.serve(listener, credentials.control_server.clone(), routes)?;
    let leading = lead::run(Arc::clone(&cluster), process.ending.clone());
    process.run_on(&Handle::current(), "the leader's loops", leading);
    process.run("the ticket rule refresh", ticket_rules::run(Arc::clone(&cluster)));
    process.run("read cache maintenance", Arc::clone(&overlay).maintain());
    kv_node::start(&kv, &cluster, &mut process, &data).await;

    let node = Node { cluster, kv, overlay, puller, credentials, disks, seams, data };
    let (store, started) = match node.start(&mut process, data_listener).await {
        Ok(store) => (store, Ok(())),
        Err(error) => (None, Err(error)),
    };
    let outcome = process.run_until_shutdown(started).await;
    if let Some(store) = store {
        disks::close(store).await;
    }
    outcome
}

fn settings(
    config: &Config,
    seams: &Seams,
    identity: Identity,
    (control, data): (String, String),
) -> Result<Settings, Error> {
    let announced = config.announced(&control, &data)?;
    Ok(Settings {
        directory: config.data_dir.join("group"),
        keys: seams.keys.clone(),
        // Binds the data directory and the member to one cluster permanently.
        label: format!("cluster-{}", config.cluster),
        role: Role::Chunkserver(config.cluster.clone()),
        identity: Arc::new(identity),
        record: MemberRecord {
            site: config.site.clone(),
            ..member_record(announced.control, announced.data, &config.node, &config.host, &config.zone)
        },
        join: config.join.clone(),
        found: config.found,
        voters: config.voters as usize,
        allows_single_voter: config.durability == Durability::Automatic,
        timings: consensus::Timings {
            heartbeat: config.timings.raft_heartbeat.get(),
            election_min: config.timings.election_min.get(),
            election_max: config.timings.election_max.get(),
            scrub_period: config.timings.scrub_period.get(),
            ..consensus::Timings::default()
        },
        limits: consensus::Limits {
            command_bytes_max: COMMAND_BYTES_MAX,
            disk_reserve_bytes: config.limits.disk_reserve_bytes.get(),
            ..consensus::Limits::for_scale(config.limits.hardware_scale)
        },
        clock: seams.clock.clone(),
        random: seams.random.clone(),
        network: seams.network.clone(),
        // `Process` shuts down the Raft member explicitly, before it stops the other components.
        shutdown: Shutdown::new(),
    })
}

/// The read cache shares the data key of the Raft directory, which must be open.
fn cache_cipher(settings: &Settings) -> Result<Cipher, Error> {
    let unlocked =
        key_file::read(&settings.directory, settings.keys.as_ref()).map_err(Error::part("the read cache"))?;
    Ok(unlocked.map_or(Cipher::NONE, |unlocked| Cipher::new(&unlocked.key)))
}

fn build_cluster(config: Arc<Config>, seams: &Seams, group: Group<ClusterMachine>, metrics: Metrics) -> Arc<Cluster> {
    let (status, clock) = (group.status(), &seams.clock);
    let tls = group.client_tls();
    Cluster::new(Parts {
        context: NodeContext::new(status.node_id, status.cluster_id, clock.clone()),
        names: NamesView::new(clock.clone()),
        supernodes: Supernodes::new(
            config.supernodes.clone(),
            seams.network.clone(),
            tls,
            clock.clone(),
            seams.random.clone(),
        ),
        metrics,
        clock: clock.clone(),
        random: seams.random.clone(),
        group,
        config,
    })
}

fn routes(cluster: &Arc<Cluster>, overlay: &Arc<Overlay>, puller: &Arc<Puller>) -> Routes {
    let files = FilesServer::new(FilesService(Arc::clone(cluster)));
    let nodes = NodesServer::new(NodesService(Arc::clone(cluster)));
    let metadata = ClusterMetadataServer::new(MetadataService(Arc::clone(cluster)));
    let inspect = InspectService {
        group: cluster.group.clone(),
        dispatcher: cluster.dispatcher.clone(),
        lane: cluster.requests.clone(),
    };
    let meter = MeterService { dispatcher: cluster.dispatcher.clone(), lane: cluster.node_requests.clone() };
    let overlay = OverlayServer::new(OverlayService(Arc::clone(overlay)));
    Routes::new()
        .with_revoked_keys(cluster.names.revoked_keys.clone())
        .with(files)
        .with(overlay)
        .with(ServerServer::new(inspect))
        .with_internal(nodes)
        .with_internal(MetersServer::new(meter))
        .with_internal(PullsServer::new(PullsService(Arc::clone(puller))))
        .with_internal(metadata)
}
