//! Records logins that ended before their tokens expired (P9). Chunkservers receive these revocations in sequence
//! order.

use common::ids::UserId;
use common::time::ClusterTime;
use raft_server::row::{self, NUMBER_MAX, TableRow, sql};
use rusqlite::Connection;

use crate::model::counter;

/// Maximum number of individually revoked logins per user. At this limit, all logins of the user are revoked at once.
const LOGINS_PER_USER_MAX: u32 = 1000;
/// Maximum number of expired rows that one command deletes.
const EXPIRED_PER_COMMAND_MAX: u32 = 100;

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Revocation in revocations {
        pub(crate) sequence: u64,
        pub(crate) user: UserId = user_id,
        /// The revoked login. `None` revokes all logins of the user whose token generation is below `generation`.
        pub(crate) login: Option<u64> = login_id,
        pub(crate) generation: u64,
        /// The time after which all tokens and tickets of these logins have expired.
        pub(crate) expires: ClusterTime = expires_millis,
    }
}

/// Ends all logins of `user`.
pub(crate) fn end_all(tables: &Connection, user: UserId) -> rusqlite::Result<()> {
    let generation = row::one(
        tables,
        "UPDATE users SET token_generation = max(token_generation, ?2) + 1 WHERE user_id = ?1
         RETURNING token_generation",
        // Raise the generation above the timeline number. A rebuild may have lost earlier increases of the generation.
        // Tokens issued after those increases have generations below the timeline number, so they are revoked too.
        (sql(user), sql(raft_server::recovery::end_of_lost_ids(tables)?)),
    )?;
    row::execute(tables, "DELETE FROM revocations WHERE user_id = ?1", [sql(user)])?;
    // Keep this revocation forever. Tickets may have been issued under an earlier configuration with a longer lifetime,
    // so it is unknown when the last ticket expires.
    let expires = ClusterTime::from_millis(NUMBER_MAX);
    let sequence = counter::REVOCATION.next(tables)?;
    Revocation { sequence, user, login: None, generation, expires }.insert(tables)
}

/// Ends one login of `user`. All tokens and tickets of that login expire by `expires`.
pub(crate) fn end_login(
    tables: &Connection,
    user: UserId,
    login: u64,
    expires: ClusterTime,
    now: ClusterTime,
) -> rusqlite::Result<()> {
    row::execute(
        tables,
        "DELETE FROM revocations WHERE sequence IN
         (SELECT sequence FROM revocations WHERE expires_millis < ?1 ORDER BY expires_millis LIMIT ?2)",
        (sql(now), EXPIRED_PER_COMMAND_MAX),
    )?;
    let query = "SELECT count(*) FROM (SELECT 1 FROM revocations WHERE user_id = ?1 LIMIT ?2)";
    let ended: u32 = row::one(tables, query, (sql(user), LOGINS_PER_USER_MAX))?;
    if ended == LOGINS_PER_USER_MAX {
        return end_all(tables, user);
    }
    let sequence = counter::REVOCATION.next(tables)?;
    Revocation { sequence, user, login: Some(login), generation: 0, expires }.insert(tables)
}

/// Whether `user` has used half of the limit at which [`end_login`] ends all logins.
pub(crate) fn has_used_half_of_limit(tables: &Connection, user: UserId, now: ClusterTime) -> rusqlite::Result<bool> {
    let query = "SELECT count(*) FROM revocations WHERE user_id = ?1 AND expires_millis >= ?2";
    Ok(row::one::<u32>(tables, query, (sql(user), sql(now)))? >= LOGINS_PER_USER_MAX / 2)
}

/// Whether this login of `user` was revoked individually.
pub(crate) fn has_ended(tables: &Connection, user: UserId, login: u64) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM revocations WHERE user_id = ?1 AND login_id = ?2)";
    row::one(tables, query, (sql(user), sql(login)))
}

/// The revocations after `sequence`, in order, at most `limit`.
pub(crate) fn after(tables: &Connection, sequence: u64, limit: u32) -> rusqlite::Result<Vec<Revocation>> {
    let query = "SELECT * FROM revocations WHERE sequence > ?1 ORDER BY sequence LIMIT ?2";
    row::all(tables, query, (sql(sequence), limit))
}
