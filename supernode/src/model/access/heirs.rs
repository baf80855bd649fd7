//! The heirs of removed users. A version's row names its writer, and this table turns the writer into the owner.
//!
//! Invariant: an heir has no heir, so one lookup finds the owner.
//!
//! Invariant (P9): an owner is only shown and counted. A check that trusts the writer of a version compares the id in
//! its row, so an heir gains no right.

use common::ids::{UserId, VersionId};
use proto::account::REMOVED_NAME;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::model::access::user;
use crate::model::upgrade::added::AddedAt;
use crate::model::{counter, levels};

const TABLES: AddedAt = AddedAt(levels::HEIRS);

raft_server::row! {
    pub(crate) struct RemovedUser in heirs {
        pub(crate) id: UserId = user_id,
        /// The heir, who may have been removed too, or else `id`.
        pub(crate) owner: UserId = heir_id,
    }
}

/// The owner of the files that `writer` has written: the heir, or else `writer`.
pub(crate) fn owner(tables: &Connection, writer: UserId) -> rusqlite::Result<UserId> {
    Ok(TABLES.first(tables, "SELECT heir_id FROM heirs WHERE user_id = ?1", [sql(writer)])?.unwrap_or(writer))
}

/// The name of the [`owner`]; `None` if that user was removed.
pub(crate) fn owner_name(tables: &Connection, writer: UserId) -> rusqlite::Result<Option<String>> {
    Ok(user::by_id(tables, owner(tables, writer)?)?.map(|user| user.name))
}

/// The name of the heir of the writer of `version`; `None` if there is none, or if the heir was removed.
pub(crate) fn name_for_version(tables: &Connection, version: VersionId) -> rusqlite::Result<Option<String>> {
    let query = "SELECT u.name FROM versions v CROSS JOIN heirs h ON h.user_id = v.user_id
                 CROSS JOIN users u ON u.user_id = h.heir_id WHERE v.version_id = ?1";
    TABLES.first(tables, query, [sql(version)])
}

/// The latest removed user who had `name`. The names of users who were removed below [`levels::HEIRS`] are unknown.
pub(crate) fn by_name(tables: &Connection, name: &str) -> rusqlite::Result<Option<RemovedUser>> {
    TABLES.first(tables, "SELECT * FROM heirs WHERE name = ?1 ORDER BY user_id DESC LIMIT 1", [name])
}

/// The removed users who have no heir. Every release has kept the revocation of a removed user's logins forever.
pub(crate) fn without_heir(tables: &Connection) -> rusqlite::Result<Vec<UserId>> {
    let query = "SELECT user_id FROM revocations r WHERE user_id > 0 AND login_id IS NULL
                 AND NOT EXISTS (SELECT 1 FROM users u WHERE u.user_id = r.user_id)
                 AND NOT EXISTS (SELECT 1 FROM heirs h WHERE h.user_id = r.user_id AND h.heir_id != h.user_id)
                 ORDER BY user_id";
    TABLES.all(tables, query, [])
}

/// Records that `user` is removed, unless that is known.
pub(crate) fn record_removal(tables: &Connection, user: UserId, name: &str) -> rusqlite::Result<()> {
    let statement = "INSERT INTO heirs (user_id, name, heir_id) VALUES (?1, ?2, ?1) ON CONFLICT (user_id) DO NOTHING";
    TABLES.execute(tables, statement, (sql(user), name))
}

/// A writer whose heir is the existing user `heir`. If there is none, adds one that has never had an account.
pub(crate) fn ensure_predecessor(tables: &Connection, heir: UserId) -> rusqlite::Result<UserId> {
    let query = "SELECT user_id FROM heirs WHERE heir_id = ?1 ORDER BY user_id LIMIT 1";
    if let Some(writer) = TABLES.first(tables, query, [sql(heir)])? {
        return Ok(writer);
    }
    let writer = UserId::new(counter::USER.next(tables)?);
    record_removal(tables, writer, REMOVED_NAME)?;
    set_heir(tables, writer, heir)?;
    Ok(writer)
}

/// Gives `heir` the files that `removed` has written or inherited. Call [`record_removal`] first.
pub(crate) fn set_heir(tables: &Connection, removed: UserId, heir: UserId) -> rusqlite::Result<()> {
    row::execute(tables, "UPDATE heirs SET heir_id = ?2 WHERE heir_id = ?1", [sql(removed), sql(heir)])
}
