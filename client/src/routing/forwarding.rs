//! The routers of a gateway: one for its own calls, and one for each request that it forwards.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use bytes::Bytes;
use common::tls::Reloadable;
use parking_lot::{Mutex, RwLock};
use proto::trace::TraceParent;
use rustls::ClientConfig;
use tokio::sync::Semaphore;
use tokio_util::task::TaskTracker;

use super::login_pools::LoginPools;
use super::session::Session;
use super::{LONG_POLLS_MAX, Router};
use crate::descriptors::DescriptorBudget;
use crate::settings::Settings;
use crate::throttle::Throttle;
use crate::waits::WaitReporter;

impl Router {
    /// The router for a gateway's own calls. `tls` presents the gateway's certificate.
    pub(crate) fn for_gateway(settings: Settings, tls: Reloadable<ClientConfig>, host: &str) -> Self {
        let pools = LoginPools::new(tls.clone(), DescriptorBudget::of_process().idle_connections_max());
        let settings = Settings { token: None, ca_pem: String::new(), host: host.to_owned(), ..settings };
        let router = Self::with_tls(settings, tls, pools.data_tls.clone());
        let groups = router.groups.with_separate_deadlines();
        Self { groups, login_pools: Some(Arc::new(pools)), host: host.into(), ..router }
    }

    /// A router for one request from `address`. It shares this router's connections, buffers and knowledge about the
    /// servers. It shares batches only with requests that have the same token and address.
    pub(crate) fn for_forwarded_request(&self, token: Option<String>, address: IpAddr) -> Self {
        let shared = self.login_pools.as_ref().zip(token.as_ref()).map(|(pools, token)| pools.queues(token, address));
        let (settings, queues) = (self.settings.clone(), self.queues.with_shared(shared.unwrap_or_default()));
        Self {
            groups: self.groups.clone(),
            data_tls: self.data_tls.clone(),
            supernodes: Arc::clone(&self.supernodes),
            entry: Arc::clone(&self.entry),
            cluster_failures: Arc::clone(&self.cluster_failures),
            login_pools: self.login_pools.clone(),
            shared_cache: self.shared_cache.clone(),
            names_clock: Arc::clone(&self.names_clock),
            chunk_bytes_min: Arc::clone(&self.chunk_bytes_min),
            buffers: self.buffers.clone(),
            read_ahead_buffers: Arc::clone(&self.read_ahead_buffers),
            window_cache_bytes: Arc::clone(&self.window_cache_bytes),
            extra_chunks: Arc::clone(&self.extra_chunks),
            host: Arc::clone(&self.host),
            descriptors: self.descriptors,

            forwarded_for: address.to_string().parse().ok(),
            mount_id: AtomicU64::new(0),
            session: RwLock::new(Session { token, renewal: None }),
            trace: TraceParent::new(&settings.seams.random),
            throttle: Throttle::new(settings.seams.clock.clone(), settings.limits.bytes_per_second_max),
            waits: WaitReporter::new(settings.seams.clock.clone()),
            clusters: Mutex::default(),
            reporting: TaskTracker::new(),
            long_polls: Semaphore::new(LONG_POLLS_MAX),
            moving: AtomicBool::new(false),
            has_seen_quorum: AtomicBool::new(false),
            queues,
            settings,
        }
    }

    /// The request id for an item of a shared batch. Empty outside a gateway, where a call has only one request id.
    pub(crate) fn item_request_id(&self) -> Bytes {
        self.forwarded_for.as_ref().map(|_| Bytes::copy_from_slice(self.trace.id().bytes())).unwrap_or_default()
    }

    /// Closes a gateway's idle data connections, and applies its current identity to new ones.
    pub(crate) fn maintain_login_pools(&self) {
        if let Some(pools) = &self.login_pools {
            pools.reload_tls();
            pools.forget_unused_queues();
            pools.evict_idle(self.settings.seams.clock.now());
        }
    }
}
