//! This node's client of the cluster's leader, which may be this node itself.

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::net::Network;
use common::tls::{Reloadable, Role};
use proto::CONTROL_MESSAGE_BYTES_MAX;
use proto::control::{CallSpec, GroupClient, MemberChannel, Patience, RemoteGroup};
use proto::error::{ErrorCode, RpcError};
use proto::nodes::v1 as wire;
use proto::nodes::v1::nodes_client::NodesClient;
use rustls::ClientConfig;
use tonic::transport::Channel;
use tonic::{Response, Status};

use crate::cluster::Cluster;
use crate::cluster::api::{heartbeat, lease_copies, report_inventory};

/// A placeholder address for this process. Calls to it need no connection.
const HERE: &str = "this node";
/// Timeout of a heartbeat. It is shorter than the time after which a silent node is declared dead.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(2);
/// A heartbeat is retried only briefly, because the next one carries newer state.
const HEARTBEAT_PATIENCE: Patience = Patience::of(Duration::from_millis(100));
/// Timeout of one page of inventory.
const INVENTORY_TIMEOUT: Duration = Duration::from_secs(30);
const INVENTORY_PATIENCE: Patience = Patience::of(Duration::from_secs(35));

/// Sends each call to this process first. If this process is not the leader, the call is redirected to the leader that
/// the local Raft group knows.
pub(crate) struct LeaderLink {
    cluster: Arc<Cluster>,
    client: GroupClient,
}

impl LeaderLink {
    pub(crate) fn new(cluster: Arc<Cluster>, network: Network, tls: impl Into<Reloadable<ClientConfig>>) -> Self {
        let client = GroupClient::new(network, tls, cluster.clock.clone(), cluster.random.clone());
        Self { cluster, client }
    }

    pub(crate) async fn heartbeat(&self, request: wire::HeartbeatRequest) -> Result<wire::HeartbeatReply, RpcError> {
        let send = |member: MemberChannel| {
            let (cluster, request) = (Arc::clone(&self.cluster), request.clone());
            async move {
                match member.address == HERE {
                    true => in_own_task(heartbeat::heartbeat(cluster, request)).await,
                    false => nodes(&member).heartbeat(member.request(request)).await,
                }
            }
        };
        let group = self.group();
        let call = CallSpec::leader("heartbeat", &group).within(HEARTBEAT_TIMEOUT);
        Ok(self.client.ask(call, || HEARTBEAT_PATIENCE, send).await?)
    }

    /// Reports finished copy jobs, and leases new ones.
    pub(crate) async fn lease_copies(
        &self,
        request: wire::LeaseCopiesRequest,
    ) -> Result<wire::LeaseCopiesReply, RpcError> {
        let send = |member: MemberChannel| {
            let (cluster, request) = (Arc::clone(&self.cluster), request.clone());
            async move {
                match member.address == HERE {
                    true => in_own_task(lease_copies::lease_copies(cluster, request)).await,
                    false => nodes(&member).lease_copies(member.request(request)).await,
                }
            }
        };
        let group = self.group();
        let call = CallSpec::leader("lease copies", &group).within(HEARTBEAT_TIMEOUT);
        Ok(self.client.ask(call, || HEARTBEAT_PATIENCE, send).await?)
    }

    /// Sends one page of inventory. Retries while there is no leader.
    pub(crate) async fn report_inventory(
        &self,
        request: wire::InventoryRequest,
    ) -> Result<wire::InventoryReply, RpcError> {
        let send = |member: MemberChannel| {
            let (cluster, request) = (Arc::clone(&self.cluster), request.clone());
            async move {
                match member.address == HERE {
                    true => in_own_task(report_inventory::report_inventory(cluster, request)).await,
                    false => nodes(&member).report_inventory(member.request(request)).await,
                }
            }
        };
        let group = self.group();
        let call = CallSpec::leader("report inventory", &group).within(INVENTORY_TIMEOUT);
        Ok(self.client.ask(call, || INVENTORY_PATIENCE, send).await?)
    }

    /// Returns a fresh target list for each call, so that this process is asked before a previously known leader.
    fn group(&self) -> RemoteGroup {
        let role = Role::Chunkserver(self.cluster.config.cluster.clone());
        RemoteGroup::new("members of the cluster", role, vec![HERE.to_owned()])
    }
}

/// Runs the leader's handler locally in a separate task, so that a timeout cannot cancel a commit.
async fn in_own_task<T: Send + 'static>(
    work: impl Future<Output = Result<T, RpcError>> + Send + 'static,
) -> Result<Response<T>, Status> {
    let panicked = |error: tokio::task::JoinError| RpcError::new(Kind::Fatal, ErrorCode::Panic, error.to_string());
    Ok(Response::new(tokio::spawn(work).await.map_err(panicked)??))
}

fn nodes(member: &MemberChannel) -> NodesClient<Channel> {
    NodesClient::new(member.channel.clone())
        .max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
}
