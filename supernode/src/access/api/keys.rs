//! Creates, lists and revokes access keys, and exchanges them for tokens.

use common::error::Kind;
use common::time::ClusterTime;
use proto::access::v1 as wire;
use proto::audit::v1::Record;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1::LoginReply;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use rusqlite::Connection;
use zeroize::Zeroizing;

use super::change::{authenticate, authenticate_and_commit, commit};
use super::session;
use crate::access::access_key::{self, AccessKey};
use crate::access::core::key_id::AccessKeyId;
use crate::access::key::SEED_BYTES;
use crate::access::user::{self, User};
use crate::api::serve::Call;
use crate::core::refusal::Refusal;
use crate::machine::levels;
use crate::names_group::unexpected_reply;

pub(crate) async fn create(call: Call, request: wire::CreateKeyRequest) -> Result<wire::CreateKeyReply, RpcError> {
    let (session, context) = (authenticate(&call).await?, &call.context);
    let wire::CreateKeyRequest { user, path, rights, lifetime_millis, .. } = request;
    let key_id = AccessKeyId::from_random(context.random.number()).login();
    let secret = context.random.bytes::<SEED_BYTES>().to_vec().into();
    let change =
        log::CreateKey { user: user.clone(), path, rights, lifetime_millis, key_id, secret, ..Default::default() };
    // For a retry, the reply names the key that the first attempt created.
    let created = commit(&call, session, Change::CreateKey(change)).await?;
    let (id, now) = (created.key_id.and_then(AccessKeyId::of_login).ok_or_else(unexpected_reply)?, context.now());
    let query = move |tables: &Connection| {
        let user = user::account(tables, session.caller(tables)?, &user)?;
        let key = access_key::by_id(tables, id)?.ok_or_else(Refusal::no_access_key)?;
        Ok(wire::CreateKeyReply {
            key: Some(to_wire(&key, &user, now)),
            secret_access_key: hex::encode(&key.secret.0),
            existed: false,
        })
    };
    context.read_local(query).await
}

pub(crate) async fn list(call: Call, request: wire::ListKeysRequest) -> Result<wire::ListKeysReply, RpcError> {
    let (session, now) = (authenticate(&call).await?, call.context.now());
    let query = move |tables: &Connection| {
        let user = user::account(tables, session.caller(tables)?, &request.user)?;
        let keys = access_key::of_user(tables, user.id)?.iter().map(|key| to_wire(key, &user, now)).collect();
        Ok(wire::ListKeysReply { keys })
    };
    call.read(query).await
}

pub(crate) async fn revoke(call: Call, request: wire::RevokeKeyRequest) -> Result<wire::Changed, RpcError> {
    authenticate_and_commit(
        call,
        Change::RevokeKey(AccessKeyId::parse(&request.access_key_id).map_or(0, AccessKeyId::login)),
    )
    .await
}

/// Unlike password logins, key logins have no limit on failed attempts, because 256 random bits cannot be guessed.
pub(crate) async fn login(call: Call, request: wire::LoginWithKeyRequest) -> Result<LoginReply, RpcError> {
    call.context.confirm_level(levels::SHARING, "access keys").await?;
    let context = &call.context;
    let secret = Zeroizing::new(hex::decode(Zeroizing::new(request.secret_access_key)).unwrap_or_default());
    let found = find_key(&call, &request.access_key_id).await?;
    // Digests compare in constant time.
    let valid = found.filter(|(_, key)| blake3::hash(&secret) == blake3::hash(key.secret.0.as_slice()));
    context.metrics.logins.with_label_values(&[if valid.is_some() { "ok" } else { "wrong" }]).inc();
    let Some((user, key)) = valid else {
        let error = RpcError::new(Kind::Denied, ErrorCode::Login, "the access key is wrong, revoked or expired");
        return Err(error.hint("check the key's id and secret, or create a new key with `dbfs key create`"));
    };
    session::issue(context, &user, Some(&key)).inspect(|_| call.trail.record(Record::default()))
}

/// Finds the access key `id` and its user, if both are valid. Attributes the call to them for the audit log.
pub(crate) async fn find_key(call: &Call, id: &str) -> Result<Option<(User, AccessKey)>, RpcError> {
    let id = AccessKeyId::parse(id);
    let query = move |tables: &Connection| match id.map(|id| access_key::by_id(tables, id)).transpose()?.flatten() {
        Some(key) => Ok(user::by_id(tables, key.user)?.map(|user| (user, key))),
        None => Ok(None),
    };
    let found = call.context.read(query).await?;
    call.trail.identify(found.as_ref().map_or("", |(user, _)| &user.name), id);
    Ok(found.filter(|(user, key)| user.enabled && key.is_valid_at(call.context.now())))
}

pub(super) fn to_wire(key: &AccessKey, user: &User, now: ClusterTime) -> wire::AccessKey {
    wire::AccessKey {
        access_key_id: key.id.to_string(),
        user: user.name.clone(),
        path: key.path.clone(),
        rights: key.rights.bits(),
        created_wall_millis: key.created_wall_millis,
        expires_in_millis: key.millis_left(now),
        name: String::new(),
    }
}

pub(crate) async fn login_anonymously(call: Call, _: wire::LoginAnonymouslyRequest) -> Result<LoginReply, RpcError> {
    call.context.confirm_level(levels::PUBLIC_READ, "public read").await?;
    Err(unexpected_reply())
}
