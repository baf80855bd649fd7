//! Creates, lists and revokes access keys, and exchanges them for tokens.

use common::error::Kind;
use proto::access::v1 as wire;
use proto::audit::v1::Record;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1::LoginReply;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use rusqlite::Connection;
use zeroize::Zeroizing;

use crate::context::access_change::{commit, commit_as};
use crate::context::call::Call;
use crate::context::login_session::{self, KeyTerms, LoginSession};
use crate::core::key_id::AccessKeyId;
use crate::core::refusal::Refusal;
use crate::model::access::access_key::{self, AccessKey};
use crate::model::access::expiry::{self, DualTime};
use crate::model::access::key::SEED_BYTES;
use crate::model::access::key_details::{self, KeyDetails, SecretText};
use crate::model::access::key_use;
use crate::model::access::user::{self, User};
use crate::model::error::ApplyError;

pub(crate) async fn create(call: Call, request: wire::CreateKeyRequest) -> Result<wire::CreateKeyReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let context = &call.context;
    let wire::CreateKeyRequest { user, path, rights, lifetime_millis, name, access_key_id, secret_access_key } =
        request;
    let change = log::CreateKey {
        user: user.clone(),
        path,
        rights,
        lifetime_millis,
        key_id: AccessKeyId::from_random(context.random.number()).login(),
        secret: context.random.bytes::<SEED_BYTES>().to_vec().into(),
        name,
        chosen_id: access_key_id,
        chosen_secret: secret_access_key,
    };
    let mut capped = change.clone();
    if let Some(max) = lifetime_millis_max(&call, session, user.clone()).await? {
        capped.lifetime_millis = Some(lifetime_millis.unwrap_or(max).min(max));
    }
    // For a retry, the reply names the key that the first attempt created.
    let created = commit_as(&call, session, Change::CreateKey(capped), Change::CreateKey(change)).await?;
    let now = context.moment();
    let stored = call.stored_reply()?;
    // The secret is not part of the stored reply. It is shown only while the key exists and the caller controls it.
    let query = move |tables: &Connection| {
        user::account(tables, session.caller(tables)?, &user)?;
        let key = created_key(tables, created)?;
        Ok(wire::CreateKeyReply {
            secret_access_key: key_details::of_key(tables, key.id)?.secret(&key).expose().to_owned(),
            ..stored.map_or_else(|| describe_created(tables, created, now), Ok)?
        })
    };
    context.read_local(query).await
}

/// The longest lifetime of a key or link of the user `owner`, or of the caller if that name is empty. Only users of
/// single sign-on have one, because nothing revokes their keys and links when the identity provider removes them.
pub(super) async fn lifetime_millis_max(
    call: &Call,
    session: LoginSession,
    owner: String,
) -> Result<Option<u64>, RpcError> {
    let context = &call.context;
    context.require_leader()?;
    let uses_sso = move |tables: &Connection| match owner.as_str() {
        "" => Ok(user::by_id(tables, session.user_id())?.is_some_and(|user| user.uses_sso())),
        name => Ok(user::by_name(tables, name)?.is_some_and(|user| user.uses_sso())),
    };
    Ok(context.read(uses_sso).await?.then(|| context.config.sso.key_lifetime_max.as_millis()))
}

/// The reply to the creation of a key, without the secret.
pub(crate) fn describe_created(
    tables: &Connection,
    created: log::AccessChanged,
    now: DualTime,
) -> Result<wire::CreateKeyReply, ApplyError> {
    let key = created_key(tables, created)?;
    let user = user::by_id(tables, key.user)?.ok_or_else(Refusal::no_access_key)?;
    Ok(wire::CreateKeyReply {
        key: Some(to_wire(tables, &key, &user, now)?),
        secret_access_key: String::new(),
        existed: !created.changed,
    })
}

fn created_key(tables: &Connection, created: log::AccessChanged) -> Result<AccessKey, ApplyError> {
    Ok(access_key::of_login(tables, created.key_id.unwrap_or_default())?.ok_or_else(Refusal::no_access_key)?)
}

pub(crate) async fn list(call: Call, request: wire::ListKeysRequest) -> Result<wire::ListKeysReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let now = call.context.moment();
    let query = move |tables: &Connection| {
        let user = user::account(tables, session.caller(tables)?, &request.user)?;
        let keys = access_key::of_user(tables, user.id)?;
        let keys = keys.iter().map(|key| to_wire(tables, key, &user, now)).collect::<Result<_, _>>()?;
        Ok(wire::ListKeysReply { keys })
    };
    call.read(query).await
}

pub(crate) async fn revoke(call: Call, request: wire::RevokeKeyRequest) -> Result<wire::Changed, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let text = request.access_key_id;
    let changed = if let Some(id) = AccessKeyId::parse(&text) {
        commit(&call, session, Change::RevokeKey(id.login())).await?
    } else {
        call.context.require_leader()?;
        // A retry no longer finds the key, so the request is identified by the chosen id (P4).
        let asked = Change::RevokeKey(
            blake3::hash(text.as_bytes()).as_bytes().iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte)),
        );
        let id = call.context.read(move |tables| Ok(key_details::resolve_id(tables, &text)?)).await?;
        commit_as(&call, session, Change::RevokeKey(id.map_or(0, AccessKeyId::login)), asked).await?
    };
    Ok(wire::Changed { changed: changed.changed })
}

pub(crate) async fn login(call: Call, request: wire::LoginWithKeyRequest) -> Result<LoginReply, RpcError> {
    let mut secret = Zeroizing::new(request.secret_access_key);
    let wrong = || {
        RpcError::new(Kind::Denied, ErrorCode::Login, "the access key is wrong, revoked or expired")
            .hint("check the key's id and secret, or create a new key with `dbfs key create`")
    };
    let found = find_key(&call, &request.access_key_id).await?.ok_or_else(wrong)?;
    if found.details.chosen_id.is_none() {
        // A generated secret is a hexadecimal number.
        secret.make_ascii_lowercase();
    }
    let verified = found.log_in(&call, secret.as_bytes(), |right| right.matches(&secret).then_some(()))?;
    verified.map(|(login, ())| login).ok_or_else(wrong)
}

/// An unexpired access key of an enabled user.
pub(crate) struct ValidKey {
    user: User,
    key: AccessKey,
    details: KeyDetails,
    deadline: Option<DualTime>,
}

/// Finds the access key `id`, and attributes the call to it for the audit log. `None` counts as a failed login.
pub(crate) async fn find_key(call: &Call, id: &str) -> Result<Option<ValidKey>, RpcError> {
    let (text, generated) = (id.to_owned(), AccessKeyId::parse(id));
    let query = move |tables: &Connection| {
        let Some(id) = key_details::resolve_id(tables, &text)? else { return Ok(None) };
        let (Some(key), details) = (access_key::by_id(tables, id)?, key_details::of_key(tables, id)?) else {
            return Ok(None);
        };
        let deadline = expiry::deadline(tables, &key)?;
        Ok(user::by_id(tables, key.user)?.map(|user| ValidKey { user, key, details, deadline }))
    };
    let found = call.context.read(query).await?;
    let id = found.as_ref().map(|found| found.key.id).or(generated);
    call.trail.identify(found.as_ref().map_or("", |found| &found.user.name), id);
    let now = call.context.moment();
    let valid = found.filter(|found| found.user.enabled && found.deadline.is_none_or(|end| now.millis_until(end) > 0));
    if valid.is_none() {
        call.context.metrics.logins.with_label_values(&["wrong"]).inc();
    }
    Ok(valid)
}

impl ValidKey {
    /// Issues a token if `verify` finds that `proof`, a secret or a signature, matches the key's secret.
    /// Errors: `Busy`: the caller has guessed a chosen secret too often.
    pub(crate) fn log_in<T>(
        &self,
        call: &Call,
        proof: &[u8],
        verify: impl FnOnce(&SecretText) -> Option<T>,
    ) -> Result<Option<(LoginReply, T)>, RpcError> {
        let (context, secret) = (&call.context, self.details.secret(&self.key));
        let count = |outcome| context.metrics.logins.with_label_values(&[outcome]).inc();
        let verified = if self.details.chosen_id.is_some() {
            let (origin, now) = ((self.key.id, call.peer_address()), context.clock.now());
            context.key_logins.check(origin, proof, now, || verify(&secret)).inspect_err(|_| count("delayed"))?
        } else {
            verify(&secret)
        };
        count(if verified.is_some() { "ok" } else { "wrong" });
        let Some(verified) = verified else { return Ok(None) };
        let login =
            login_session::issue(context, &self.user, Some(KeyTerms { id: self.key.id, deadline: self.deadline }))?;
        call.trail.record(Record::default());
        Ok(Some((login, verified)))
    }
}

pub(super) fn to_wire(
    tables: &Connection,
    key: &AccessKey,
    user: &User,
    now: DualTime,
) -> rusqlite::Result<wire::AccessKey> {
    let details = key_details::of_key(tables, key.id)?;
    Ok(wire::AccessKey {
        access_key_id: details.shown_id(),
        user: user.name.clone(),
        path: key.path.clone(),
        rights: key.rights.bits(),
        created_wall_millis: key.created_wall_millis,
        expires_in_millis: expiry::millis_left(tables, key, now)?,
        name: details.name,
        last_used_wall_millis: key_use::last_wall_millis(tables, key.id)?,
    })
}
