//! Client of the names group.
//!
//! Invariant: one supernode that answers is enough. Further addresses are learned from redirects and replies; the
//! configured ones are never forgotten. Every call has a deadline (P10).

use std::time::Duration;

use common::net::Network;
use common::random::Random;
use common::time::Clock;
use common::tls::{Reloadable, Role};
use proto::CONTROL_MESSAGE_BYTES_MAX;
use proto::control::{CallSpec, GroupClient, MemberChannel, Patience, RemoteGroup};
use proto::error::RpcError;
use proto::registry::v1 as wire;
use proto::registry::v1::registry_client::RegistryClient;
use rustls::ClientConfig;
use tonic::transport::Channel;

/// Retries are short, because the callers are loops that try again with newer state.
const PATIENCE: Patience = Patience::of(Duration::from_secs(5));
/// Timeout of one batch of publications.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);

/// The names group, as this cluster knows it.
pub(crate) struct Supernodes {
    client: GroupClient,
    group: RemoteGroup,
}

impl Supernodes {
    /// For a cluster that was configured with these control addresses.
    pub(crate) fn new(
        configured: Vec<String>,
        network: Network,
        tls: impl Into<Reloadable<ClientConfig>>,
        clock: Clock,
        random: Random,
    ) -> Self {
        let client = GroupClient::new(network, tls, clock, random);
        Self { client, group: RemoteGroup::new("supernodes", Role::Supernode, configured) }
    }

    /// Whether no supernode is configured.
    pub(crate) fn is_empty(&self) -> bool {
        self.group.order(true).is_empty()
    }

    /// Reports state and load. Returns releases and aborted uploads.
    /// Errors: no leading supernode could be reached, or it refused the request.
    pub(crate) async fn heartbeat(&self, request: &wire::HeartbeatRequest) -> Result<wire::HeartbeatReply, RpcError> {
        let send = |member: MemberChannel| {
            let request = member.request(request.clone());
            async move { registry(member).heartbeat(request).await }
        };
        let call = CallSpec::leader("heartbeat", &self.group);
        Ok(self.client.ask(call, || PATIENCE, send).await?)
    }

    /// Returns the data that a node needs to validate tickets and grants. Any supernode may answer.
    /// Errors: no supernode with a quorum could be reached.
    pub(crate) async fn ticket_rules(&self, request: &wire::TicketRulesRequest) -> Result<wire::TicketRules, RpcError> {
        let send = |member: MemberChannel| {
            let request = member.request(request.clone());
            async move { registry(member).get_ticket_rules(request).await }
        };
        let call = CallSpec::any("ticket rules", &self.group);
        let rules = self.client.ask(call, || PATIENCE, send).await?;
        self.group.learn(&rules.supernodes);
        Ok(rules)
    }

    /// Requests small files to store.
    /// Errors: as [`Supernodes::heartbeat`].
    pub(crate) async fn begin_moves(
        &self,
        request: &wire::BeginMovesRequest,
    ) -> Result<wire::BeginMovesReply, RpcError> {
        let send = |member: MemberChannel| {
            let request = member.request(request.clone());
            async move { registry(member).begin_moves(request).await }
        };
        Ok(self.client.ask(CallSpec::leader("begin moves", &self.group), || PATIENCE, send).await?)
    }

    /// Requests the publication of sealed versions. Returns the outcomes.
    /// Errors: as [`Supernodes::heartbeat`].
    pub(crate) async fn publish(&self, request: &wire::PublishRequest) -> Result<wire::PublishReply, RpcError> {
        let send = |member: MemberChannel| {
            let request = member.request(request.clone());
            async move { registry(member).publish(request).await }
        };
        let call = CallSpec::leader("publish", &self.group).within(PUBLISH_TIMEOUT);
        Ok(self.client.ask(call, || PATIENCE, send).await?)
    }
}

fn registry(member: MemberChannel) -> RegistryClient<Channel> {
    RegistryClient::new(member.channel)
        .max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
}
