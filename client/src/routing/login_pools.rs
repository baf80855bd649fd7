//! The data connections and the batch queues of a gateway. Each login has its own pool, because a node counts a
//! connection against the limit of the first login that uses it, and closes the connection when that login ends.
//!
//! Invariant (P10): there are limits on the number of idle pools, their connections and their age. The gateway limits
//! the number of transfers, and thus the number of pools in use. A pool is created only after a supernode has accepted
//! the token and returned a cluster, so requests with invalid tokens cannot evict other pools.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use common::ids::ClusterId;
use common::time::Instant;
use common::tls::{ALPN_BULK, Reloadable};
use parking_lot::Mutex;
use rustls::ClientConfig;

use super::cluster::Cluster;
use super::request_queue::SharedQueues;
use crate::error::Error;

const IDLE_POOLS_MAX: usize = 256;
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);

/// The digest of a token, and a cluster.
type PoolKey = ([u8; 32], ClusterId);
/// The digest of a token, and the address of an HTTP client.
type QueueKey = ([u8; 32], IpAddr);

pub(super) struct LoginPools {
    control_tls: Reloadable<ClientConfig>,
    /// Updated whenever `control_tls` changes, so that new connections trust a new CA.
    pub(super) data_tls: Reloadable<ClientConfig>,
    idle_connections_max: usize,
    /// Guards the pools, each with the time of its last use.
    pools: Mutex<BTreeMap<PoolKey, (Instant, Arc<Cluster>)>>,
    /// Guards the queues of the requests in progress.
    queues: Mutex<BTreeMap<QueueKey, Weak<SharedQueues>>>,
}

impl LoginPools {
    pub(super) fn new(control_tls: Reloadable<ClientConfig>, idle_connections_max: usize) -> Self {
        let data_tls = Reloadable::new(data_config(&control_tls));
        Self { control_tls, data_tls, idle_connections_max, pools: Mutex::default(), queues: Mutex::default() }
    }

    /// Returns the connections to the cluster `id` that belong to the login with this `token`.
    pub(super) fn get_or_create(
        &self,
        token: &str,
        id: ClusterId,
        now: Instant,
        create: impl FnOnce() -> Result<Cluster, Error>,
    ) -> Result<Arc<Cluster>, Error> {
        let key = (*blake3::hash(token.as_bytes()).as_bytes(), id);
        let mut pools = self.pools.lock();
        if let Some((used, cluster)) = pools.get_mut(&key) {
            *used = now;
            return Ok(Arc::clone(cluster));
        }
        let cluster = Arc::new(create()?);
        pools.insert(key, (now, Arc::clone(&cluster)));
        drop(pools);
        self.evict_idle(now);
        Ok(cluster)
    }

    /// Returns the queues of the requests with this `token` from `address`.
    pub(super) fn queues(&self, token: &str, address: IpAddr) -> Arc<SharedQueues> {
        let key = (*blake3::hash(token.as_bytes()).as_bytes(), address);
        let mut all = self.queues.lock();
        let known = all.entry(key).or_default();
        known.upgrade().unwrap_or_else(|| {
            let queues = Arc::default();
            *known = Arc::downgrade(&queues);
            queues
        })
    }

    pub(super) fn forget_unused_queues(&self) {
        self.queues.lock().retain(|_, queues| queues.strong_count() > 0);
    }

    pub(super) fn reload_tls(&self) {
        self.data_tls.replace(data_config(&self.control_tls));
    }

    /// Closes the least recently used idle pools, until the rest are within the limits.
    pub(super) fn evict_idle(&self, now: Instant) {
        let mut pools = self.pools.lock();
        let idle = pools.iter().filter(|(_, (_, cluster))| Arc::strong_count(cluster) == 1);
        let mut idle: Vec<_> =
            idle.map(|(key, (used, cluster))| (now.since(*used), cluster.pool.connections(), *key)).collect();
        idle.sort_unstable();
        let mut total = 0;
        for (rank, (age, connections, key)) in idle.into_iter().enumerate() {
            total += connections;
            if rank >= IDLE_POOLS_MAX || age > IDLE_TIME_MAX || total > self.idle_connections_max {
                pools.remove(&key);
            }
        }
    }
}

fn data_config(control: &Reloadable<ClientConfig>) -> ClientConfig {
    let mut config = ClientConfig::clone(&control.current());
    config.alpn_protocols = vec![ALPN_BULK.to_vec()];
    config
}

#[cfg(test)]
mod tests {
    use proto::bulk::pool::Limits;
    use proto::names::v1::ClusterLocation;
    use rustls::RootCertStore;

    use super::*;
    use crate::settings::Settings;

    fn pools() -> LoginPools {
        let tls = common::tls::client_builder().with_root_certificates(RootCertStore::empty()).with_no_client_auth();
        LoginPools::new(Reloadable::new(tls), 8)
    }

    #[test]
    fn queues_are_shared_only_by_running_requests_of_one_token_and_address() {
        let (pools, [here, there]) = (pools(), [1, 2].map(|last| IpAddr::from([192, 0, 2, last])));
        let running = pools.queues("one", here);
        assert!(Arc::ptr_eq(&running, &pools.queues("one", here)));
        assert!(!Arc::ptr_eq(&running, &pools.queues("one", there)));
        assert!(!Arc::ptr_eq(&running, &pools.queues("two", here)));
        pools.forget_unused_queues();
        assert_eq!(pools.queues.lock().len(), 1);
    }

    #[tokio::test]
    async fn pools_are_per_token_and_only_idle_pools_are_evicted() {
        let (pools, settings) = (pools(), Settings::new(Vec::new(), ""));
        let (id, location) =
            (ClusterId::new([1; 16]), ClusterLocation { name: "alpha".to_owned(), ..Default::default() });
        let at = |millis| Instant::default() + Duration::from_millis(millis);
        let create = || Cluster::new(&settings, &pools.data_tls, id, &location, Limits::default(), Arc::default());
        let get = |token: &str, millis| pools.get_or_create(token, id, at(millis), create).unwrap();

        let busy = get("busy", 0);
        let idle: Vec<_> = (1..=300).map(|number| Arc::downgrade(&get(&number.to_string(), number))).collect();
        pools.evict_idle(at(300));
        let (evicted, kept) = idle.split_at(idle.len() - IDLE_POOLS_MAX);
        assert!(evicted.iter().all(|pool| pool.strong_count() == 0));
        assert!(kept.iter().all(|pool| pool.strong_count() == 1));
        pools.evict_idle(at(301) + IDLE_TIME_MAX);
        assert!(kept.iter().all(|pool| pool.strong_count() == 0));
        assert!(Arc::ptr_eq(&busy, &get("busy", 40_000)));
    }
}
