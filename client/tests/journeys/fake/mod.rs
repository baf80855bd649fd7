//! A fake installation in one process, on loopback. It keeps everything in memory and injects the requested faults.
//!
//! It runs supernodes and one cluster with control and data planes, which speak the real protocols over real TLS. It
//! imitates only the servers' visible behaviour, and nothing is durable or replicated.

pub(crate) mod access;
pub(crate) mod accounts;
mod buckets;
pub(crate) mod data;
mod files;
mod names;
mod objects;
pub(crate) mod patches;
mod trash;
pub(crate) mod world;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use client::{Client, Settings};
use common::net::Network;
use common::shutdown::Shutdown;
use common::task;
use common::time::Clock;
use common::tls::{ALPN_BULK, ALPN_CONTROL, Authority, Identity, Reloadable, Role};
use proto::access::v1::access_server::AccessServer;
use proto::buckets::v1::buckets_server::BucketsServer;
use proto::files::v1::files_server::FilesServer;
use proto::names::v1::names_server::NamesServer;
use proto::objects::v1::objects_server::ObjectsServer;
use proto::trash::v1::trash_server::TrashServer;
use server::control::{Limits, Routes, serve};

use data::{GetFault, Node, PutFault};
use world::{Fault, World};

pub(crate) const CLUSTER_NAME: &str = "alpha";

/// A running fake installation, which stops on drop. It then fails the test if a queued fault was never hit.
pub(crate) struct Fake {
    pub(crate) world: Arc<World>,
    pub(crate) nodes: Vec<Arc<Node>>,
    pub(crate) directory: tempfile::TempDir,
    ca_pem: String,
    supernode_stops: Vec<Shutdown>,
    member_stops: Vec<Shutdown>,
    all: Shutdown,
}

impl Drop for Fake {
    fn drop(&mut self) {
        self.all.trigger();
        let unused = self.world.unused_faults();
        if !std::thread::panicking() && !self.world.state().allows_unused_faults {
            assert!(unused.is_empty(), "faults were never hit: {unused:?}");
        }
    }
}

impl Fake {
    /// Starts `supernodes` supernodes and one cluster of `nodes` nodes. The first member of each group is its leader.
    pub(crate) async fn start(supernodes: usize, nodes: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::open_or_create(directory.path()).unwrap();
        Self::start_with(&authority, directory, supernodes, nodes).await
    }

    /// Starts one supernode and `nodes` nodes, and logs a client in.
    pub(crate) async fn start_with_client(nodes: usize) -> (Self, Client) {
        let fake = Self::start(1, nodes).await;
        let client = fake.client().await;
        (fake, client)
    }

    /// Starts a fake with the same CA and node ids, but other cluster and attempt ids, to serve as a second cluster.
    pub(crate) async fn start_sibling(&self) -> Self {
        let authority = Authority::open_or_create(self.directory.path()).unwrap();
        let sibling = Self::start_with(&authority, tempfile::tempdir().unwrap(), 1, self.nodes.len()).await;
        sibling.world.state().cluster = [8; 16];
        sibling.world.state().next_attempt = 1000;
        sibling
    }

    async fn start_with(authority: &Authority, directory: tempfile::TempDir, supernodes: usize, nodes: usize) -> Self {
        let issue = |role: &Role, name: &str| {
            let own = directory.path().join(name);
            authority.issue(role, &["localhost".to_owned()], &own).unwrap();
            Identity::load(&own).unwrap()
        };
        let supernode_identity = issue(&Role::Supernode, "s");
        let node_identity = issue(&Role::Chunkserver(CLUSTER_NAME.to_owned()), "n");
        let all = Shutdown::new();
        let world = Arc::new(World::new());
        let mut fake_nodes = Vec::new();
        let mut member_stops = Vec::new();
        for number in 1..=nodes as u64 {
            let tls = Reloadable::new(node_identity.server_config(ALPN_BULK).unwrap());
            let node = Node::start(number, Arc::clone(&world), tls, all.child()).await;
            let routes =
                Routes::new().with(FilesServer::new(files::Member { world: Arc::clone(&world), me: fake_nodes.len() }));
            let (control, stop) = start_control_server(&node_identity, routes, &all).await;
            world.state().members.push(control);
            world.state().data.push(node.address.clone());
            member_stops.push(stop);
            fake_nodes.push(node);
        }
        world.nodes.set(fake_nodes.clone()).ok().unwrap();
        let mut supernode_stops = Vec::new();
        for me in 0..supernodes {
            let routes = Routes::new().with(NamesServer::new(names::Supernode { world: Arc::clone(&world), me }));
            let routes = routes.with(TrashServer::new(trash::Trash(Arc::clone(&world))));
            let routes = routes.with(AccessServer::new(access::Access(Arc::clone(&world))));
            let routes = routes.with(BucketsServer::new(buckets::Buckets(Arc::clone(&world))));
            let routes = routes.with(ObjectsServer::new(objects::Objects(Arc::clone(&world))));
            let (address, stop) = start_control_server(&supernode_identity, routes, &all).await;
            world.state().supernodes.push(address);
            supernode_stops.push(stop);
        }
        Self {
            world,
            nodes: fake_nodes,
            ca_pem: authority.certificate_pem().to_owned(),
            directory,
            supernode_stops,
            member_stops,
            all,
        }
    }

    /// Settings with the address of the first supernode only, and with short timeouts.
    pub(crate) fn settings(&self) -> Settings {
        let first = self.world.state().supernodes.first().cloned();
        let mut settings = Settings::new(first.into_iter().collect(), self.ca_pem.clone());
        settings.limits.outcome_wait_max = Duration::from_secs(3);
        settings.limits.data_stall_timeout = Duration::from_secs(3);
        settings
    }

    /// Creates a logged-in client.
    pub(crate) async fn client(&self) -> Client {
        self.client_with(self.settings()).await
    }

    pub(crate) async fn client_with(&self, settings: Settings) -> Client {
        let client = Client::connect(settings).await.unwrap();
        client.login("me", "secret").await.unwrap();
        client
    }

    pub(crate) async fn client_with_limits(&self, change: impl FnOnce(&mut client::Limits)) -> Client {
        let mut settings = self.settings();
        change(&mut settings.limits);
        self.client_with(settings).await
    }

    /// The sum of a counter over all nodes.
    pub(crate) fn total(&self, counter: fn(&Node) -> &AtomicUsize) -> usize {
        self.nodes.iter().map(|node| counter(node).load(Ordering::SeqCst)).sum()
    }

    pub(crate) fn set_get_fault(&self, fault: Option<GetFault>) {
        self.nodes.iter().for_each(|node| *node.get_fault.lock() = fault);
    }

    pub(crate) fn set_slowness(&self, slowness: Duration) {
        self.nodes.iter().for_each(|node| *node.slowness.lock() = slowness);
    }

    /// Queues `fault` for the next `puts` puts at every node. The client need not hit them all.
    pub(crate) fn fail_puts(&self, fault: &PutFault, puts: usize) {
        self.allow_unused_faults();
        self.nodes.iter().for_each(|node| node.put_faults.lock().extend(vec![fault.clone(); puts]));
    }

    /// Queues `fault` for the next 100 calls of this name. The client need not hit them all.
    pub(crate) fn fail_calls(&self, call: &'static str, fault: &Fault) {
        self.allow_unused_faults();
        (0..100).for_each(|_| self.world.inject(call, fault.clone()));
    }

    /// Makes every node lose one chunk of the file at `path`.
    pub(crate) fn lose_chunk(&self, path: &str, index: usize) {
        let attempt = self.world.state().files[path].receipts[index].statement.attempt;
        self.nodes.iter().for_each(|node| node.lose_chunk(attempt));
    }

    pub(crate) fn restore_lost_chunks(&self) {
        self.nodes.iter().for_each(|node| node.unwipe());
    }

    /// Lets the test queue more faults than the client hits. Its own assertions must then fail if none is hit.
    pub(crate) fn allow_unused_faults(&self) {
        self.world.state().allows_unused_faults = true;
    }

    /// Stops one supernode: closes its connections and its port.
    pub(crate) fn stop_supernode(&self, number: usize) {
        self.supernode_stops[number].trigger();
    }

    /// Stops the control plane of one cluster member.
    pub(crate) fn stop_member(&self, number: usize) {
        self.member_stops[number].trigger();
    }
}

async fn start_control_server(identity: &Identity, routes: Routes, all: &Shutdown) -> (String, Shutdown) {
    let tls = Reloadable::new(identity.server_config(ALPN_CONTROL).unwrap());
    let listener = Network::tcp(None).bind("127.0.0.1:0").await.unwrap();
    let address = listener.address();
    let stop = all.child();
    let limits = Limits { shutdown_grace: Duration::from_millis(1), ..Limits::default() };
    task::spawn(serve(listener, tls, routes, tokio::runtime::Handle::current(), stop.clone(), Clock::real(), limits));
    (address, stop)
}
