//! Rows of access keys.

use common::ids::UserId;
use common::path::RemotePath;
use common::time::ClusterTime;
use consensus::level_of_tables;
use proto::rights::Rights;
use raft_server::row::{self, Column, amount, sql, unreadable};
use rusqlite::types::ToSqlOutput;
use rusqlite::{Connection, Row};

use crate::core::key_id::AccessKeyId;
use crate::model::access::key::Secret;
use crate::model::upgrade::old_levels;

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct AccessKey in access_keys {
        pub(crate) id: AccessKeyId = key_id,
        pub(crate) user: UserId = user_id,
        /// Not hashed: see `docs/internals/decisions.md#grants-and-access-keys`.
        pub(crate) secret: Secret,
        /// The key works only at and below this path.
        pub(crate) path: String,
        pub(crate) rights: Rights,
        pub(crate) created_wall_millis: u64,
        pub(crate) expires: Option<ClusterTime> = expires_millis,
    }
}

impl AccessKey {
    /// By cluster time alone, which decides whether a key may be deleted. Access is decided by `expiry.rs`.
    pub(crate) fn is_valid_at(&self, now: ClusterTime) -> bool {
        self.millis_left(now) != Some(0)
    }

    /// Returns `None` if the key does not expire.
    pub(crate) fn millis_left(&self, now: ClusterTime) -> Option<u64> {
        self.expires.map(|expires| expires.as_millis().saturating_sub(now.as_millis()))
    }

    /// Errors: the stored path is invalid, which means that the row is damaged.
    pub(crate) fn scope(&self) -> rusqlite::Result<RemotePath> {
        self.path.parse().map_err(unreadable)
    }
}

impl Column for AccessKeyId {
    fn read(row: &Row<'_>, at: usize) -> rusqlite::Result<Self> {
        Self::of_login(u64::read(row, at)?).ok_or_else(|| unreadable("an access key has an invalid id"))
    }

    fn parameter(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        amount(self.login()).map(ToSqlOutput::from)
    }
}

pub(crate) fn by_id(tables: &Connection, id: AccessKeyId) -> rusqlite::Result<Option<AccessKey>> {
    row::first(tables, "SELECT * FROM access_keys WHERE key_id = ?1", [sql(id)])
}

/// Like [`by_id`], but takes any login id. Returns `None` if the login is not that of an access key.
pub(crate) fn of_login(tables: &Connection, login: u64) -> rusqlite::Result<Option<AccessKey>> {
    AccessKeyId::of_login(login).map_or(Ok(None), |id| by_id(tables, id))
}

/// The keys of `user`, oldest first.
pub(crate) fn of_user(tables: &Connection, user: UserId) -> rusqlite::Result<Vec<AccessKey>> {
    let query = "SELECT * FROM access_keys k WHERE user_id = ?1
        AND NOT EXISTS (SELECT 1 FROM shares s WHERE s.key_id = k.key_id) ORDER BY created_wall_millis, key_id";
    if level_of_tables(tables)? >= old_levels::SHARE_LINKS {
        row::all(tables, query, [sql(user)])
    } else {
        of_user_with_shares(tables, user)
    }
}

/// Like [`of_user`], including the hidden keys of share links.
pub(super) fn of_user_with_shares(tables: &Connection, user: UserId) -> rusqlite::Result<Vec<AccessKey>> {
    row::all(tables, "SELECT * FROM access_keys WHERE user_id = ?1 ORDER BY created_wall_millis, key_id", [sql(user)])
}

/// Deletes a key, and its share link if it has one.
pub(crate) fn remove(tables: &Connection, id: AccessKeyId) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM access_keys WHERE key_id = ?1", [sql(id)])
}

pub(crate) fn set_expiry(tables: &Connection, id: AccessKeyId, expires: ClusterTime) -> rusqlite::Result<()> {
    row::execute(tables, "UPDATE access_keys SET expires_millis = ?2 WHERE key_id = ?1", (sql(id), sql(expires)))
}

/// The keys for paths in the bucket `name`, without those of share links. Needs [`old_levels::SHARE_TARGETS`].
pub(crate) fn in_bucket(tables: &Connection, name: &str) -> rusqlite::Result<Vec<AccessKey>> {
    let query = "SELECT * FROM access_keys k WHERE path >= ?1 AND path < ?1 || '0' AND path || '/' >= ?1 || '/'
        AND NOT EXISTS (SELECT 1 FROM shares s WHERE s.key_id = k.key_id) ORDER BY path, key_id";
    row::all(tables, query, [format!("/{name}")])
}
