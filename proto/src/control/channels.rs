//! The pool of control connections, by address and role.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::net::Network;
use common::time::Clock;
use common::tls::{self, Reloadable, Role};
use parking_lot::Mutex;
use rustls::ClientConfig;

use super::connect::PeerConnector;
use super::link::Link;

/// Maximum number of pooled links. At the limit, adding a link evicts another.
const LINKS_MAX: usize = 256;

/// Keeps the links to processes of the installation. Clones share the links.
#[derive(Clone)]
pub(super) struct ChannelPool(Arc<Inner>);

struct Inner {
    network: Network,
    tls: Reloadable<ClientConfig>,
    clock: Clock,
    /// By address and by the name that the certificate must have.
    links: Mutex<BTreeMap<(String, String), Arc<Link>>>,
}

impl ChannelPool {
    pub(super) fn new(network: Network, tls: Reloadable<ClientConfig>, clock: Clock) -> Self {
        Self(Arc::new(Inner { network, tls, clock, links: Mutex::default() }))
    }

    /// Returns the shared link to `address`, without connecting.
    pub(super) fn link(&self, address: &str, role: &Role) -> Result<Arc<Link>, tls::Error> {
        let key = (address.to_owned(), role.server_name());
        let mut links = self.0.links.lock();
        if let Some(link) = links.get(&key) {
            return Ok(Arc::clone(link));
        }
        let connector = PeerConnector::new(&self.0.network, address, role, self.0.tls.clone(), Arc::new(|_| true))?;
        let link = Arc::new(Link::new(connector, self.0.clock.clone()));
        if links.len() >= LINKS_MAX {
            links.pop_first();
        }
        links.insert(key, Arc::clone(&link));
        Ok(link)
    }
}
