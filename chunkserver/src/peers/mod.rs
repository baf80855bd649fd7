//! The client with which this node reads from clusters, including its own. Both replication between clusters and the
//! overlay use this client.
//!
//! Invariant (P9): a node's identity alone gives no right to read a file. Every call carries a ticket.

pub(crate) mod reader;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::error::Kind;
use common::ids::ClusterId;
use common::net::Network;
use common::time::Clock;
use common::tls::{Reloadable, Role};
use parking_lot::Mutex;
use proto::bulk::dial::{Deadlines, Dialer};
use proto::bulk::pool::{Limits, Pool};
use proto::control::{CallSpec, GroupClient, Patience, RemoteGroup};
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as files;
use proto::names::v1::{ClusterLocation, Endpoint};
use rustls::ClientConfig;

use crate::cluster::Cluster;

const PATIENCE: Patience = Patience::of(Duration::from_secs(3));

/// The connections to all known clusters.
pub(crate) struct Peers {
    pub(crate) control: GroupClient,
    network: Network,
    data_tls: Reloadable<ClientConfig>,
    deadlines: Deadlines,
    clock: Clock,
    known: Mutex<BTreeMap<ClusterId, Arc<Peer>>>,
}

/// The connections to one cluster.
pub(crate) struct Peer {
    pub(crate) id: ClusterId,
    pub(crate) name: String,
    pub(crate) pool: Pool,
    pub(crate) group: RemoteGroup,
}

impl Peers {
    pub(crate) fn new(
        own: &Cluster,
        network: Network,
        data_tls: Reloadable<ClientConfig>,
        deadlines: Deadlines,
    ) -> Self {
        let control = GroupClient::new(network.clone(), own.group.client_tls(), own.clock.clone(), own.random.clone());
        let control = control.with_separate_deadlines();
        Self { control, network, data_tls, deadlines, clock: own.clock.clone(), known: Mutex::default() }
    }

    /// Returns the connections to the cluster at `location`, and updates that cluster's addresses.
    pub(crate) fn update_location(&self, location: &ClusterLocation) -> Result<Arc<Peer>, RpcError> {
        let id = ClusterId::try_from(location.cluster_id.as_ref()).map_err(transfer_error)?;
        self.get_or_add(id, &location.name).inspect(|peer| peer.group.learn(&location.members))
    }

    pub(crate) fn get(&self, id: &[u8]) -> Option<Arc<Peer>> {
        self.known.lock().get(&ClusterId::try_from(id).ok()?).cloned()
    }

    pub(crate) fn get_or_add(&self, id: ClusterId, name: &str) -> Result<Arc<Peer>, RpcError> {
        let mut known = self.known.lock();
        if let Some(peer) = known.get(&id) {
            return Ok(Arc::clone(peer));
        }
        let dialer = Dialer::new(self.network.clone(), self.data_tls.clone(), name, id, None, self.clock.clone());
        let limits = Limits { fails_fast: true, ..Limits::default() };
        let pool = Pool::new(dialer.map_err(transfer_error)?.with_deadlines(self.deadlines), limits);
        let role = Role::Chunkserver(name.to_owned());
        let group = RemoteGroup::new(format!("members of cluster {name}"), role, Vec::new());
        Ok(Arc::clone(known.entry(id).or_insert(Arc::new(Peer { id, name: name.to_owned(), pool, group }))))
    }

    /// Returns a page of a manifest that `peer` stores. Its grants are fresh.
    pub(crate) async fn manifest(
        &self,
        peer: &Peer,
        ticket: &Bytes,
        version: u64,
        indices: Range<u32>,
    ) -> Result<files::GetManifestReply, RpcError> {
        let request = files::GetManifestRequest {
            ticket: ticket.clone(),
            version,
            first_index: indices.start,
            limit: Some(indices.end - indices.start),
            with_fragments: false,
        };
        self.control.ask(CallSpec::any("get manifest", &peer.group), PATIENCE, &request).await
    }
}

impl Peer {
    /// The argument that another node needs for [`Peers::update_location`].
    pub(crate) fn location(&self) -> ClusterLocation {
        let members = self.group.order(false).into_iter().map(|control| Endpoint { control, ..Endpoint::default() });
        ClusterLocation {
            cluster_id: self.id.bytes().to_vec().into(),
            name: self.name.clone(),
            members: members.collect(),
            ..ClusterLocation::default()
        }
    }

    pub(crate) fn read_error(&self, why: impl Display) -> RpcError {
        transfer_error(format!("cannot read from cluster {}: {why}", self.name))
    }
}

/// Returns a retryable error for a transfer between clusters.
pub(crate) fn transfer_error(why: impl Display) -> RpcError {
    RpcError::new(Kind::Retry, ErrorCode::NoRoute, why.to_string())
}
