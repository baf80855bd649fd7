//! A gateway's connection to the installation.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use common::tls::{Reloadable, Role};
use futures::future::join_all;
use proto::gateway::v1 as wire;
use rustls::ClientConfig;

use crate::client::Client;
use crate::error::Error;
use crate::routing::{CallSpec, Router};
use crate::settings::Settings;

/// How long a heartbeat is retried. The next one carries newer figures.
const HEARTBEAT_RETRY_MAX: Duration = Duration::from_secs(2);

/// The connections and buffers that all requests of a gateway share. Cloning is cheap.
#[derive(Clone)]
pub struct GatewayLink(Arc<Router>);

/// The content of a gateway's heartbeat.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct GatewayReport {
    /// The gateway's name, unique in the installation.
    pub name: String,
    /// The HTTP or HTTPS URL at which users reach the gateway.
    pub url: String,
    /// The S3 endpoint; `None` if the gateway does not serve S3.
    pub s3_url: Option<String>,
    /// The region that its buckets report.
    pub s3_region: Option<String>,
    /// If true, the supernodes remove the gateway from their registry.
    pub stopping: bool,
    /// CPU use, from 0 to 1000.
    pub cpu_permille: u32,
    /// Memory use, from 0 to 1000.
    pub memory_permille: u32,
    /// HTTP requests in progress.
    pub requests_active: u64,
    /// Bytes received from HTTP clients since the gateway started.
    pub received_bytes: u64,
    /// Bytes sent to HTTP clients since the gateway started.
    pub sent_bytes: u64,
    /// From the latest [`GatewayLink::broadcast`].
    pub unreachable: Vec<String>,
}

impl GatewayReport {
    fn to_request(&self, is_broadcast: bool) -> wire::HeartbeatRequest {
        let Self { cpu_permille, memory_permille, requests_active, received_bytes, sent_bytes, .. } = *self;
        let load = wire::GatewayLoad { cpu_permille, memory_permille, requests_active, received_bytes, sent_bytes };
        let Self { name, url, s3_url, s3_region, stopping, unreachable, .. } = self.clone();
        wire::HeartbeatRequest { name, url, s3_url, s3_region, stopping, load: Some(load), unreachable, is_broadcast }
    }
}

/// The servers that a gateway reaches on direct connections.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct GatewayReach {
    /// Whether more than half of the supernodes answer.
    pub has_majority: bool,
    /// The control addresses of the supernodes and cluster leaders that do not answer.
    pub unreachable: Vec<String>,
}

impl GatewayLink {
    /// Creates the link without connecting. `tls` is the client configuration of the gateway's identity, with
    /// [`common::tls::ALPN_CONTROL`]. The CA certificate and the token in `settings` are not used. The gateway keeps
    /// one replica of each write on the nodes of the machine `host`, and reads from them first.
    ///
    /// # Errors
    /// `Invalid` if `settings` names no supernode.
    pub fn new(settings: Settings, tls: Reloadable<ClientConfig>, host: &str) -> Result<Self, Error> {
        if settings.supernodes.is_empty() {
            return Err(Error::Invalid("a gateway needs the address of at least one supernode".to_owned()));
        }
        Ok(Self(Arc::new(Router::for_gateway(settings, tls, host))))
    }

    /// Returns a client for one request from `address`, without a network call. The client has its own login and trace
    /// id.
    /// Servers use `address` for login limits and the audit log.
    pub fn client(&self, token: Option<String>, address: IpAddr) -> Client {
        Client(Arc::new(self.0.for_forwarded_request(token, address)))
    }

    /// Like [`crate::handles::Connection::failovers`], for all requests together.
    pub fn failovers(&self) -> u64 {
        self.0.cluster_failures.failovers()
    }

    /// Registers the gateway, learns the supernodes and their limits, and closes idle data connections. Call this every
    /// second.
    ///
    /// # Errors
    /// `Unreachable` without a leader, `Denied` without a gateway certificate, `Invalid` for a bad name or URL.
    pub async fn heartbeat(&self, report: &GatewayReport) -> Result<(), Error> {
        self.0.maintain_login_pools();
        Box::pin(self.0.ensure_discovered()).await?;
        let spec = CallSpec {
            give_up_after: Some(HEARTBEAT_RETRY_MAX),
            ..CallSpec::leader("gateway heartbeat", self.0.supernodes())
        };
        self.0.ask(spec, report.to_request(false)).await?;
        if !report.stopping {
            self.0.hello().await?;
        }
        Ok(())
    }

    /// Sends `report` to every supernode, so that the next leader knows the gateway even if it is cut off by then. Also
    /// checks the links to the supernodes and to the leaders of the clusters. Call this every few seconds, and when the
    /// gateway stops. Takes at most 4 seconds.
    pub async fn broadcast(&self, report: &GatewayReport) -> GatewayReach {
        let supernodes = self.0.supernode_addresses();
        let calls = join_all(supernodes.iter().map(|address| self.broadcast_to(address, report)));
        let pings = join_all(supernodes.iter().map(|address| self.ping(Role::Supernode, address.clone())));
        let (of_clusters, of_supernodes) = tokio::join!(calls, pings);
        let mut unreachable: Vec<String> = of_supernodes.into_iter().flatten().collect();
        let has_majority = unreachable.len() * 2 < supernodes.len();
        unreachable.extend(of_clusters.concat());
        GatewayReach { has_majority, unreachable }
    }

    /// Returns the addresses of the cluster leaders that the supernode names, and that do not answer.
    async fn broadcast_to(&self, address: &str, report: &GatewayReport) -> Vec<String> {
        let reply = self.0.ask_server(Role::Supernode, address, HEARTBEAT_RETRY_MAX, report.to_request(true)).await;
        let leaders = reply.filter(|_| !report.stopping).unwrap_or_default().cluster_leaders;
        let pings = leaders.into_iter().map(|leader| self.ping(Role::Chunkserver(leader.cluster), leader.control));
        join_all(pings).await.into_iter().flatten().collect()
    }

    /// Returns `address` if it does not answer.
    async fn ping(&self, role: Role, address: String) -> Option<String> {
        (!self.0.reaches(&role, &address).await).then_some(address)
    }
}

impl std::fmt::Debug for GatewayLink {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GatewayLink").field("settings", &self.0.settings).finish_non_exhaustive()
    }
}
