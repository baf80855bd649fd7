//! Gives a retry the reply of the attempt that was applied (P4), whatever its handler finds in the current state.
//!
//! The row of an RPC in `api/mod.rs` names one of three wrappers. It needs none if its handler only converts the
//! request to a command that `core/fingerprint.rs` lists, and the command's reply back.
//!
//! | wrapper | for a request that | its reply is stored |
//! |---|---|---|
//! | [`replayed`] | has one command, and reads before or after it | by that command (`model/command.rs`) |
//! | [`recorded`] | acts outside the log, or reports the leader's memory | by a second command |
//! | [`identified`] | has several commands ([`Call::step`]), or a secret in its reply | in parts |

use std::sync::Arc;

use common::error::Kind;
use prost::Message;
use prost::bytes::Bytes;
use proto::control::Rpc;
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::context::names_group::{reply_body, unexpected_reply};
use crate::context::request_key::{Replies, RequestKey};
use crate::core::fingerprint;
use crate::core::key_id::derive_idempotency_key;
use crate::model::requests;

/// The bytes that identify a request under its idempotency key. Each row in `api/mod.rs` implements this.
pub(crate) trait Keyed: Rpc {
    /// An encoding that is the same in each attempt. It omits secrets, which its stored digest would help to guess.
    fn identity(&self) -> Bytes;

    /// Nothing is stored for a dry run.
    fn is_dry_run(&self) -> bool {
        false
    }
}

/// Runs `handle` with a key that identifies the request, and not its command.
pub(crate) fn identified<Q: Keyed, F>(call: Call, request: Q, handle: impl FnOnce(Call, Q) -> F) -> F {
    handle(call.identify(&request), request)
}

/// Runs `handle`, and replaces its result with the stored reply, if there is one.
pub(crate) async fn replayed<Q: Keyed, F: Future<Output = Result<Q::Reply, RpcError>>>(
    call: Call,
    request: Q,
    handle: impl FnOnce(Call, Q) -> F,
) -> Result<Q::Reply, RpcError> {
    let call = call.identify(&request);
    let result = handle(call.clone(), request).await;
    let has_skipped_log = call.replies.stored.as_ref().is_some_and(|stored| stored.get().is_none());
    if has_skipped_log && !result.as_ref().is_err_and(|error| error.kind == Kind::NotLeader) {
        Box::pin(call.replay_after_handler()).await?;
    }
    call.stored_bytes().map_or(result, decode::<Q>)
}

/// Runs `handle` unless its reply is stored, and then stores it. If this supernode loses its leadership between the
/// two, a retry runs `handle` again.
/// Errors: also `Busy` while an earlier attempt is running.
pub(crate) async fn recorded<Q: Keyed, F: Future<Output = Result<Q::Reply, RpcError>>>(
    call: Call,
    request: Q,
    handle: impl FnOnce(Call, Q) -> F,
) -> Result<Q::Reply, RpcError> {
    let Some(key) = call.key else { return handle(call, request).await };
    let session = LoginSession::authenticate(&call).await?;
    let context = Arc::clone(&call.context);
    let _running = context.running_requests.begin(session.user_id(), key.key)?;
    context.require_leader()?;
    // The handler's own command, if it has one, uses the caller's key.
    let record = call.clone().identify(&request).step(0);
    if record.replay(session).await?.is_some() {
        return decode::<Q>(record.stored_bytes().ok_or_else(unexpected_reply)?);
    }
    let reply = handle(call, request).await?;
    if let Err(error) = record.with_reply(&reply).store_reply(session).await {
        tracing::debug!(%error, "the request has succeeded, but its reply was not stored");
    }
    Ok(reply)
}

fn decode<Q: Keyed>(reply: Bytes) -> Result<Q::Reply, RpcError> {
    Q::decode_reply(reply).map_err(|_| unexpected_reply())
}

impl Call {
    fn identify<Q: Keyed>(self, request: &Q) -> Self {
        match self.key {
            Some(key) if !request.is_dry_run() => {
                let request_digest = Some(fingerprint::of_rpc(Q::PATH, &request.identity()));
                self.with_key(Some(RequestKey { request_digest, ..key }))
            }
            _ => self,
        }
    }

    /// This call with another idempotency key, and without the replies of the present one.
    pub(crate) fn with_key(mut self, key: Option<RequestKey>) -> Self {
        self.key = key;
        self.replies = Replies { known: None, stored: key.and_then(|key| key.request_digest).map(|_| Arc::default()) };
        self
    }

    /// The call for the command `number` of a request that has several. Only the first command under each number is
    /// applied, even if a retry builds a different one.
    pub(crate) fn step(&self, number: u32) -> Self {
        let derive =
            |key: RequestKey| RequestKey { key: derive_idempotency_key(&number.to_be_bytes(), key.key), ..key };
        self.clone().with_key(self.key.filter(|key| key.request_digest.is_some()).map(derive))
    }

    /// Makes the command of this call store `reply`, which must have no secret.
    pub(crate) fn with_reply(mut self, reply: &impl Message) -> Self {
        self.replies.known = self.replies.stored.as_ref().map(|_| reply.encode_to_vec().into());
        self
    }

    /// The reply that is stored under the key, once the call's command was proposed or replayed.
    pub(crate) fn stored_reply<R: Message + Default>(&self) -> Result<Option<R>, RpcError> {
        self.stored_bytes().map(R::decode).transpose().map_err(|_| unexpected_reply())
    }

    fn stored_bytes(&self) -> Option<Bytes> {
        self.replies.stored.as_ref()?.get()?.clone()
    }

    /// The reply to an earlier attempt's command in this [step](Call::step).
    /// Errors: that command was refused, or the key belongs to another request or has expired.
    pub(crate) async fn replay(&self, session: LoginSession) -> Result<Option<Reply>, RpcError> {
        let Some(key) = self.key else { return Ok(None) };
        let asked = key.dedupe_request(session.principal);
        let now = self.context.now();
        let query = move |tables: &Connection| match requests::stored_reply(tables, &asked)? {
            None => requests::admit(tables, &asked, now).map(|_| None),
            stored => Ok(stored),
        };
        let stored = self.context.read_local(query).await?;
        stored.inspect(|reply| self.replies.record(reply)).map(reply_body).transpose()
    }

    /// Like [`Call::replay`], but fails only with a stored refusal, or if a second site has yet to confirm the stored
    /// reply. Otherwise the handler's error is more precise.
    async fn replay_after_handler(&self) -> Result<(), RpcError> {
        let Ok(session) = LoginSession::authenticate(self).await else { return Ok(()) };
        match self.find_stored(self.key.map(|key| key.dedupe_request(session.principal))).await {
            Ok(Some(stored)) => {
                self.replies.record(&stored);
                reply_body(stored).map(drop)
            }
            Err(error) if error.code == ErrorCode::OutcomeUnknown => Err(error),
            Ok(None) | Err(_) => Ok(()),
        }
    }

    /// Commits a [step](Call::step) that changes nothing.
    pub(crate) async fn store_reply(&self, session: LoginSession) -> Result<Reply, RpcError> {
        let Some(key) = self.key else { return Ok(Reply::Done(log::Done {})) };
        self.propose(Command::StoreReply(log::Done {}), Some(key.dedupe_request(session.principal))).await
    }
}
