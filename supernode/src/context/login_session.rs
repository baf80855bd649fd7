//! Authenticates callers by their login token. The signature is verified here. Revocation is checked against the user's
//! row when the request is answered or applied.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use common::error::Kind;
use common::ids::UserId;
use common::time::ClusterTime;
use proto::error::{ErrorCode, RpcError};
use proto::load::LoadKey;
use proto::names::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::ticket::{self, Principal, Purpose};
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::names_group::reply_body;
use crate::context::row::PublicRead;
use crate::context::{Context, convert};
use crate::core::delegation::demand::Conflicts;
use crate::core::key_id::{AccessKeyId, password_login};
use crate::core::permission::{ANONYMOUS, ANONYMOUS_NAME, Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::access::expiry::DualTime;
use crate::model::access::user::{self, TokenHolder, User};
use crate::model::command;
use crate::model::error::{ApplyError, split_refusal};
use crate::model::names::entry::Entry;
use crate::model::requests::stored_reply;

/// The items of a request, each with its result or its refusal.
type ItemResults<Q, R> = Vec<(Q, Result<R, Refusal>)>;

/// A login token whose signature and expiry were verified. Only the tables can tell whether it was revoked.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoginSession {
    pub(crate) principal: Principal,
    /// When the token expires.
    pub(crate) expires: ClusterTime,
    /// See [`Caller::public`].
    pub(crate) public: bool,
    /// The account of the caller's load, for tickets.
    pub(crate) load_key: LoadKey,
}

impl LoginSession {
    /// Verifies the token of a call. Errors: `Denied`: the token is missing, forged or expired. `Retry`: this supernode
    /// does not yet know the signing key.
    pub(crate) async fn authenticate(call: &Call) -> Result<Self, RpcError> {
        let bytes = BASE64_URL_SAFE_NO_PAD
            .decode(&call.token)
            .ok()
            .filter(|bytes| !bytes.is_empty())
            .ok_or_else(|| unauthenticated("the request carries no token"))?;
        let context = &call.context;
        let mut checked = context.keyring.verify(context.now(), &bytes);
        if checked == Err(ticket::Error::UnknownKey) {
            // A new leader may have just created the key.
            context.load_signing_keys().await?;
            checked = context.keyring.verify(context.now(), &bytes);
        }
        let body = checked.map_err(|error| match error {
            ticket::Error::UnknownKey => RpcError::new(
                Kind::Retry,
                ErrorCode::KeyUnknown,
                "this supernode does not know the key that signed the token yet",
            ),
            ticket::Error::Forged | ticket::Error::Expired | ticket::Error::Revoked => {
                unauthenticated(&error.to_string())
            }
        })?;
        match &body.purpose {
            Some(Purpose::Session(named) | Purpose::KeySession(named)) => {
                if named.expires_wall_millis.is_some_and(|end| end <= context.clock.wall().as_millis()) {
                    // The leader issues the tokens of passwords, so they work even if this clock differs from its.
                    context.require_leader()?;
                    return Err(unauthenticated(&ticket::Error::Expired.to_string()));
                }
                call.trail.identify(&named.user, AccessKeyId::of_login(body.login_id));
                call.trail.charge_principal(body.principal());
                let expires = ClusterTime::from_millis(body.expires_millis);
                let admits_anonymous = call.row.public_read == PublicRead::Anonymous;
                let public = context.config.public_read && call.row.public_read != PublicRead::No;
                let session = Self { principal: body.principal(), expires, public, load_key: call.trail.load_key() };
                // Anonymous callers commit nothing, so they do not count as active users.
                if session.is_anonymous() {
                    return if admits_anonymous { Ok(session) } else { Err(needs_login().into()) };
                }
                if call.is_unauthenticated() && context.read_lagging(move |tables| session.user(tables)).await.is_ok() {
                    call.mark_authenticated(session.user_id());
                }
                if !call.row.is_poll {
                    context.changes.set_contended(context.active_users.record(session.user_id(), context.clock.now()));
                }
                Ok(session)
            }
            Some(Purpose::Upload(_) | Purpose::Read(_) | Purpose::Store(_)) | None => {
                Err(unauthenticated("the ticket is not a login token"))
            }
        }
    }

    pub(crate) const fn user_id(self) -> UserId {
        self.principal.user
    }

    pub(crate) fn is_anonymous(self) -> bool {
        self.principal.user == ANONYMOUS
    }

    /// Converts `entry` for a reply. Anonymous callers do not learn user names (P9).
    pub(crate) fn show(self, entry: Entry) -> wire::Entry {
        convert::entry(if self.is_anonymous() { Entry { owner: String::new(), ..entry } } else { entry })
    }

    /// The user's row and their identity for permission checks, if the token is not revoked.
    /// Errors: `Denied`: the user was disabled, or the login has ended.
    pub(crate) fn user(self, tables: &Connection) -> Result<(User, Caller), ApplyError> {
        let (user, caller) = user::caller(tables, Some(self.to_log_caller()))?;
        Ok((user, caller.with_public(self.public)))
    }

    /// Like [`LoginSession::user`], but returns the form that the permission check takes. Accepts anonymous callers.
    pub(crate) fn caller(self, tables: &Connection) -> Result<Caller, ApplyError> {
        Ok(if self.is_anonymous() { Caller::anonymous().with_public(self.public) } else { self.user(tables)?.1 })
    }

    /// A query that checks the login once, and runs `query` for each of `items`. If some of them need a recall, it
    /// fails as a whole.
    pub(crate) fn query_each<Q, R>(
        self,
        items: Vec<Q>,
        query: fn(&Connection, Caller, &Q) -> Result<R, ApplyError>,
    ) -> impl FnOnce(&Connection) -> Result<ItemResults<Q, R>, ApplyError> {
        move |tables| {
            let caller = self.caller(tables)?;
            let mut results = Vec::with_capacity(items.len());
            let mut conflicts = Conflicts::default();
            for item in items {
                let result = split_refusal(query(tables, caller, &item))?;
                if let Some(recall) = result.as_ref().err().and_then(Refusal::recall) {
                    conflicts.merge(recall);
                }
                results.push((item, result));
            }
            conflicts.into_recall().map_or(Ok(results), |recall| Err(Refusal::needs_recall(recall).into()))
        }
    }

    /// Checks on the leader that the user is an administrator. `action` names the restricted action in the error.
    /// Errors: `Denied`: the user is not an administrator. `NotLeader`: this supernode is not the leader.
    pub(crate) async fn require_admin(self, context: &Context, action: &'static str) -> Result<(), RpcError> {
        context.require_leader()?;
        context.read_local(move |tables| Ok(check(self.caller(tables)?, Action::Administer(action))?)).await
    }

    /// The user who holds the token, even if the token is revoked ([`user::holder`]).
    /// Errors: `Denied`: the user does not exist.
    pub(crate) fn holder(self, tables: &Connection) -> Result<TokenHolder, ApplyError> {
        user::holder(tables, self.to_log_caller())
    }

    /// Checks that the login has not ended. Handlers call this before they commit, so that an ended login causes no
    /// commit.
    /// Errors: `Denied`: the login has ended.
    pub(crate) async fn check(self, context: &Context) -> Result<(), RpcError> {
        match context.read_lagging(move |tables| self.caller(tables)).await {
            Ok(_) => Ok(()),
            // The lagging read may miss a new login, so check again with a linearizable read.
            Err(_) => context.read(move |tables| self.user(tables)).await.map(drop),
        }
    }

    /// Commits a command of the user, at most once if the caller sent an idempotency key. If the login has ended,
    /// nothing is committed. A retry still gets its stored reply, because the original request may have ended the
    /// login.
    /// Errors: `Denied`: the login has ended. Other errors are the same as for
    /// [`NamesGroup::propose`](crate::context::names_group::NamesGroup::propose).
    pub(crate) async fn propose(self, call: &Call, command: Command) -> Result<Reply, RpcError> {
        let dedupe = call.key.map(|key| key.dedupe(self.principal, &command));
        self.propose_once(call, command, dedupe).await
    }

    /// Like [`LoginSession::propose`], with the caller's own deduplication record.
    pub(super) async fn propose_once(
        self,
        call: &Call,
        command: Command,
        dedupe: Option<log::Dedupe>,
    ) -> Result<Reply, RpcError> {
        let context = &call.context;
        if !self.was_valid_recently(context).await {
            // The lagging read may miss a new login, so check again with a linearizable read.
            let asked = dedupe.clone();
            let kept = context.read(move |tables| self.stored_reply(tables, asked.as_ref())).await?;
            if let Some(reply) = kept {
                context.confirm_reply(&reply).await?;
                return reply_body(reply);
            }
        }
        let is_revocation = command::of(&command).declare().effects.may_end_logins;
        let reply = call.propose(command, dedupe).await;
        if is_revocation {
            context.checked_logins.invalidate(context.clock.now());
        }
        reply
    }

    /// A cheap test before a command, which checks the login again. It may miss a new login.
    pub(crate) async fn was_valid_recently(self, context: &Context) -> bool {
        let now = context.clock.now();
        if context.checked_logins.contains(self.principal, now) {
            return true;
        }
        let is_valid = context.read_lagging(move |tables| self.user(tables)).await.is_ok();
        if is_valid {
            context.checked_logins.insert(self.principal, now);
        }
        is_valid
    }

    /// Returns the stored reply to the request `asked`.
    /// Errors: `Denied`: no reply is stored and the login has ended.
    fn stored_reply(self, tables: &Connection, asked: Option<&log::Dedupe>) -> Result<Option<log::Reply>, ApplyError> {
        match asked.map(|asked| stored_reply(tables, asked)) {
            Some(Ok(Some(reply))) => Ok(Some(reply)),
            Some(Err(ApplyError::Sql(error))) => Err(error.into()),
            _ => self.user(tables).map(|_| None),
        }
    }

    /// The caller as recorded in commands. The login is checked again when a command is applied.
    pub(crate) const fn to_log_caller(self) -> log::Caller {
        let Principal { user, generation, login } = self.principal;
        log::Caller { user_id: user.get(), token_generation: generation, login_id: login }
    }
}

/// Returns the token of `call` if this installation issued it to the user `name`, even if the token has expired or was
/// revoked. The token proves that its holder has logged in before.
pub(crate) fn earlier_token<'a>(call: &'a Call, name: &str) -> Option<&'a str> {
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(&call.token).ok()?;
    // Verify the token at time zero, so that an expired token is accepted.
    let body = call.context.keyring.verify(ClusterTime::default(), &bytes).ok()?;
    let is_own = matches!(body.purpose, Some(Purpose::Session(session)) if session.user == name);
    is_own.then_some(&call.token)
}

fn needs_login() -> Refusal {
    Refusal::new(Kind::Denied, ErrorCode::Denied, "anonymous callers can only read and list public files")
        .hint("log in")
}

fn unauthenticated(message: &str) -> RpcError {
    RpcError::new(Kind::Denied, ErrorCode::Unauthenticated, message).hint("log in")
}

/// The access key for which a token is issued.
#[derive(Clone, Copy)]
pub(crate) struct KeyTerms {
    pub(crate) id: AccessKeyId,
    /// `None` if the key does not expire.
    pub(crate) deadline: Option<DualTime>,
}

/// Creates a login token for `user`, limited by the access key `key` if there is one. Errors: `Retry` until the first
/// leader has created a signing key.
pub(crate) fn issue(context: &Context, user: &User, key: Option<KeyTerms>) -> Result<wire::LoginReply, RpcError> {
    let login = key.map_or_else(|| password_login(context.random.number()), |key| key.id.login());
    issue_for_login(context, user, key, login)
}

/// Like [`issue`], with the id of the `login`.
pub(crate) fn issue_for_login(
    context: &Context,
    user: &User,
    key: Option<KeyTerms>,
    login: u64,
) -> Result<wire::LoginReply, RpcError> {
    let now = context.moment();
    let key_millis = key.and_then(|key| key.deadline).map_or(u64::MAX, |deadline| now.millis_until(deadline));
    let expires_in_millis = context.config.timings.token_lifetime.as_millis().min(key_millis);
    let named = |expires_wall_millis| ticket::v1::Session { user: user.name.clone(), expires_wall_millis };
    let purpose = match key {
        // Any supernode issues the tokens of keys, so they must not depend on the issuer's clock.
        Some(key) => Purpose::KeySession(named(key.deadline.map(|deadline| deadline.wall_millis))),
        None => Purpose::Session(named(Some(now.wall_millis.saturating_add(expires_in_millis)))),
    };
    let principal = Principal { user: user.id, generation: user.token_generation, login };
    let ticket =
        context.keyring.sign(None, now.cluster, Duration::from_millis(expires_in_millis), principal, purpose)?;
    let user = Some(convert::own_user(user, key.map(|key| key.id)));
    Ok(wire::LoginReply { token: BASE64_URL_SAFE_NO_PAD.encode(ticket), expires_in_millis, user })
}

/// Creates a token for anonymous callers. It is never revoked, because each call checks the grants to everyone.
pub(crate) fn issue_anonymous(context: &Context) -> Result<wire::LoginReply, RpcError> {
    let (lifetime, principal) =
        (context.config.timings.token_lifetime, Principal { user: ANONYMOUS, generation: 1, login: 1 });
    let purpose = Purpose::Session(ticket::v1::Session { user: ANONYMOUS_NAME.to_owned(), expires_wall_millis: None });
    let token =
        BASE64_URL_SAFE_NO_PAD.encode(context.keyring.sign(None, context.now(), lifetime.get(), principal, purpose)?);
    Ok(wire::LoginReply { token, expires_in_millis: lifetime.as_millis(), user: Some(convert::anonymous_user()) })
}
