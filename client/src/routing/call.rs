//! One control call to a group: adds the token and the idempotency key, and converts failures to client errors.
//!
//! A server may have applied an attempt even if no reply arrived. Requests that change state therefore carry an
//! idempotency key, by which the servers recognise a retry (P4): see [`Attempt::request_with_key`].

use std::sync::atomic::Ordering;

use common::error::Kind;
use common::ids::IdempotencyKey;
use common::time::ClusterTime;
use common::tls::Role;
use proto::access::v1::access_client::AccessClient;
use proto::backup::v1::backups_client::BackupsClient;
use proto::control::{CallError, CallSpec, MemberChannel};
use proto::error::{ErrorCode, RpcError};
use proto::files::v1::files_client::FilesClient;
use proto::gateway::v1::gateways_client::GatewaysClient;
use proto::kv::MESSAGE_BYTES_MAX;
use proto::kv::v1::kv_client::KvClient;
use proto::kv::v1::stores_client::StoresClient;
use proto::names::v1 as names;
use proto::names::v1::names_client::NamesClient;
use proto::objects::v1::objects_client::ObjectsClient;
use proto::overlay::v1::overlay_client::OverlayClient;
use proto::replication::v1::replication_client::ReplicationClient;
use proto::tier::v1::tiers_client::TiersClient;
use proto::trace::TRACE_PARENT_HEADER;
use proto::trash::v1::trash_client::TrashClient;
use proto::{
    AUTHORIZATION_HEADER, CONTROL_MESSAGE_BYTES_MAX, FORWARDED_FOR_HEADER, IDEMPOTENCY_BORN_HEADER,
    IDEMPOTENCY_KEY_HEADER, PROTOCOL_VERSION, PROTOCOL_VERSION_MIN,
};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use super::Router;
use crate::error::Error;

/// Builds a closure that makes one attempt at a call of a generated gRPC client, for example `rpc!(names.stat)`.
macro_rules! rpc {
    (access.$call:ident) => {
        |attempt: $crate::routing::Attempt, request| async move {
            attempt.access().$call(request).await.map_err($crate::routing::explain_unimplemented)
        }
    };
    (replication.$call:ident) => {
        |attempt: $crate::routing::Attempt, request| async move {
            attempt.replication().$call(request).await.map_err($crate::routing::explain_unimplemented)
        }
    };
    (tiers.$call:ident) => {
        |attempt: $crate::routing::Attempt, request| async move {
            attempt.tiers().$call(request).await.map_err($crate::routing::explain_unimplemented)
        }
    };
    (gateways.$call:ident) => {
        |attempt: $crate::routing::Attempt, request| async move {
            attempt.gateways().$call(request).await.map_err($crate::routing::explain_unimplemented)
        }
    };
    (objects.$call:ident) => {
        |attempt: $crate::routing::Attempt, request| async move {
            attempt.objects().$call(request).await.map_err($crate::routing::explain_unimplemented)
        }
    };
    (overlay.$call:ident) => {
        |attempt: $crate::routing::Attempt, request| async move {
            attempt.overlay().$call(request).await.map_err($crate::routing::explain_unimplemented)
        }
    };
    (stores.$call:ident) => {
        |attempt: $crate::routing::Attempt, request| async move {
            attempt.stores().$call(request).await.map_err($crate::routing::explain_unimplemented)
        }
    };
    ($service:ident.$call:ident) => {
        |attempt: $crate::routing::Attempt, request| async move { attempt.$service().$call(request).await }
    };
}
pub(crate) use rpc;

/// Converts `Unimplemented` to `E_FEATURE_LEVEL`: the server is too old to have the requested service.
pub(crate) fn explain_unimplemented(status: Status) -> Status {
    if status.code() != Code::Unimplemented {
        return status;
    }
    RpcError::new(Kind::Invalid, ErrorCode::FeatureLevel, "a server runs a version without this feature").into()
}

/// The idempotency key of one change, with the cluster time of its creation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChangeKey {
    pub(crate) key: IdempotencyKey,
    pub(crate) born: ClusterTime,
}

/// One attempt: a channel, and the metadata of its requests.
pub(crate) struct Attempt {
    member: MemberChannel,
    token: Option<String>,
}

impl Attempt {
    pub(super) fn address(&self) -> &str {
        &self.member.address
    }

    /// Adds the deadline and the token to `message`.
    pub(crate) fn request<M>(&self, message: M) -> Request<M> {
        let mut request = self.member.request(message);
        let bearer = self.token.as_ref().and_then(|token| format!("Bearer {token}").parse().ok());
        if let Some(bearer) = bearer {
            request.metadata_mut().insert(AUTHORIZATION_HEADER, bearer);
        }
        request
    }

    /// Like [`Attempt::request`], but also adds the idempotency key `change_key`: the servers apply the change once,
    /// however often it is sent.
    pub(crate) fn request_with_key<M>(&self, message: M, change_key: ChangeKey) -> Request<M> {
        let mut request = self.request(message);
        let metadata = request.metadata_mut();
        if let Ok(key) = change_key.key.to_string().parse() {
            metadata.insert(IDEMPOTENCY_KEY_HEADER, key);
        }
        metadata.insert(IDEMPOTENCY_BORN_HEADER, change_key.born.as_millis().into());
        request
    }

    pub(crate) fn names(&self) -> NamesClient<Channel> {
        NamesClient::new(self.member.channel.clone()).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
    }

    pub(crate) fn access(&self) -> AccessClient<Channel> {
        AccessClient::new(self.member.channel.clone()).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
    }

    pub(crate) fn objects(&self) -> ObjectsClient<Channel> {
        ObjectsClient::new(self.member.channel.clone()).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
    }

    pub(crate) fn tiers(&self) -> TiersClient<Channel> {
        TiersClient::new(self.member.channel.clone())
    }

    pub(crate) fn replication(&self) -> ReplicationClient<Channel> {
        ReplicationClient::new(self.member.channel.clone()).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
    }

    pub(crate) fn backups(&self) -> BackupsClient<Channel> {
        BackupsClient::new(self.member.channel.clone()).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
    }

    pub(crate) fn gateways(&self) -> GatewaysClient<Channel> {
        GatewaysClient::new(self.member.channel.clone())
    }

    pub(crate) fn trash(&self) -> TrashClient<Channel> {
        TrashClient::new(self.member.channel.clone()).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
    }

    pub(crate) fn stores(&self) -> StoresClient<Channel> {
        StoresClient::new(self.member.channel.clone()).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
    }

    pub(crate) fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.member.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn overlay(&self) -> OverlayClient<Channel> {
        OverlayClient::new(self.member.channel.clone()).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
    }

    pub(crate) fn files(&self) -> FilesClient<Channel> {
        FilesClient::new(self.member.channel.clone()).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
    }
}

impl Router {
    /// Sends `message` until a member answers or the deadline passes. `send` makes one attempt (see [`rpc`]).
    pub(crate) async fn ask<M: Clone, T, A: Future<Output = Result<Response<T>, Status>>>(
        &self,
        ask: CallSpec<'_>,
        message: M,
        send: impl Fn(Attempt, Request<M>) -> A,
    ) -> Result<T, Error> {
        self.ask_with(ask, |attempt| attempt.request(message.clone()), send).await
    }

    /// Like [`Router::ask`], but calls `request` to build the request of each attempt.
    pub(crate) async fn ask_with<M, T, A: Future<Output = Result<Response<T>, Status>>>(
        &self,
        ask: CallSpec<'_>,
        request: impl Fn(&Attempt) -> Request<M>,
        send: impl Fn(Attempt, Request<M>) -> A,
    ) -> Result<T, Error> {
        let mut renewal = self.renewal().filter(|_| ask.group.role == Role::Supernode);
        loop {
            let renewing = match (self.ask_without_renewal(ask, &request, &send).await, renewal.take()) {
                (Err(error), Some(renewal)) if error.is_token_rejected() => self.renew(renewal),
                (answer, _) => return answer,
            };
            renewing.await?;
        }
    }

    /// Like [`Router::ask_with`], but never logs in again.
    pub(super) async fn ask_without_renewal<M, T, A: Future<Output = Result<Response<T>, Status>>>(
        &self,
        ask: CallSpec<'_>,
        request: impl Fn(&Attempt) -> Request<M>,
        send: impl Fn(Attempt, Request<M>) -> A,
    ) -> Result<T, Error> {
        let token = || self.token().filter(|_| ask.group.role == Role::Supernode);
        let send = |member| {
            let attempt = Attempt { member, token: token() };
            let mut request = request(&attempt);
            request.metadata_mut().insert(TRACE_PARENT_HEADER, self.trace.header());
            if let Some(address) = &self.forwarded_for {
                request.metadata_mut().insert(FORWARDED_FOR_HEADER, address.clone());
            }
            send(attempt, request)
        };
        self.groups.ask(ask, || self.patience(), send).await.map_err(|error| match error {
            CallError::Answered(source) => Error::Call { call: ask.call, source: self.attach_request_id(source) },
            CallError::Unreachable { tried, last } => {
                Error::Unreachable { whom: ask.group.whom.clone(), tried, source: self.attach_request_id(last) }
            }
        })
    }

    /// Sets the request id if the error has none, as is the case for local and transport errors.
    pub(crate) fn attach_request_id(&self, mut error: Box<RpcError>) -> Box<RpcError> {
        if error.request_id.is_empty() {
            error.request_id = self.trace.id().to_string();
        }
        error
    }

    /// Reads the names group's members and cluster time from a supernode, and checks the protocol version.
    pub(crate) async fn hello(&self) -> Result<ClusterTime, Error> {
        self.hello_with(rpc!(names.hello)).await
    }

    /// Like [`Router::hello`], but `send` makes each attempt.
    pub(super) async fn hello_with<A: Future<Output = Result<Response<names::HelloReply>, Status>>>(
        &self,
        send: impl Fn(Attempt, Request<names::HelloRequest>) -> A,
    ) -> Result<ClusterTime, Error> {
        let request = names::HelloRequest {
            protocol_version_min: PROTOCOL_VERSION_MIN,
            protocol_version_max: PROTOCOL_VERSION,
            agent: self.settings.agent.clone(),
        };
        let ask = CallSpec::member("hello", self.supernodes());
        let reply: names::HelloReply = self.ask(ask, request, send).await?;
        let understood = PROTOCOL_VERSION_MIN..=PROTOCOL_VERSION;
        if !understood.contains(&reply.protocol_version) {
            return Err(Error::protocol(format!(
                "protocol version {}; this build understands {understood:?}",
                reply.protocol_version
            )));
        }
        self.supernodes().learn(&reply.supernodes);
        self.set_small_file_bytes_max(reply.inline_file_bytes_max);
        *self.chunk_bytes_min.lock() = reply.chunk_bytes_min;
        self.queues.takes_batches.store(reply.takes_batches, Ordering::Relaxed);
        let now = ClusterTime::from_millis(reply.names_time_millis);
        self.names_clock.set(now, &self.settings.seams.clock);
        Ok(now)
    }

    /// The smallest chunk size for new files, as last reported.
    pub(crate) fn chunk_bytes_min(&self) -> Option<u64> {
        *self.chunk_bytes_min.lock()
    }

    /// Creates an idempotency key for one change.
    pub(crate) async fn new_idempotency_key(&self) -> Result<ChangeKey, Error> {
        let born = self.names_time().await?;
        // As in UUIDv7, a 48-bit timestamp comes first, so that new keys are adjacent in the supernodes' indexes and
        // share pages.
        let random = u128::from_be_bytes(self.settings.seams.random.bytes());
        let key = IdempotencyKey::new((u128::from(born.as_millis()) << 80 | random >> 48).to_be_bytes());
        Ok(ChangeKey { key, born })
    }

    /// The cluster time of the names group. Asks a supernode if the last answer is too old.
    async fn names_time(&self) -> Result<ClusterTime, Error> {
        match self.names_clock.now(&self.settings.seams.clock) {
            Some(now) => Ok(now),
            None => Box::pin(self.hello()).await,
        }
    }
}
