//! The context of a call: the caller's token, idempotency key and certificate. `server::dispatch` admits the call,
//! counts it and limits its time.

use std::borrow::Cow;
use std::future::Future;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use common::error::Kind;
use common::ids::{ClusterId, Epoch, RequestId, UserId};
use common::tls::Role;
use prost::Message;
use proto::control::Rpc;
use proto::error::{ErrorCode, RpcError};
use proto::load::Amounts;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::registry::v1::Affiliation;
use proto::ticket::Purpose;
use proto::{AUTHORIZATION_HEADER, IDEMPOTENCY_BORN_HEADER, IDEMPOTENCY_KEY_HEADER};
use rusqlite::Connection;
use server::admission::{Admission, RequestPermit};
use server::control::Peer;
use server::dispatch::Answer;
use server::slots::Holder;
use tonic::Request;
use tonic::metadata::MetadataMap;

use crate::context::call_load::{self, Subjects};
use crate::context::names_group::reply_body;
use crate::context::parking::{self, Awaited};
use crate::context::request_key::{Replies, RequestKey};
use crate::context::row::Row;
use crate::context::trail::Trail;
use crate::context::{Context, affiliation, convert};
use crate::core::permission::ANONYMOUS;
use crate::model::clusters::cluster::Cluster;
use crate::model::error::{ApplyError, split_refusal};
use crate::model::requests;

/// A call without its request message.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) context: Arc<Context>,
    pub(super) row: &'static Row,
    /// The token after `Bearer`; empty if the request has none.
    pub(crate) token: String,
    pub(crate) key: Option<RequestKey>,
    pub(super) replies: Replies,
    pub(crate) trail: Arc<Trail>,
    /// The other end of the connection, with the roles that its certificate proves.
    peer: Option<Peer>,
}

impl Call {
    fn from_request<Q>(
        context: &Arc<Context>,
        row: &'static Row,
        trail: &Arc<Trail>,
        request: &Request<Q>,
    ) -> Result<Self, RpcError> {
        Ok(Self {
            context: Arc::clone(context),
            row,
            token: token(request.metadata()),
            key: key(request.metadata())?,
            replies: Replies::default(),
            trail: Arc::clone(trail),
            peer: Peer::of(request).cloned(),
        })
    }

    /// The call for one item of a batch. If the item has its own `request_id`, its audit records get that id.
    pub(crate) fn of_item(&self, request_id: &[u8]) -> Cow<'_, Self> {
        let with_id = |id| Cow::Owned(Self { trail: Arc::new(self.trail.of_item(id)), ..self.clone() });
        RequestId::try_from(request_id).map_or(Cow::Borrowed(self), with_id)
    }

    /// Like [`NamesGroup::read`](crate::context::names_group::NamesGroup::read), but records a denial in the audit log,
    /// as [`Call::scan`] does.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Connection) -> Result<T, ApplyError> + Send + 'static,
    ) -> Result<T, RpcError> {
        let outcome = self.context.read(|tables| Ok(split_refusal(query(tables))?)).await?;
        outcome.map_err(|refusal| self.trail.refuse(refusal))
    }

    /// Commits a user's command, which writes its own audit record.
    pub(crate) async fn propose(&self, command: Command, dedupe: Option<log::Dedupe>) -> Result<Reply, RpcError> {
        let dedupe = dedupe.map(|dedupe| self.replies.add_known(dedupe));
        let reply = match self.context.propose_from(Some(self.trail.source()), command, dedupe.clone()).await {
            // The first attempt may have been applied before the disk became full.
            Err(error) if error.kind == Kind::Full => self.find_stored(dedupe).await?.ok_or(error)?,
            reply => reply?,
        };
        self.context.confirm_reply(&reply).await?;
        self.replies.record(&reply);
        if reply.denied {
            self.trail.count_denial();
        }
        match reply.recall {
            Some(recall) if reply.refusal.is_some() => Err(self.trail.park(Awaited::Committed(recall))),
            _ => reply_body(reply),
        }
    }

    /// The reply that this supernode has stored for the request `asked`.
    pub(crate) async fn find_stored(&self, asked: Option<log::Dedupe>) -> Result<Option<log::Reply>, RpcError> {
        let Some(asked) = asked else { return Ok(None) };
        let stored = self.context.read_local(move |tables| requests::stored_reply(tables, &asked)).await?;
        if let Some(reply) = &stored {
            self.context.confirm_reply(reply).await?;
        }
        Ok(stored)
    }

    pub(crate) fn require_supernode(&self) -> Result<(), RpcError> {
        if self.peer.as_ref().is_some_and(|peer| peer.has_role(&Role::Supernode)) {
            return Ok(());
        }
        Err(RpcError::new(Kind::Denied, ErrorCode::Certificate, "the connection's certificate is not a supernode's"))
    }

    pub(crate) fn require_gateway(&self) -> Result<(), RpcError> {
        if self.peer.as_ref().is_some_and(Peer::is_gateway) {
            return Ok(());
        }
        Err(RpcError::new(Kind::Denied, ErrorCode::Certificate, "the connection's certificate is not a gateway's"))
    }

    /// The user or address whose share of a lane the call uses.
    pub(super) fn holder(&self) -> Option<Holder> {
        self.peer.as_ref().map(Peer::holder)
    }

    pub(crate) async fn acquire_permit(&self, lane: &Admission) -> Result<RequestPermit, RpcError> {
        lane.admit_for(self.holder()).await
    }

    /// The address of the caller (`ip:port`); empty if it is not known.
    pub(crate) fn peer_address(&self) -> &str {
        self.peer.as_ref().map_or("", Peer::address)
    }

    /// Whether the connection has carried no valid token yet.
    pub(crate) fn is_unauthenticated(&self) -> bool {
        self.peer.as_ref().is_some_and(|peer| matches!(peer.holder(), Holder::Source(_)))
    }

    /// Whether the token is a user's login that has not expired. It may be revoked, so this check grants no right.
    pub(crate) fn has_login_token(&self) -> bool {
        let token = BASE64_URL_SAFE_NO_PAD.decode(&self.token).unwrap_or_default();
        self.context.keyring.verify(self.context.now(), &token).is_ok_and(|body| {
            matches!(body.purpose, Some(Purpose::Session(_) | Purpose::KeySession(_)))
                && body.principal().user != ANONYMOUS
        })
    }

    /// Records that the call carries a valid token of `user`.
    pub(crate) fn mark_authenticated(&self, user: UserId) {
        if let Some(peer) = &self.peer {
            peer.authenticated(user);
        }
    }

    /// If a gateway sent the call, charges it to the token's user. Call this before admission, because the
    /// gateway's connection does not identify the user. This grants no rights: the handler still checks the token.
    fn attribute_forwarded(&self) {
        if self.peer.as_ref().is_some_and(Peer::is_gateway)
            && let Ok(token) = BASE64_URL_SAFE_NO_PAD.decode(&self.token)
            && let Ok(body) = self.context.keyring.verify(self.context.now(), &token)
        {
            self.mark_authenticated(body.principal().user);
            self.trail.charge_principal(body.principal());
        }
    }

    /// Checks that this supernode leads, and that the peer leads the cluster `id` of this names group in `epoch`.
    /// Returns the cluster's id and the supernode's epoch.
    pub(crate) async fn require_cluster_leader(
        &self,
        said: Option<&Affiliation>,
        id: &[u8],
        epoch: u64,
    ) -> Result<(ClusterId, Epoch), RpcError> {
        affiliation::require_group(&self.context, said)?;
        let id = convert::parse_cluster_id(id)?;
        let ours = self.context.require_leader()?;
        let cluster = self.context.registered_cluster(ours, id).await?;
        self.require_cluster(&cluster.name)?;
        self.require_member(ours, &cluster)?;
        affiliation::check_cluster_timeline(&self.context, &cluster, said).await?;
        self.context.reports.check_epoch(ours, id, Epoch::new(epoch))?;
        Ok((id, ours))
    }

    /// Checks that the peer's certificate belongs to a chunkserver of the cluster named `cluster`.
    pub(crate) fn require_cluster(&self, cluster: &str) -> Result<(), RpcError> {
        let role = Role::Chunkserver(cluster.to_owned());
        if self.peer.as_ref().is_some_and(|peer| peer.has_role(&role)) {
            return Ok(());
        }
        Err(RpcError::new(
            Kind::Denied,
            ErrorCode::Certificate,
            format!("the connection's certificate does not belong to cluster '{cluster}'"),
        ))
    }

    /// Checks that the peer's key belongs to one of the members that `cluster` has reported. `ours` is the epoch in
    /// which this supernode leads.
    pub(crate) fn require_member(&self, ours: Epoch, cluster: &Cluster) -> Result<(), RpcError> {
        let now = self.context.now().as_millis();
        let keys = &cluster.members.0.keys;
        let mut valid = keys.iter().filter(|key| key.valid_until_millis.is_none_or(|until| now < until));
        let own = self.peer.as_ref().and_then(Peer::public_key);
        if keys.is_empty()
            || own.is_some_and(|own| valid.any(|key| key.public_key.as_ref() == own.bytes()))
            || self.context.reports.silence(ours, cluster.id) > self.context.config.timings.new_identity_wait.get()
        {
            return Ok(());
        }
        let from = self.peer.as_ref().map(Peer::address);
        tracing::error!(
            cluster = cluster.name,
            from,
            "refused a process that has a cluster's certificate but no member key: find out who uses the certificate"
        );
        let message = format!("the caller does not have the key of a member of cluster '{}'", cluster.name);
        Err(RpcError::new(Kind::Denied, ErrorCode::Certificate, message))
    }
}

/// Serves one call of the RPC `row` with `handle`, after `lane` has admitted it.
pub(crate) fn serve<'a, Q, R, H, F>(
    context: &'a Arc<Context>,
    lane: &'a Admission,
    row: &'static Row,
    subjects: Subjects,
    request: Request<Q>,
    handle: H,
) -> Answer<'a, R>
where
    Q: Rpc,
    R: Message + 'static,
    H: FnOnce(Call, Q) -> F + Send + 'static,
    F: Future<Output = Result<R, RpcError>> + Send + 'static,
{
    // A fenced supernode (`memory/group_conflicts.rs`) refuses only clients. It still serves clusters, because their
    // calls renew or lift the fence.
    let is_from_server = std::ptr::eq(lane, &context.clusters);
    let fence = if is_from_server { Ok(()) } else { context.conflicts.check_fence() };
    let peer = Peer::of(&request).and_then(|peer| peer.address().parse().ok());
    let load_key = call_load::initial_key(Peer::of(&request), peer, request.metadata());
    let trail = Arc::new(Trail::new(context, row.action, peer, load_key));
    let call =
        fence.and_then(|()| Call::from_request(context, row, &trail, &request)).inspect(Call::attribute_forwarded);
    let sender = Peer::of(&request).map(Peer::holder);
    let arrived = context.clock.now();
    let of_handler = Arc::clone(&trail);
    let handler =
        |request| async move { handle(call?, request).await.inspect_err(|error| of_handler.record_if_denied(error)) };
    // A node logs in for each of its Redis clients, and has counted that client's command under the client's address.
    let is_from_client = !is_from_server && !Peer::of(&request).is_some_and(Peer::is_internal);
    let charged = is_from_client.then(|| Arc::clone(&trail));
    let count = move |amounts| count_load(context, charged.as_deref(), subjects, amounts);
    let answer = context.dispatcher.serve_counted(lane, row.name, request, count, handler);
    Box::pin(async move {
        let mut answer = answer.await;
        // The request holds no permit of its lane during these waits.
        if let Some(awaited) = trail.take_awaited() {
            parking::park(context, sender, arrived, awaited).await;
            if let Err(status) = &mut answer {
                parking::announce_wait(context, status);
            }
        }
        match trail.wait_for_commit().await {
            Ok(()) => answer,
            Err(error) => Err(tonic::Status::from(error)),
        }
    })
}

/// `trail` is `None` for the call of a server.
fn count_load(context: &Context, trail: Option<&Trail>, subjects: Subjects, amounts: Amounts) {
    let Some(trail) = trail else { return };
    for (key, part) in subjects.divide(trail.load_key(), amounts) {
        context.dispatcher.load.count(key, part);
    }
}

fn token(metadata: &MetadataMap) -> String {
    let header = metadata.get(AUTHORIZATION_HEADER);
    let text = header.and_then(|value| value.to_str().ok()).unwrap_or_default();
    text.strip_prefix("Bearer ").unwrap_or_default().trim().to_owned()
}

fn key(metadata: &MetadataMap) -> Result<Option<RequestKey>, RpcError> {
    let Some(header) = metadata.get(IDEMPOTENCY_KEY_HEADER) else {
        return Ok(None);
    };
    let born = metadata.get(IDEMPOTENCY_BORN_HEADER);
    let parsed = || {
        let key = header.to_str().ok()?.parse().ok()?;
        Some(RequestKey { key, born_millis: born?.to_str().ok()?.parse().ok()?, request_digest: None })
    };
    parsed().map(Some).ok_or_else(|| {
        RpcError::new(
            Kind::Invalid,
            ErrorCode::Key,
            format!(
                "{IDEMPOTENCY_KEY_HEADER} must hold 32 hexadecimal digits, and {IDEMPOTENCY_BORN_HEADER} must hold a time in milliseconds"
            ),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metadata(entries: &[(&'static str, &str)]) -> MetadataMap {
        let mut map = MetadataMap::new();
        for (name, value) in entries {
            map.insert(*name, value.parse().unwrap());
        }
        map
    }

    #[test]
    fn headers_are_read() {
        let digits = "0102030405060708090a0b0c0d0e0f10";
        let both = metadata(&[(IDEMPOTENCY_KEY_HEADER, digits), (IDEMPOTENCY_BORN_HEADER, "77")]);
        assert_eq!(key(&both).unwrap().map(|key| key.born_millis), Some(77));
        assert_eq!(key(&metadata(&[])), Ok(None));
        for bad in [
            metadata(&[(IDEMPOTENCY_KEY_HEADER, digits)]),
            metadata(&[(IDEMPOTENCY_KEY_HEADER, "xyz"), (IDEMPOTENCY_BORN_HEADER, "77")]),
            metadata(&[(IDEMPOTENCY_KEY_HEADER, digits), (IDEMPOTENCY_BORN_HEADER, "-1")]),
        ] {
            assert_eq!(key(&bad).unwrap_err().kind, Kind::Invalid);
        }
        assert_eq!(token(&metadata(&[(AUTHORIZATION_HEADER, "Bearer abc")])), "abc");
        assert_eq!(token(&metadata(&[(AUTHORIZATION_HEADER, "Basic abc")])), "");
        assert_eq!(token(&metadata(&[])), "");
    }
}
