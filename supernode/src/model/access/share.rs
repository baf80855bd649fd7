//! Rows of share links.
//!
//! A link consists of a row in `shares` and an access key whose secret is never revealed. A link therefore has at most
//! the current rights of its creator, and is revoked like a key (P9). `review_shares.rs` ends the links that have
//! lost their meaning.

use common::error::Kind;
use common::ids::UserId;
use common::time::ClusterTime;
use consensus::level_of_tables;
use proto::error::ErrorCode;
use proto::rights::Rights;
use raft_server::row::{self, sql, unreadable};
use rusqlite::Connection;

use crate::core::key_id::AccessKeyId;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::access_key::{self, AccessKey};
use crate::model::access::expiry::{self, DualTime};
use crate::model::access::user::{self, User};
use crate::model::access::{entry_grant, rules};
use crate::model::audit::audit_log;
use crate::model::audit::event::Topic;
use crate::model::error::ApplyError;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::SHARE_LINKS);

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct ShareRow in shares {
        pub(crate) id: AccessKeyId = key_id,
        pub(crate) secret_digest: [u8; 32],
        /// The access key that created the link.
        pub(crate) parent: Option<AccessKeyId> = parent_id,
        pub(crate) max_downloads: Option<u64>,
        pub(crate) downloads: u64,
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Share {
    pub(crate) key: AccessKey,
    pub(crate) row: ShareRow,
    /// A PHC string; `None` for a link without a password.
    pub(crate) password_hash: Option<String>,
    pub(crate) deadline: Option<DualTime>,
}

impl Share {
    /// Checks that the link has not expired or reached its download limit, and that `creator` is enabled and still has
    /// the link's rights.
    pub(crate) fn check_usable(&self, tables: &Connection, creator: &User, now: DualTime) -> Result<(), ApplyError> {
        let ended = |message| Err(Refusal::new(Kind::NotFound, ErrorCode::ShareEnded, message).into());
        if self.is_paused() {
            return Err(Refusal::no_share().into());
        }
        if self.deadline.is_some_and(|deadline| now.millis_until(deadline) == 0) {
            return ended("the share link has expired");
        }
        if self.row.max_downloads.is_some_and(|max| self.row.downloads >= max) {
            return ended("the share link has reached its download limit");
        }
        if !self.is_authorized(tables, creator)? {
            return Err(Refusal::no_share().mark_denied(&self.key.path).into());
        }
        Ok(())
    }

    /// Whether `creator` is enabled and has the link's rights.
    pub(crate) fn is_authorized(&self, tables: &Connection, creator: &User) -> rusqlite::Result<bool> {
        let (caller, needs) = match self.is_paused() {
            true => (creator.unrestricted_caller(), Rights::READ),
            false => (creator.caller(tables, self.key.id.login())?, self.key.rights),
        };
        let has_rights = rules::rights(tables, caller, &self.key.scope()?)?.contains(needs)
            || (self.is_paused() && entry_grant::may_return_for(tables, creator.id, &self.position().0)?);
        Ok(creator.enabled && has_rights)
    }

    /// See `share_pause.rs`.
    pub(crate) fn is_paused(&self) -> bool {
        self.key.rights.is_empty()
    }

    /// Records a change of the link that is a side effect of another change.
    pub(crate) fn audit(
        &self,
        tables: &Connection,
        action: &str,
        reason: &str,
        wall_millis: u64,
    ) -> rusqlite::Result<()> {
        let detail = format!("reason={reason} creator={}", self.creator(tables)?.name);
        let event = Topic::Settings.event(action, &self.key.path, &format!("share:{}", self.key.id), &detail);
        audit_log::append(tables, event.with_time(wall_millis))
    }

    /// The prefix and the id, by which listings of a path are sorted.
    pub(crate) fn position(&self) -> (String, u64) {
        (format!("{}/", self.key.path), self.key.id.login())
    }

    pub(crate) fn creator(&self, tables: &Connection) -> rusqlite::Result<User> {
        user::by_id(tables, self.key.user)?.ok_or_else(|| unreadable("a share link has no user"))
    }
}

/// Finds the link with the id `login`. A link's id is the login id of its access key.
pub(crate) fn by_login(tables: &Connection, login: u64) -> rusqlite::Result<Option<Share>> {
    access_key::of_login(tables, login)?.map_or(Ok(None), |key| of_key(tables, key))
}

/// Finds a link by its id and secret. A wrong secret gets the same refusal as an unknown id.
pub(crate) fn by_secret(tables: &Connection, login: u64, secret: &str) -> Result<Share, ApplyError> {
    // Digests compare in constant time.
    let found = by_login(tables, login)?.filter(|share| blake3::hash(secret.as_bytes()) == share.row.secret_digest);
    Ok(found.ok_or_else(Refusal::no_share)?)
}

/// The links of `user`, including expired links, oldest first.
pub(crate) fn of_user(tables: &Connection, user: UserId) -> rusqlite::Result<Vec<Share>> {
    if !TABLES.exist(tables)? {
        return Ok(Vec::new());
    }
    let keys = access_key::of_user_with_shares(tables, user)?;
    keys.into_iter().filter_map(|key| of_key(tables, key).transpose()).collect()
}

/// Returns the user `name` (the caller if `name` is empty), and that user's unexpired links that `caller` may see.
/// A link that has expired only by the wall clock is included, because it may work again unless it is revoked.
pub(crate) fn visible(
    tables: &Connection,
    caller: Caller,
    name: &str,
    now: ClusterTime,
) -> Result<(User, Vec<Share>), ApplyError> {
    let user = match user::by_id(tables, caller.id)? {
        Some(own) if name.is_empty() || name == own.name => own,
        _ => user::account(tables, caller, name)?,
    };
    let mut shares = of_user(tables, user.id)?;
    shares.retain(|share| share.key.is_valid_at(now) && caller.manages_share(user.id, share.row.parent));
    Ok((user, shares))
}

pub(crate) fn count(tables: &Connection) -> rusqlite::Result<u64> {
    row::one(tables, "SELECT count(*) FROM shares", [])
}

fn of_key(tables: &Connection, key: AccessKey) -> rusqlite::Result<Option<Share>> {
    let Some(row) = row::first(tables, "SELECT * FROM shares WHERE key_id = ?1", [sql(key.id)])? else {
        return Ok(None);
    };
    let password_hash = match level_of_tables(tables)? >= old_levels::LINK_PASSWORDS {
        true => row::first(tables, "SELECT password_hash FROM share_passwords WHERE key_id = ?1", [sql(key.id)])?,
        false => None,
    };
    let deadline = expiry::deadline(tables, &key)?;
    Ok(Some(Share { key, row, password_hash, deadline }))
}
