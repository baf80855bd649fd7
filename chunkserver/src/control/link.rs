//! This node's client of the cluster's leader, which may be this node itself.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::error::Kind;
use common::net::Network;
use common::tls::{Reloadable, Role};
use futures::future::BoxFuture;
use proto::control::{Answer, CallSpec, GroupClient, MemberChannel, Patience, RemoteGroup, Rpc};
use proto::error::{ErrorCode, RpcError};
use proto::names::v1::Endpoint;
use proto::nodes::v1 as wire;
use rustls::ClientConfig;
use tonic::Response;

use crate::cluster::Cluster;
use crate::cluster::api::{heartbeat, lease_copies, report_inventory};

/// Timeout of a heartbeat. It is shorter than the time after which a silent node is declared dead.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(2);
/// A heartbeat is retried only briefly, because the next one carries newer state.
const HEARTBEAT_PATIENCE: Patience = Patience::of(Duration::from_millis(100));
/// A request for copy jobs waits for two commits. The limit is well below the duration of a lease.
const LEASE_TIMEOUT: Duration = Duration::from_secs(8);
/// Timeout of one page of inventory.
const INVENTORY_TIMEOUT: Duration = Duration::from_secs(30);
const INVENTORY_PATIENCE: Patience = Patience::of(Duration::from_secs(35));

/// Sends each call to this process first. If this process is not the leader, the call is redirected to the leader that
/// the local Raft group knows. If it knows none, the other voters are asked, because only the link between this node
/// and the leader may be broken.
pub(crate) struct LeaderLink {
    cluster: Arc<Cluster>,
    client: GroupClient,
    /// The targets of calls while this node hears no leader. They remember which member answered.
    voters: Arc<RemoteGroup>,
}

impl LeaderLink {
    pub(crate) fn new(cluster: Arc<Cluster>, network: Network, tls: impl Into<Reloadable<ClientConfig>>) -> Self {
        let client = GroupClient::new(network, tls, cluster.clock.clone(), cluster.random.clone());
        let voters = this_process_and(&cluster, []);
        Self { cluster, client, voters }
    }

    pub(crate) async fn heartbeat(&self, request: wire::HeartbeatRequest) -> Result<wire::HeartbeatReply, RpcError> {
        let group = self.group();
        let call = CallSpec::leader("heartbeat", &group).within(HEARTBEAT_TIMEOUT);
        self.ask(call, HEARTBEAT_PATIENCE, request, heartbeat::heartbeat).await
    }

    /// Reports finished copy jobs, and leases new ones.
    pub(crate) async fn lease_copies(
        &self,
        request: wire::LeaseCopiesRequest,
    ) -> Result<wire::LeaseCopiesReply, RpcError> {
        let group = self.group();
        let call = CallSpec::leader("lease copies", &group).within(LEASE_TIMEOUT);
        self.ask(call, HEARTBEAT_PATIENCE, request, lease_copies::lease_copies).await
    }

    /// Sends one page of inventory. Retries while there is no leader.
    pub(crate) async fn report_inventory(
        &self,
        request: wire::InventoryRequest,
    ) -> Result<wire::InventoryReply, RpcError> {
        let group = self.group();
        let call = CallSpec::leader("report inventory", &group).within(INVENTORY_TIMEOUT);
        self.ask(call, INVENTORY_PATIENCE, request, report_inventory::report_inventory).await
    }

    /// Sends `request`. If the attempt goes to this process, `handler` answers it directly.
    async fn ask<Q: Rpc + Clone, F: Future<Output = Result<Q::Reply, RpcError>> + Send + 'static>(
        &self,
        call: CallSpec<'_>,
        patience: Patience,
        request: Q,
        handler: fn(Arc<Cluster>, Q) -> F,
    ) -> Result<Q::Reply, RpcError> {
        let send = |member: MemberChannel| match member.address == RemoteGroup::THIS_PROCESS {
            true => {
                let reply = handler(Arc::clone(&self.cluster), request.clone());
                in_own_task(Box::pin(async move { reply.await.map(Q::encode_reply) }))
            }
            false => member.send(Q::PATH, member.request(request.encode_request())),
        };
        let call = CallSpec { server_wait: call.server_wait + self.cluster.group.delay_allowance(), ..call };
        self.client.ask_with::<Q>(call, patience, &send).await
    }

    /// Returns the targets of one call. While this node knows the leader, the list is fresh, so that this process is
    /// asked before a previously known leader. The other voters then serve as relays.
    fn group(&self) -> Arc<RemoteGroup> {
        let status = self.cluster.group.status();
        let others = status.members.iter().filter(|member| member.voter && member.node_id != status.node_id);
        let others = others.map(|member| member.control.clone());
        if status.epoch.is_some() || self.cluster.group.other_leader().is_some() {
            return this_process_and(&self.cluster, others);
        }
        self.voters.learn(&others.map(|control| Endpoint { control, ..Endpoint::default() }).collect::<Vec<_>>());
        Arc::clone(&self.voters)
    }
}

fn this_process_and(cluster: &Cluster, others: impl IntoIterator<Item = String>) -> Arc<RemoteGroup> {
    let addresses = std::iter::once(RemoteGroup::THIS_PROCESS.to_owned()).chain(others).collect();
    Arc::new(RemoteGroup::new("members of the cluster", Role::Chunkserver(cluster.config.cluster.clone()), addresses))
}

/// Runs the leader's handler locally in a separate task, so that a timeout cannot cancel a commit.
fn in_own_task(work: BoxFuture<'static, Result<Bytes, RpcError>>) -> Answer<'static, Bytes> {
    let panicked = |error: tokio::task::JoinError| RpcError::new(Kind::Fatal, ErrorCode::Panic, error.to_string());
    Box::pin(async move { Ok(Response::new(tokio::spawn(work).await.map_err(panicked)??)) })
}
