//! One control call to a group: adds the token and the idempotency key, and converts failures to client errors.
//!
//! A server may have applied an attempt even if no reply arrived. Requests that change state therefore carry an
//! idempotency key, by which the servers recognise a retry (P4): see [`Call::with_key`].

use std::sync::atomic::Ordering;

use bytes::Bytes;
use common::error::Kind;
use common::ids::IdempotencyKey;
use common::time::{ClusterTime, Instant};
use common::tls::Role;
use futures::TryFutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use proto::control::{Answer, CallError, CallSpec, MemberChannel, Rpc};
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as names;
use proto::trace::TRACE_PARENT_HEADER;
use proto::{
    AUTHORIZATION_HEADER, FORWARDED_FOR_HEADER, IDEMPOTENCY_BORN_HEADER, IDEMPOTENCY_KEY_HEADER, MOUNT_ID_HEADER,
    PROTOCOL_VERSION, PROTOCOL_VERSION_MIN,
};
use tonic::{Code, Request, Status};

use super::Router;
use super::release::check_greeting;
use crate::error::Error;

/// The idempotency key of one change, with the cluster time of its creation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChangeKey {
    pub(crate) key: IdempotencyKey,
    pub(crate) born: ClusterTime,
}

/// An encoded request, and how to send it.
pub(crate) struct Call<'a> {
    pub(crate) spec: CallSpec<'a>,
    path: &'static str,
    message: Bytes,
    /// With a key, the servers apply the change once, however often it is sent.
    key: Option<ChangeKey>,
    /// Replaces [`Attempt::send`], for callers that must see the outcome of each attempt.
    observer: Option<&'a Observer<'a>>,
}

/// Sends an attempt and returns its outcome.
pub(crate) type Observer<'a> = dyn Fn(Attempt) -> Answer<'a, Bytes> + Sync + 'a;

/// An encoded reply, once it is ready.
pub(crate) type EncodedReply<'a> = BoxFuture<'a, Result<Bytes, Error>>;

impl<'a> Call<'a> {
    pub(crate) fn new<Q: Rpc>(spec: CallSpec<'a>, message: Q) -> Self {
        Self { spec, path: Q::PATH, message: message.encode_request(), key: None, observer: None }
    }

    pub(crate) fn with_key(self, key: ChangeKey) -> Self {
        Self { key: Some(key), ..self }
    }

    pub(crate) fn with_observer(self, observer: Option<&'a Observer<'a>>) -> Self {
        Self { observer, ..self }
    }
}

/// Waits for `reply`, and decodes it as the reply to a `Q`. Only this step is compiled for each RPC.
pub(crate) async fn decode<Q: Rpc>(reply: EncodedReply<'_>) -> Result<Q::Reply, Error> {
    Q::decode_reply(reply.await?).map_err(|_| Error::protocol("a malformed reply"))
}

/// A request to one member, ready to be sent.
pub(crate) struct Attempt {
    member: MemberChannel,
    path: &'static str,
    request: Request<Bytes>,
}

impl Attempt {
    pub(super) fn address(&self) -> &str {
        &self.member.address
    }

    pub(crate) fn send(self) -> Answer<'static, Bytes> {
        let Self { member, path, request } = self;
        let answer = member.send(path, request);
        Box::pin(async move {
            let reply = answer.await.map_err(explain_unimplemented)?;
            if path == names::HelloRequest::PATH {
                let greeting = reply.get_ref().clone();
                Box::pin(check_greeting(&member, greeting)).await?;
            }
            Ok(reply)
        })
    }
}

/// Converts `Unimplemented` to `E_FEATURE_LEVEL`: the server is too old to have the RPC.
fn explain_unimplemented(status: Status) -> Status {
    if status.code() != Code::Unimplemented {
        return status;
    }
    RpcError::new(Kind::Invalid, ErrorCode::FeatureLevel, "a server runs a version without this feature").into()
}

impl Router {
    /// Sends `message` until a member answers or the deadline passes.
    pub(crate) fn ask<'a, Q: Rpc>(
        &'a self,
        spec: CallSpec<'a>,
        message: Q,
    ) -> impl Future<Output = Result<Q::Reply, Error>> + 'a {
        decode::<Q>(self.call(Call::new(spec, message)))
    }

    /// Like [`Router::ask`], for an encoded request. Logs in again if the token of an access key is rejected.
    pub(crate) fn call<'a>(&'a self, call: Call<'a>) -> EncodedReply<'a> {
        Box::pin(async move {
            let renewal = self.renewal().filter(|_| call.spec.group.role == Role::Supernode);
            match (self.call_without_renewal(&call).await, renewal) {
                (Err(error), Some(renewal)) if error.is_token_rejected() => self.renew(renewal).await?,
                (answer, _) => return answer,
            }
            self.call_without_renewal(&call).await
        })
    }

    /// Like [`Router::call`], with a new idempotency key.
    pub(crate) fn call_with_new_key<'a>(&'a self, call: Call<'a>) -> EncodedReply<'a> {
        Box::pin(async move { self.call(call.with_key(self.new_idempotency_key().await?)).await })
    }

    /// Like [`Router::call`], but never logs in again.
    pub(super) fn call_without_renewal<'a>(&'a self, call: &'a Call<'_>) -> EncodedReply<'a> {
        Box::pin(async move {
            let begun = self.settings.seams.clock.now();
            // The error of the previous attempt, if it was answered.
            let failed = &Mutex::new(None);
            let send = |member| -> Answer<'_, Bytes> {
                self.report_retry(call, begun, failed.lock().take());
                let attempt = self.prepare_attempt(call, member);
                let answer = match call.observer {
                    Some(observer) => observer(attempt),
                    None => attempt.send(),
                };
                Box::pin(answer.inspect_err(move |status| *failed.lock() = Some(RpcError::from(status.clone()))))
            };
            let spec = call.spec;
            let outcome = self.groups.call(spec, &|| self.patience(spec), &send).await;
            outcome.inspect(|_| self.record_success(spec)).map_err(|error| match error {
                CallError::Answered(source) => Error::Call { call: spec.call, source: self.attach_request_id(source) },
                CallError::Unreachable { tried, last } => {
                    Error::Unreachable { whom: spec.group.whom.clone(), tried, source: self.attach_request_id(last) }
                }
            })
        })
    }

    /// Reports why `call` is sent again. Before any progress, a call to a group that is down soon fails instead.
    fn report_retry(&self, call: &Call<'_>, begun: Instant, error: Option<RpcError>) {
        if self.has_made_progress(call.spec) || error.as_ref().is_some_and(|error| error.kind == Kind::Busy) {
            let reason = error.as_ref().map_or("a server does not answer", |error| error.message.as_str());
            self.waits.report(begun, call.spec.call, &reason);
        }
    }

    /// Adds the deadline, the token, the idempotency key and the trace to the message of `call`.
    fn prepare_attempt(&self, call: &Call<'_>, member: MemberChannel) -> Attempt {
        let mut request = member.request(call.message.clone());
        let metadata = request.metadata_mut();
        let token = self.token().filter(|_| call.spec.group.role == Role::Supernode);
        if let Some(bearer) = token.and_then(|token| format!("Bearer {token}").parse().ok()) {
            metadata.insert(AUTHORIZATION_HEADER, bearer);
        }
        if let Some(ChangeKey { key, born }) = call.key {
            if let Ok(key) = key.to_string().parse() {
                metadata.insert(IDEMPOTENCY_KEY_HEADER, key);
            }
            metadata.insert(IDEMPOTENCY_BORN_HEADER, born.as_millis().into());
        }
        metadata.insert(TRACE_PARENT_HEADER, self.trace.header());
        if let Some(address) = &self.forwarded_for {
            metadata.insert(FORWARDED_FOR_HEADER, address.clone());
        }
        let mount_id = self.mount_id.load(Ordering::Relaxed);
        if mount_id != 0 && call.spec.group.role == Role::Supernode {
            metadata.insert(MOUNT_ID_HEADER, mount_id.into());
        }
        Attempt { member, path: call.path, request }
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
        self.hello_with(None).await
    }

    pub(super) fn hello_request(&self) -> names::HelloRequest {
        names::HelloRequest {
            protocol_version_min: PROTOCOL_VERSION_MIN,
            protocol_version_max: PROTOCOL_VERSION,
            agent: self.settings.agent.clone(),
            host: self.settings.host.clone(),
            site: self.settings.site.clone(),
        }
    }

    /// Like [`Router::hello`], but `observer` sends each attempt.
    pub(super) async fn hello_with<'a>(&'a self, observer: Option<&'a Observer<'a>>) -> Result<ClusterTime, Error> {
        let request = self.hello_request();
        let call = Call::new(CallSpec::member("hello", self.supernodes()), request.clone()).with_observer(observer);
        let reply = decode::<names::HelloRequest>(self.call(call)).await?;
        let reply = self.current_greeting(&request, reply).await;
        let understood = PROTOCOL_VERSION_MIN..=PROTOCOL_VERSION;
        if !understood.contains(&reply.protocol_version) {
            return Err(Error::protocol(format!(
                "protocol version {}; this build understands {understood:?}",
                reply.protocol_version
            )));
        }
        self.learn_members(&reply);
        self.learn_location(&reply);
        self.set_small_file_bytes_max(reply.inline_file_bytes_max);
        *self.chunk_bytes_min.lock() = reply.chunk_bytes_min;
        self.queues.feature_level.store(reply.feature_level, Ordering::Relaxed);
        let now = ClusterTime::from_millis(reply.names_time_millis);
        self.names_clock.set(now, &self.settings.seams.clock);
        Ok(now)
    }

    /// The feature level of the supernodes, as last reported; 0 before the first `hello`.
    pub(super) fn feature_level(&self) -> u32 {
        self.queues.feature_level.load(Ordering::Relaxed)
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
