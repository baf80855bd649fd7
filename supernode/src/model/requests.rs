//! Deduplicates requests other than uploads by idempotency key (P4): stores the first reply, and returns it for retries
//! of the same request.

use common::ids::{IdempotencyKey, UserId};
use common::time::ClusterTime;
use consensus::{FeatureLevel, SpaceUse};
use prost::Message;
use proto::names_log::v1 as log;
use raft_server::row::{self, Encoded, TableRow, amount, sql, unreadable};
use rusqlite::Connection;

use crate::core::dedupe;
use crate::core::refusal::Refusal;
use crate::model::access::user::{self, UsageDelta};
use crate::model::apply_context::{ApplyContext, reply};
use crate::model::command::{ApplyResult, DONE, Declaration, Effects, LogCommand};
use crate::model::counter;
use crate::model::error::ApplyError;
use crate::model::fields::parse_key;

raft_server::row! {
    /// A request with its stored reply.
    pub(crate) struct Request in requests {
        user: UserId = user_id,
        key: IdempotencyKey = idempotency_key,
        /// The digest of the RPC's request if the proposer sent one, and otherwise that of the command.
        command_digest: Vec<u8>,
        reply: Encoded<log::Reply>,
        /// The time of the reply or the creation time of the key, whichever is later.
        latest: ClusterTime = latest_millis,
    }
}

/// Disk space for one user's stored replies, enough for tens of thousands of replies. Beyond this limit, the user's
/// oldest replies are deleted early and their keys are refused. A user who makes many requests is therefore not
/// blocked, but cannot fill the disks.
const REPLIES_BYTES_MAX: u64 = if cfg!(test) { 200 << 10 } else { 16 << 20 };
/// Overhead of a stored reply in bytes: its row and three index entries.
const REPLY_ROW_BYTES: u64 = 200;

/// Runs `work` unless it ran before under the same key. If the key is too old, the request is refused and `work` does
/// not run.
pub(crate) fn apply_once(
    at: ApplyContext<'_>,
    asked: log::Dedupe,
    work: impl FnOnce() -> rusqlite::Result<log::Reply>,
) -> rusqlite::Result<log::Reply> {
    match stored_reply(at.tables, &asked) {
        Ok(None) => {}
        Ok(Some(kept)) => return Ok(kept),
        Err(error) => return reply(Err(error)),
    }
    let user = UserId::new(asked.user_id);
    let born = ClusterTime::from_millis(asked.key_born_millis);
    let stored_bytes = match admit(at.tables, &asked, at.now) {
        Ok(stored_bytes) => stored_bytes,
        Err(error) => return reply(Err(error)),
    };
    let digest = if asked.request_digest.is_empty() { &asked.command_digest } else { &asked.request_digest };
    let request = Request {
        user,
        key: parse_key(&asked.key).map_err(unreadable)?,
        command_digest: digest.to_vec(),
        reply: Encoded(work()?),
        latest: born.max(at.now),
    };
    request.insert(at.tables)?;
    let bytes = REPLY_ROW_BYTES + request.reply.0.encoded_len() as u64;
    user::adjust_usage(at.tables, user, UsageDelta { replies: amount(bytes)?, ..UsageDelta::default() })?;
    if stored_bytes + bytes > REPLIES_BYTES_MAX {
        forget_excess(at.tables, user)?;
    }
    Ok(request.reply.0)
}

/// Checks that a key without a stored reply is too recent to have lost one. Returns the size of its user's replies.
pub(crate) fn admit(tables: &Connection, asked: &log::Dedupe, now: ClusterTime) -> Result<u64, ApplyError> {
    let query = "SELECT keys_refused_before_millis, replies_bytes FROM users WHERE user_id = ?1";
    let (own_bound, stored_bytes): (ClusterTime, u64) =
        row::first(tables, query, [sql(asked.user_id)])?.unwrap_or_default();
    dedupe::admit(ClusterTime::from_millis(asked.key_born_millis), now, keys_refused_before(tables)?.max(own_bound))?;
    Ok(stored_bytes)
}

/// Deletes the oldest replies to `user` until the rest fit in [`REPLIES_BYTES_MAX`].
fn forget_excess(tables: &Connection, user: UserId) -> rusqlite::Result<()> {
    let total = "SELECT replies_bytes FROM users WHERE user_id = ?1";
    while row::first(tables, total, [sql(user)])?.is_some_and(|bytes: u64| bytes > REPLIES_BYTES_MAX) {
        let oldest = "SELECT request_id, latest_millis, length(reply) FROM requests WHERE user_id = ?1
                      ORDER BY latest_millis, request_id LIMIT 1";
        let (id, latest, bytes): (u64, ClusterTime, u64) = row::one(tables, oldest, [sql(user)])?;
        row::execute(tables, "DELETE FROM requests WHERE request_id = ?1", [sql(id)])?;
        user::adjust_usage(tables, user, deletion_change(bytes)?)?;
        row::execute(
            tables,
            "UPDATE users SET keys_refused_before_millis = max(keys_refused_before_millis, ?2 + 1) WHERE user_id = ?1",
            (sql(user), sql(latest)),
        )?;
    }
    Ok(())
}

/// The change of a user's totals when a reply of `bytes` is deleted.
fn deletion_change(bytes: u64) -> rusqlite::Result<UsageDelta> {
    Ok(UsageDelta { replies: -amount(REPLY_ROW_BYTES + bytes)?, ..UsageDelta::default() })
}

/// Keys created before this time are refused.
pub(crate) fn keys_refused_before(tables: &Connection) -> rusqlite::Result<ClusterTime> {
    counter::KEYS_REFUSED_BEFORE.get(tables).map(ClusterTime::from_millis)
}

/// Returns the stored reply to this request, if there is one.
/// Errors: the key is invalid, or was used for another request.
pub(crate) fn stored_reply(tables: &Connection, asked: &log::Dedupe) -> Result<Option<log::Reply>, ApplyError> {
    // The first attempt may have come before an upgrade, and so without a request digest.
    let is_same =
        |digest: &[u8]| digest == asked.command_digest || (!digest.is_empty() && digest == asked.request_digest);
    match find(tables, UserId::new(asked.user_id), parse_key(&asked.key)?)? {
        Some(known) if !is_same(&known.command_digest) => Err(Refusal::key_reused().into()),
        known => Ok(known.map(|known| known.reply.0)),
    }
}

/// The request that `user` made with `key`.
pub(crate) fn find(tables: &Connection, user: UserId, key: IdempotencyKey) -> rusqlite::Result<Option<Request>> {
    let query = "SELECT * FROM requests WHERE user_id = ?1 AND idempotency_key = ?2";
    let found: Option<Request> = row::first(tables, query, (sql(user), sql(key)))?;
    if found.as_ref().is_some_and(|request| request.reply.0 == log::Reply::default()) {
        return Err(unreadable("a stored reply is empty"));
    }
    Ok(found)
}

/// Deletes up to `limit` replies whose keys were created before `refused_before`. Returns how many were deleted.
pub(crate) fn forget(tables: &Connection, refused_before: ClusterTime, limit: u32) -> rusqlite::Result<usize> {
    let forgotten: Vec<(UserId, u64)> = row::all(
        tables,
        "DELETE FROM requests WHERE request_id IN
         (SELECT request_id FROM requests WHERE latest_millis < ?1 ORDER BY latest_millis, request_id LIMIT ?2)
         RETURNING user_id, length(reply)",
        (sql(refused_before), limit),
    )?;
    for (user, bytes) in &forgotten {
        user::adjust_usage(tables, *user, deletion_change(*bytes)?)?;
    }
    Ok(forgotten.len())
}

/// Whether any stored reply has a key created before `refused_before`, and so could be deleted.
pub(crate) fn has_replies_before(tables: &Connection, refused_before: ClusterTime) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM requests WHERE latest_millis < ?1)";
    row::one(tables, query, [sql(refused_before)])
}

/// `StoreReply` changes nothing but the stored reply of its request.
impl LogCommand for log::Done {
    fn declare(&self) -> Declaration<'_> {
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, [], Effects::NONE)
    }

    fn apply(&self, _: ApplyContext<'_>) -> ApplyResult {
        Ok(DONE)
    }
}
