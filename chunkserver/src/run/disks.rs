//! The disks of a node, and the parts of the process that work on them: the data plane, and the loops that report to
//! the leader.

use std::sync::Arc;
use std::time::Duration;

use chunkstore::Store;
use chunkstore::config::StoreConfig;
use chunkstore::disk_identity::Identity as DiskOwner;
use chunkstore::recovery::Recovered;
use common::disk::Disk;
use common::net::Listen;
use common::task;
use common::time::Clock;
use raft_server::process::{Error, Process};
use server::metrics::{MetricTable, register_connections};
use server::seams::Seams;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};

use crate::cluster::{Cluster, ClusterMachine};
use crate::control::replication::puller::Puller;
use crate::control::{
    LeaderLink, copies, folds, heartbeat, inventory, leader_orders, link_probes, load, replication, scrub, small_files,
};
use crate::credentials::Credentials;
use crate::data_plane::server::{DataPlane, Parts, counters::DataPlaneCounters, serve};
use crate::erasure::{self, decode::DecodedChunk, source::fetch_checksums};
use crate::metric_sources::NodeSources;
use crate::overlay::node::Overlay;
use crate::tiering::{self, node::Tiering};

/// How often to check whether a disk that was removed from the configuration can be released.
const RELEASE_AGAIN: Duration = Duration::from_secs(1);

/// The disks on which a node stores chunks.
#[derive(Clone, Debug)]
pub enum Disks {
    /// The data directories of the configuration. The node follows the changes that this channel delivers.
    Configured(watch::Receiver<StoreConfig>),
    /// A fixed set of disks that the caller has opened.
    Opened(Vec<Disk>),
}

/// The inputs for starting a node's disks and data plane.
pub(super) struct Node {
    pub(super) cluster: Arc<Cluster>,
    pub(super) kv: Arc<kv::Node>,
    pub(super) overlay: Arc<Overlay>,
    pub(super) puller: Arc<Puller>,
    pub(super) credentials: Credentials,
    pub(super) disks: Disks,
    pub(super) seams: Seams,
    /// The runtime of the data plane.
    pub(super) data: Handle,
}

impl Node {
    /// Opens the disks and starts the tasks that use them. Returns `None` if shutdown is requested during recovery.
    pub(super) async fn start(
        self,
        process: &mut Process<ClusterMachine>,
        listener: Box<dyn Listen>,
    ) -> Result<Option<Store>, Error> {
        let counters = DataPlaneCounters::create(&[])?;
        counters.register(&self.seams.metrics)?;
        let Some((store, recovered)) = self.open_store().await? else {
            return Ok(None);
        };
        let plane = self.start_data_plane(process, listener, &store, counters)?;
        register_connections(&self.seams.metrics, "data", plane.slots())?;
        plane.register_queues(&self.seams.metrics)?;

        self.puller.attach(store.clone());
        let links = Arc::clone(&self.puller.links);
        process.run("replication between clusters", replication::run(Arc::clone(&self.puller)));
        process.run("the fold worker", folds::run(Arc::clone(&links)));
        process.run("inline file migration", small_files::run(links));
        let Self { cluster, kv, overlay, disks, seams, data, .. } = self;
        if let Disks::Configured(configured) = disks {
            process.run("disk reconfiguration", follow_disk_config(store.clone(), configured, cluster.clock.clone()));
        }
        let link = LeaderLink::new(Arc::clone(&cluster), seams.network, cluster.group.client_tls());
        let link = Arc::new(link);
        let view = load::LoadView::default();
        let pace = cluster.periodic_loop("load", load::PERIOD);
        process.run("load sampling", load::run(view.clone(), cluster.clock.clone(), pace));
        let (waiting, wanted) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let worker = copies::CopyWorker {
            cluster: Arc::clone(&cluster),
            link: Arc::clone(&link),
            plane: plane.clone(),
            load: view.clone(),
            data: data.clone(),
            waiting: Arc::clone(&waiting),
        };
        process.run("the repair worker", copies::run(worker));
        let progress = scrub::ScrubProgress::default();
        let shown = NodeSources {
            cluster: Arc::clone(&cluster),
            store: store.clone(),
            plane: plane.clone(),
            cache: Arc::clone(&overlay.cache),
            load: view.clone(),
            scrubbed: progress.clone(),
        };
        shown.register(&seams.metrics)?;
        let beat = heartbeat::HeartbeatSender {
            cluster: Arc::clone(&cluster),
            link: Arc::clone(&link),
            kv: Some(kv),
            plane: Some(plane.clone()),
            cache: Some(Arc::clone(&overlay.cache)),
            copies_wait: waiting,
            inventory_wanted: Arc::clone(&wanted),
            store: store.clone(),
            orders: leader_orders::OrderExecutor::new(store.clone(), Some(plane.clone())),
            load: view,
            scrubbed: progress.clone(),
            lost: recovered.iter().flat_map(|report| report.lost.iter().copied()).collect(),
        };
        process.run("the heartbeat", heartbeat::run(beat));
        let scrubber = scrub::Scrubber { cluster: Arc::clone(&cluster), plane, progress };
        let ending = process.ending.clone();
        let scrubbing = async move {
            ending.guard(scrub::run(scrubber)).await;
        };
        process.run_on(&data, "the scrubber", scrubbing);
        let reporter = inventory::Reporter { cluster, link, store: store.clone(), wanted };
        process.run("the inventory", inventory::run(reporter));
        Ok(Some(store))
    }

    async fn open_store(&self) -> Result<Option<(Store, Vec<Recovered>)>, Error> {
        let own = &self.cluster.config;
        let owner = DiskOwner { cluster: self.cluster.cluster_id(), node: self.cluster.node_id() };
        let mut config = own.store.clone();
        config.beside = Some((own.data_dir.clone(), own.limits.disk_reserve_bytes));
        config.mounts_dir = Some(own.mounts_dir());
        let (clock, random) = (self.seams.clock.clone(), self.seams.random.clone());
        let disks = self.disks.clone();
        let opening = self.data.spawn(task::boxed(async move {
            match disks {
                Disks::Configured(_) => Store::open(&config, owner, clock, random).await,
                Disks::Opened(disks) => {
                    let disks = disks.into_iter().map(|disk| (disk, None)).collect();
                    Ok(Store::open_on(&config, owner, clock, random, disks).await)
                }
            }
        }));
        let Some(opened) = self.seams.shutdown.guard(opening).await else {
            return Ok(None);
        };
        let opened = opened.map_err(Error::part("disk recovery"))?;
        let (store, recovered) = opened.map_err(Error::part("the chunk store"))?;
        for report in &recovered {
            tracing::info!(disk = %report.disk, path = %report.path.display(), records = report.records,
                torn = report.torn, suspects = report.suspects, lost = report.lost.len(), "disk recovered");
            for problem in &report.problems {
                tracing::warn!(disk = %report.disk, "{problem}");
            }
        }
        Ok(Some((store, recovered)))
    }

    fn start_data_plane(
        &self,
        process: &mut Process<ClusterMachine>,
        listener: Box<dyn Listen>,
        store: &Store,
        counters: DataPlaneCounters,
    ) -> Result<DataPlane, Error> {
        let config = &self.cluster.config;
        let group = self.cluster.group.clone();
        let plane = DataPlane::new(Parts {
            store: store.clone(),
            context: self.cluster.context.clone(),
            is_node: Arc::new(move |node, key, from: &str| group.is_member(node, key, from)),
            names: self.cluster.names.clone(),
            cluster: config.cluster.clone(),
            network: self.seams.network.clone(),
            client_tls: self.credentials.data_client.clone(),
            clock: self.seams.clock.clone(),
            random: self.seams.random.clone(),
            settings: config.data_plane.clone(),
            counters,
            load: self.cluster.dispatcher.load.clone(),
        })?;
        let pace = self.cluster.periodic_loop("link_probes", link_probes::PERIOD);
        process.run("the probes of data links", link_probes::run(plane.clone(), self.seams.network.clone(), pace));
        let (network, tls) = (self.seams.network.clone(), self.credentials.data_client.clone());
        let tiering = Tiering::new(Arc::clone(&self.cluster), Arc::clone(&self.overlay.cache), network, tls);
        let cluster = Arc::clone(&self.cluster);
        plane.enable_decoding(Box::new(move |plane, grant| DecodedChunk::open(&cluster, plane, grant)));
        let cluster = Arc::clone(&self.cluster);
        plane.enable_checksum_fetching(Box::new(move |plane, attempt| {
            Box::pin(fetch_checksums(Arc::clone(&cluster), plane.clone(), attempt))
        }));
        let (converting, ending) =
            (erasure::lead::run(Arc::clone(&self.cluster), plane.clone()), process.ending.clone());
        process.run_on(&self.data, "erasure coding", async move {
            ending.guard(converting).await;
        });
        plane.enable_read_cache((Arc::clone(&self.overlay) as _, Arc::clone(&tiering) as _));
        process.run("the tier worker", tiering::lead::run(tiering, self.data.clone()));
        let (credentials, group) = (self.credentials.clone(), self.cluster.group.clone());
        let cluster = Arc::clone(&self.cluster);
        let supernodes_answer = move || cluster.supernodes.is_empty() || cluster.names.is_current();
        process.follow_identity(config.identity_dir.clone(), supernodes_answer, move |identity| {
            credentials.replace(identity, &group.identity())
        })?;
        let tls = self.credentials.data_server.clone();
        let serving = serve(listener, tls, plane.clone(), process.ending.clone());
        process.run_on(&self.data, "the data plane", serving);
        let (kept, ending) = (store.clone(), process.ending.clone());
        let upkeep = async move { kept.maintain(ending).await };
        process.run_on(&self.data, "disk maintenance", upkeep);
        Ok(plane)
    }
}

/// Adds and releases disks as the configuration changes. A disk is released once it holds no chunk any more.
async fn follow_disk_config(store: Store, mut configured: watch::Receiver<StoreConfig>, clock: Clock) {
    let mut in_use = Vec::new();
    loop {
        let again = async {
            match in_use.is_empty() {
                true => std::future::pending().await,
                false => clock.sleep(RELEASE_AGAIN).await,
            }
        };
        tokio::select! {
            changed = configured.changed() => if changed.is_err() {
                // The sender is gone, so the configuration can no longer change.
                return std::future::pending().await;
            },
            () = again => {}
        }
        let config = configured.borrow_and_update().clone();
        let holding = store.follow(&config).await.unwrap_or_else(|error| {
            tracing::error!(%error, "cannot apply the new disk configuration; the disks are unchanged");
            Vec::new()
        });
        for path in holding.iter().filter(|path| !in_use.contains(*path)) {
            tracing::warn!(
                path,
                "the configuration no longer names this directory, but it holds chunks: it stays in use \
                until they have gone (dbfs node drain --disk)"
            );
        }
        in_use = holding;
    }
}

/// Closes the disks. Call it after all tasks that use them have stopped.
pub(super) async fn close(store: Store) {
    if let Err(error) = store.close().await {
        tracing::warn!(%error, "cannot write the final checkpoint; the next start recovers more from the disks");
    }
}
