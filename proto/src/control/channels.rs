//! The pool of control channels, by address and role.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use common::net::Network;
use common::tls::{self, Reloadable, Role};
use parking_lot::Mutex;
use rustls::ClientConfig;
use tonic::transport::Channel;

use super::connect::{Handshakes, connect_recorded};

/// Maximum number of pooled channels; each is one connection. At the limit, opening a channel evicts another.
const CHANNELS_MAX: usize = 256;

/// Opens channels to processes of the installation and keeps them. Clones share the channels.
#[derive(Clone)]
pub struct ChannelPool(Arc<Inner>);

struct Inner {
    network: Network,
    tls: Reloadable<ClientConfig>,
    /// By address and by the name that the certificate must have.
    open: Mutex<BTreeMap<(String, String), PooledChannel>>,
}

/// A channel of the pool.
#[derive(Clone)]
pub(super) struct PooledChannel {
    pub(super) channel: Channel,
    pub(super) handshakes: Arc<Handshakes>,
}

impl PooledChannel {
    /// The number of handshakes completed on this channel. An increase proves that the peer is alive.
    pub(super) fn handshake_count(&self) -> u64 {
        self.handshakes.completed.load(Ordering::Relaxed)
    }
}

impl ChannelPool {
    /// An empty pool. For the requirements on `tls`, see [`connect`].
    pub fn new(network: Network, tls: impl Into<Reloadable<ClientConfig>>) -> Self {
        Self(Arc::new(Inner { network, tls: tls.into(), open: Mutex::default() }))
    }

    /// Returns the shared channel to `address`. The channel connects at its first gRPC call.
    pub(super) fn get_or_open(&self, address: &str, role: &Role) -> Result<PooledChannel, tls::Error> {
        let key = (address.to_owned(), role.server_name());
        let mut open = self.0.open.lock();
        if let Some(pooled) = open.get(&key) {
            return Ok(pooled.clone());
        }
        let handshakes = Arc::default();
        let channel = connect_recorded(&self.0.network, address, role, self.0.tls.clone(), Arc::clone(&handshakes))?;
        let pooled = PooledChannel { channel, handshakes };
        if open.len() >= CHANNELS_MAX {
            open.pop_first();
        }
        open.insert(key, pooled.clone());
        Ok(pooled)
    }

    /// Drops the shared channel to `address`, so that the next call opens a new connection instead of waiting for a
    /// dead one to time out. Calls in flight on the old channel continue.
    pub fn forget(&self, address: &str, role: &Role) {
        self.0.open.lock().remove(&(address.to_owned(), role.server_name()));
    }
}
