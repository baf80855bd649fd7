//! Answers requests from a local replica. The caller has checked rights and limits.
//!
//! Invariant: once a linearizable read has seen a key expire, no later read sees the key again. An in-flight write with
//! an earlier timestamp could break this rule by extending the key's lifetime. A read that finds an expired key
//! therefore commits the current time to the log, and then runs again at that time.

use std::sync::Arc;

use bytes::Bytes;
use common::error::Kind;
use common::time::Clock;
use consensus::Group;
use proto::error::{ErrorCode, RpcError};
use proto::kv::v1::{Batch, BatchReply, Refusal, ScanReply, ScanRequest, Watch, WriteId};
use proto::kv::{BATCH_BYTES_MAX, VALUE_BYTES_MAX};
use proto::kv_log::v1::{Command, Reply};
use raft_server::group_error::group_error;
use rusqlite::Connection;

use super::batch::{self, Failure, Keys};
use super::machine::{RETRY_WINDOW_MILLIS, ShardMachine};
use super::scan;
use super::tables::{self, Time, Totals};

pub(crate) type Shard = Group<ShardMachine>;

/// Commits a write. `replicas` is the number of voters that the shard should have.
pub(crate) async fn write(shard: &Shard, clock: &Clock, replicas: u32, command: Command) -> Result<Reply, RpcError> {
    // A new group starts with one voter, and is not durable enough yet (P1).
    if shard.copies() <= replicas as usize / 2 {
        return Err(RpcError::new(Kind::Retry, ErrorCode::KvNotReady, "the shard has too few replicas for writes"));
    }
    let id = command.write.as_ref().and_then(|write| write.id.clone());
    match shard.propose(stamp(clock, command)).await {
        // An earlier attempt may have been applied before the disk became full.
        Err(consensus::Error::Full { name, .. }) => stored_reply(shard, id).await?.ok_or_else(|| {
            let message = format!("the disk of replica {name} is nearly full");
            RpcError::new(Kind::Full, ErrorCode::NoSpace, message).hint("delete keys, or free space under `data_dir`")
        }),
        reply => reply.map_err(|error| group_error(&error)),
    }
}

/// The reply to the write `id`, if this replica has applied it (P4).
pub(crate) async fn stored_reply(shard: &Shard, id: Option<WriteId>) -> Result<Option<Reply>, RpcError> {
    let Some(id) = id else { return Ok(None) };
    let query = move |tables: &Connection| {
        Ok(tables::last_write(tables, &id)?.filter(|(sequence, _)| *sequence == id.sequence).map(|(_, reply)| reply.0))
    };
    shard.read_local(query).await.map_err(|error| group_error(&error))
}

fn stamp(clock: &Clock, command: Command) -> Command {
    Command { wall_millis: clock.wall().as_millis(), records_removals: true, ..command }
}

pub(crate) async fn read(
    shard: &Shard,
    clock: &Clock,
    stale: bool,
    batches: Vec<Batch>,
) -> Result<Vec<BatchReply>, RpcError> {
    let read = move |tables: &Connection, totals: Totals, time| {
        let (mut replies, met_expired) = batch::run_all(tables, time, &batches, None)?;
        for result in replies.iter_mut().flat_map(|reply| &mut reply.steps).flat_map(|step| &mut step.results) {
            result.absent_at = (!result.existed).then_some(totals.version);
        }
        Ok((replies, met_expired))
    };
    query(shard, clock, stale, QueryScope::Rows, read).await
}

/// Reads whole values from the local tables, which may be outdated. The caller must check their versions later.
/// Also returns whether the keys of `watches` are unchanged.
pub(crate) async fn load(
    shard: &Shard,
    clock: &Clock,
    keys: Vec<Bytes>,
    watches: Vec<Watch>,
) -> Result<(Keys, bool), RpcError> {
    let load = move |tables: &Connection, _, time| match Keys::load(tables, time, &keys) {
        Ok(mut keys) => {
            let are_unchanged = keys.check_watches(tables, &watches)?;
            Ok((Ok((keys, are_unchanged)), false))
        }
        Err(Failure::Refused(refusal)) => Ok((Err(refusal), false)),
        Err(Failure::Sql(error)) => Err(error),
    };
    query(shard, clock, true, QueryScope::Rows, load).await?.map_err(refusal_error)
}

pub(crate) async fn scan(
    shard: &Shard,
    clock: &Clock,
    stale: bool,
    request: ScanRequest,
) -> Result<ScanReply, RpcError> {
    let page = move |tables: &Connection, _, Time { now, .. }| {
        Ok((scan::page(tables, now, &request)?, tables::next_expiry(tables)?.is_some_and(|next| next <= now)))
    };
    query(shard, clock, stale, QueryScope::Scan, page).await
}

pub(crate) async fn count(shard: &Shard, clock: &Clock, stale: bool) -> Result<u64, RpcError> {
    let count = |tables: &Connection, totals: Totals, Time { now, .. }| {
        let expired = tables::count_expired(tables, now)?;
        Ok((totals.keys - expired, expired > 0))
    };
    query(shard, clock, stale, QueryScope::Scan, count).await
}

/// Removes some expired keys. Returns the shard's time of the committed removal.
pub(crate) async fn remove_expired(shard: &Shard, clock: &Clock) -> Result<u64, RpcError> {
    Ok(shard.propose(stamp(clock, Command::default())).await.map_err(|error| group_error(&error))?.now_millis)
}

#[derive(Clone, Copy)]
enum QueryScope {
    Rows,
    Scan,
}

/// Runs `query` with the shard's totals and time. The query also returns whether its result depends on an expiry.
async fn query<T: Send + 'static>(
    shard: &Shard,
    clock: &Clock,
    stale: bool,
    extent: QueryScope,
    query: impl Fn(&Connection, Totals, Time) -> rusqlite::Result<(T, bool)> + Send + Sync + 'static,
) -> Result<T, RpcError> {
    if !stale {
        shard.barrier().await.map_err(|error| group_error(&error))?;
    }
    let query = Arc::new(query);
    let run_at = |committed: Option<u64>| {
        let (query, cluster_millis, wall_millis) =
            (Arc::clone(&query), shard.now().as_millis(), clock.wall().as_millis());
        let query = move |tables: &Connection| {
            let totals = Totals::read(tables)?;
            let time = totals.time(cluster_millis, wall_millis);
            query(tables, totals, Time { now: committed.unwrap_or(time.now), ..time })
        };
        match extent {
            QueryScope::Rows => shard.read_local(query),
            QueryScope::Scan => shard.scan_local(query),
        }
    };
    let (result, met_expired) = run_at(None).await.map_err(|error| group_error(&error))?;
    if stale || !met_expired {
        return Ok(result);
    }
    let committed = remove_expired(shard, clock).await?;
    Ok(run_at(Some(committed)).await.map_err(|error| group_error(&error))?.0)
}

pub(crate) fn refusal_of(reply: &Reply) -> Refusal {
    Refusal::try_from(reply.refusal).unwrap_or_default()
}

pub(crate) fn refusal_error(refusal: Refusal) -> RpcError {
    let invalid = |code, message: &str| RpcError::new(Kind::Invalid, code, message);
    match refusal {
        Refusal::NotAnInteger => invalid(ErrorCode::KvNotANumber, "the value is not a 64-bit integer"),
        Refusal::NotAFloat => invalid(ErrorCode::KvNotANumber, "the value is not a floating-point number"),
        Refusal::Overflow => invalid(ErrorCode::KvOverflow, "the increment would overflow"),
        Refusal::ReplyTooLarge => {
            invalid(ErrorCode::TooLarge, &format!("the requested values exceed {BATCH_BYTES_MAX} bytes"))
        }
        Refusal::ValueTooLarge => {
            invalid(ErrorCode::TooLarge, &format!("the value would exceed {VALUE_BYTES_MAX} bytes"))
        }
        Refusal::Changed => RpcError::new(Kind::Conflict, ErrorCode::KvCondition, "a watched key has changed"),
        Refusal::Quota => {
            RpcError::new(Kind::Full, ErrorCode::Quota, "the shard has used its part of the store's quota")
                .hint("delete keys, or raise the quota with `dbfs kv set`")
        }
        Refusal::Outdated => {
            let minutes = RETRY_WINDOW_MILLIS / 60_000;
            let message = format!("the write is over {minutes} minutes old or superseded, and may have been applied");
            invalid(ErrorCode::KeyExpired, &message)
        }
        Refusal::None | Refusal::Deferred => RpcError::outcome_unknown(Kind::Conflict),
    }
}
