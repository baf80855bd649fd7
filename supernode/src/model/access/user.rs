//! Rows of users: their identity, and how much of their quota is in use.
//!
//! The table also has the *account* of each group, which holds the totals of its buckets (`group_owners.sql`).
//!
//! Invariant (P9): a group's account is no user. No lookup by name, list or token here yields it. Only [`by_id`] does.

use common::error::Kind;
use common::ids::{UploadId, UserId};
use common::time::ClusterTime;
use consensus::level_of_tables;
use proto::account::owning_group;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::key_id::AccessKeyId;
use crate::core::permission::{Action, Caller, check};
use crate::core::quota::Quota;
use crate::core::refusal::Refusal;
use crate::core::user_name::{Identity, identity, is_identity};
use crate::model::access::{access_key, revocation};
use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;

#[cfg(doc)]
use crate::core::metadata::entry_weight;
use crate::model::upgrade::old_levels;

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct User in users {
        pub(crate) id: UserId = user_id,

        pub(crate) name: String,
        /// The password hash, in PHC string format, or an [identity](crate::core::user_name::identity).
        pub(crate) password_hash: String,
        /// Whether the user administers the installation.
        pub(crate) admin: bool,
        /// Whether the user may log in and use tokens.
        pub(crate) enabled: bool,
        /// Tokens of other generations are revoked ([`revocation::end_all`]).
        pub(crate) token_generation: u64,
        /// `None`: no limit.
        pub(crate) quota_bytes: Option<u64>,
        /// Bytes stored in their buckets, the trash included.
        pub(crate) used_bytes: u64,
        /// Bytes reserved by open uploads into their buckets.
        pub(crate) reserved_bytes: u64,
        /// Open sessions of this user.
        pub(crate) uploads_open: u64,
        /// Refused or aborted sessions of this user that still have a row.
        pub(crate) uploads_failed: u64,
        /// Number of files and directories in this user's buckets, including the trash. Each is weighted by
        /// [`entry_weight`].
        pub(crate) entries: u64,
        /// Size of the stored replies to this user's requests, in bytes.
        pub(crate) replies_bytes: u64,
        /// This user's idempotency keys are refused if they were created before this time.
        pub(crate) keys_refused_before: ClusterTime = keys_refused_before_millis,
        pub(crate) created_wall_millis: u64,
    }
}

impl User {
    /// Whether the user logs in through the identity provider, and has no password.
    pub(crate) fn uses_sso(&self) -> bool {
        is_identity(&self.password_hash)
    }

    /// Whether this is the account of a group.
    pub(crate) fn is_group(&self) -> bool {
        owning_group(&self.name).is_some()
    }

    /// The user's quota and usage. The usage excludes `own_reservation`, the bytes that the requesting upload reserved.
    pub(crate) const fn quota(&self, own_reservation: u64) -> Quota {
        Quota::new(self.quota_bytes, self.used_bytes, self.reserved_bytes.saturating_sub(own_reservation))
    }

    /// Builds the [`Caller`] for a request that this user makes with a token of `login`.
    pub(crate) fn caller(&self, connection: &Connection, login: u64) -> rusqlite::Result<Caller> {
        match AccessKeyId::of_login(login) {
            key @ Some(_) if level_of_tables(connection)? >= old_levels::SHARING => {
                Ok(Caller { key, ..self.unrestricted_caller() })
            }
            _ => Ok(self.unrestricted_caller()),
        }
    }

    /// A [`Caller`] with all of this user's rights. Never use this to authorize a request, because the request's access
    /// key may have fewer rights.
    pub(crate) const fn unrestricted_caller(&self) -> Caller {
        Caller { id: self.id, admin: self.admin, ..Caller::anonymous() }
    }
}

pub(crate) fn by_id(connection: &Connection, id: UserId) -> rusqlite::Result<Option<User>> {
    row::first(connection, "SELECT * FROM users WHERE user_id = ?1", [sql(id)])
}

pub(crate) fn by_name(connection: &Connection, name: &str) -> rusqlite::Result<Option<User>> {
    row::first(connection, "SELECT * FROM users WHERE name = ?1 AND name NOT GLOB 'group:*'", [name])
}

pub(crate) fn by_identity(connection: &Connection, identity: &str) -> rusqlite::Result<Option<User>> {
    row::first(connection, "SELECT * FROM users WHERE password_hash = ?1 AND password_hash GLOB 'sso:*'", [identity])
}

/// The user of `login`. A user who has not logged in since the subject claim was set is still linked by `sub`.
pub(crate) fn of_sso_login(connection: &Connection, login: &log::SsoLogin) -> rusqlite::Result<Option<User>> {
    match by_identity(connection, &Identity::of_login(login).encode())? {
        None => by_identity(connection, &identity(&login.issuer, &login.subject)),
        found => Ok(found),
    }
}

pub(crate) fn set_identity(connection: &Connection, user: UserId, identity: &str) -> rusqlite::Result<()> {
    row::execute(connection, "UPDATE users SET password_hash = ?2 WHERE user_id = ?1", (sql(user), identity))
}

/// Up to `limit` users in order of name, beginning after `name`.
pub(crate) fn after(connection: &Connection, name: &str, limit: u32) -> rusqlite::Result<Vec<User>> {
    let query = "SELECT * FROM users WHERE name > ?1 AND name NOT GLOB 'group:*' ORDER BY name LIMIT ?2";
    row::all(connection, query, (name, limit))
}

/// The users who store most, at most `limit`.
pub(crate) fn largest(connection: &Connection, limit: u32) -> rusqlite::Result<Vec<User>> {
    let query = "SELECT * FROM users WHERE name NOT GLOB 'group:*' ORDER BY used_bytes DESC, user_id LIMIT ?1";
    row::all(connection, query, [limit])
}

/// Whether an administrator exists. If not, there are no users at all, because only administrators can create users.
pub(crate) fn an_administrator_exists(connection: &Connection) -> rusqlite::Result<bool> {
    row::one(connection, "SELECT EXISTS (SELECT 1 FROM users WHERE admin = 1 LIMIT 1)", [])
}

/// Returns the user who sent a command, after checking again that the user is enabled and the login has not ended.
/// Errors: `Denied` if either check fails.
pub(crate) fn caller(connection: &Connection, claimed: Option<log::Caller>) -> Result<(User, Caller), ApplyError> {
    match by_token(connection, claimed.unwrap_or_default())? {
        Some((user, caller, true)) => Ok((user, caller)),
        _ => Err(revoked().into()),
    }
}

/// The user `name`, or the caller if the name is empty.
/// Errors: `caller` may not use that account.
pub(crate) fn account(connection: &Connection, caller: Caller, name: &str) -> Result<User, ApplyError> {
    let found = if name.is_empty() { by_id(connection, caller.id)? } else { by_name(connection, name)? };
    check(caller, Action::Account { name, id: found.as_ref().map(|user| user.id) })?;
    Ok(found.ok_or_else(|| Refusal::no_user(name))?)
}

/// Errors: `NotFound`: there is no such user.
pub(crate) fn require_by_name(connection: &Connection, name: &str) -> Result<User, ApplyError> {
    Ok(by_name(connection, name)?.ok_or_else(|| Refusal::no_user(name))?)
}

/// The user and login that opened an upload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Opener {
    pub(crate) user: UserId,
    pub(crate) login: u64,
}

/// The holder of a possibly revoked token. A revoked token is valid only for the uploads of its own login, so that a
/// user who is disabled during an upload can still learn its outcome.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TokenHolder {
    caller: Caller,
    /// The login of the token, if it is revoked.
    ended_login: Option<u64>,
}

impl TokenHolder {
    /// Checks whether the holder may see and abort the upload `id`. `opener` is `None` if there is no such upload.
    /// Errors: the token is revoked, or the upload does not exist or is hidden from the user.
    pub(crate) fn check_upload(self, id: UploadId, opener: Option<Opener>) -> Result<(), Refusal> {
        if self.ended_login.is_some() && self.ended_login != opener.map(|opener| opener.login) {
            return Err(revoked());
        }
        check(
            self.caller,
            Action::Upload { id, owner: opener.map(|opener| opener.user), login: opener.map(|opener| opener.login) },
        )
    }
}

impl From<Caller> for TokenHolder {
    fn from(caller: Caller) -> Self {
        Self { caller, ended_login: None }
    }
}

/// The user who holds the token of `claimed`, even if it is revoked.
/// Errors: `Denied`: there is no such user.
pub(crate) fn holder(connection: &Connection, claimed: log::Caller) -> Result<TokenHolder, ApplyError> {
    let (_, caller, is_good) = by_token(connection, claimed)?.ok_or_else(revoked)?;
    let ended_login = (!is_good).then_some(claimed.login_id);
    Ok(TokenHolder { caller: Caller { admin: caller.admin && is_good, ..caller }, ended_login })
}

/// The user of a token, and whether the token is valid: the user is enabled, and the login has not ended.
fn by_token(connection: &Connection, claimed: log::Caller) -> rusqlite::Result<Option<(User, Caller, bool)>> {
    let Some(user) = by_id(connection, UserId::new(claimed.user_id))?.filter(|user| !user.is_group()) else {
        return Ok(None);
    };
    let caller = user.caller(connection, claimed.login_id)?;
    let key_exists = match caller.key {
        Some(id) => access_key::by_id(connection, id)?.is_some_and(|key| key.user == user.id),
        None => true,
    };
    let is_good = user.enabled
        && key_exists
        && user.token_generation == claimed.token_generation
        && !revocation::has_ended(connection, user.id, claimed.login_id)?;
    Ok(Some((user, caller, is_good)))
}

fn revoked() -> Refusal {
    Refusal::new(
        Kind::Denied,
        ErrorCode::TokenRevoked,
        "the token was revoked: the user logged out or was disabled, or the password changed",
    )
    .hint("log in again")
}

/// A change of a user's totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct UsageDelta {
    /// Bytes, added to `used_bytes`.
    pub(crate) used: i64,
    /// Bytes, added to `reserved_bytes`.
    pub(crate) reserved: i64,
    /// Added to the number of open sessions.
    pub(crate) uploads_open: i64,
    /// Added to the number of refused or aborted sessions.
    pub(crate) uploads_failed: i64,
    /// Added to the number of files and directories.
    pub(crate) entries: i64,
    /// Bytes, added to `replies_bytes`.
    pub(crate) replies: i64,
}

/// Applies `change` to the totals of `user`. A negative total means that the state is damaged, and makes the next read
/// of the row fail.
pub(crate) fn adjust_usage(connection: &Connection, user: UserId, change: UsageDelta) -> rusqlite::Result<()> {
    if change == UsageDelta::default() {
        return Ok(());
    }
    row::execute(
        connection,
        "UPDATE users SET used_bytes = used_bytes + ?2, reserved_bytes = reserved_bytes + ?3,
         uploads_open = uploads_open + ?4, uploads_failed = uploads_failed + ?5, entries = entries + ?6,
         replies_bytes = replies_bytes + ?7 WHERE user_id = ?1",
        (
            sql(user),
            change.used,
            change.reserved,
            change.uploads_open,
            change.uploads_failed,
            change.entries,
            change.replies,
        ),
    )
}

/// Refuses to disable, demote or remove the last enabled administrator who does not depend on the identity provider.
pub(crate) fn check_not_last_admin(at: ApplyContext<'_>, target: &User) -> Result<(), ApplyError> {
    if !target.admin || !target.enabled || target.uses_sso() || enabled_administrators(at)? > 1 {
        return Ok(());
    }
    let local = if level_of_tables(at.tables)? >= old_levels::SINGLE_SIGN_ON { " with a password" } else { "" };
    let message = format!("'{}' is the last enabled administrator{local}", target.name);
    let refusal = Refusal::new(Kind::Conflict, ErrorCode::LastAdmin, message);
    Err(refusal.hint("create or enable another administrator first").into())
}

/// Counts enabled administrators with a password, up to 2.
fn enabled_administrators(at: ApplyContext<'_>) -> rusqlite::Result<u64> {
    let query = "SELECT count(*) FROM
        (SELECT 1 FROM users WHERE admin = 1 AND enabled = 1 AND password_hash NOT GLOB 'sso:*' LIMIT 2)";
    row::one(at.tables, query, [])
}
