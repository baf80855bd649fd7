//! The home cluster: the cluster of the chunkserver that a client first connected to.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use proto::names::v1 as names;

use super::locator::Locator;

/// Receives the addresses of all known supernodes.
pub(crate) type MembersListener = Arc<dyn Fn(Vec<String>) + Send + Sync>;

/// The results of `Hello`, and the home cluster, if any. A gateway's routers share this state.
#[derive(Default)]
pub(super) struct DiscoveryState {
    pub(super) is_complete: AtomicBool,
    pub(super) home: Mutex<Option<Home>>,
    /// The control addresses in the latest reply to `Hello`.
    pub(super) supernodes: Mutex<Vec<String>>,
    pub(super) listener: Mutex<Option<MembersListener>>,
    pub(super) locator: Arc<Locator>,
}

/// The home cluster, and the host and zone of the node that the client contacted first. The client treats that host and
/// zone as its own location.
#[derive(Clone)]
pub(crate) struct Home {
    pub(crate) location: names::ClusterLocation,
    pub(crate) host: String,
    pub(crate) zone: String,
}
