//! The state machine of a shard.
//!
//! Invariant (P4): a write applies at most once. The shard keeps the reply to each session's last write for as long as
//! it accepts retries of that write.

use consensus::{CommandContext, Machine, SpaceUse};
use proto::kv::v1::WriteId;
use proto::kv::v1::operation::Change;
use proto::kv_log::v1::{Command, Refusal, Reply, Write};
use rusqlite::{Connection, Transaction};

use super::batch::{self, Failure};
use super::tables::{self, Totals};

/// How long a write and its retries are accepted, counted from `born_millis` in the write's id.
pub(super) const RETRY_WINDOW_MILLIS: u64 = 600_000;
/// The interval between removals of old sessions.
const SESSION_SWEEP_MILLIS: u64 = 60_000;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ShardMachine;

impl Machine for ShardMachine {
    type Command = Command;
    type Reply = Reply;

    fn space_use(command: &Command) -> SpaceUse {
        let mut operations = command.write.iter().flat_map(|write| &write.operations);
        match operations.all(|it| matches!(it.change, None | Some(Change::Delete(_) | Change::Expire(_)))) {
            true => SpaceUse::Frees,
            false => SpaceUse::Adds,
        }
    }

    fn create(&self, tx: &Transaction<'_>) -> rusqlite::Result<()> {
        tx.execute_batch(tables::SCHEMA)
    }

    fn apply(&mut self, tx: &Transaction<'_>, at: &CommandContext, command: Command) -> rusqlite::Result<Reply> {
        apply(tx, at.now.as_millis(), &command)
    }
}

pub(super) fn apply(tables: &Connection, now: u64, command: &Command) -> rusqlite::Result<Reply> {
    let before = Totals::read(tables)?;
    let mut totals = Totals { names_millis: before.names_millis.max(command.names_millis), ..before };
    let oldest_birth = totals.names_millis.saturating_sub(RETRY_WINDOW_MILLIS);
    if totals.names_millis / SESSION_SWEEP_MILLIS > before.names_millis / SESSION_SWEEP_MILLIS {
        tables::remove_sessions(tables, oldest_birth)?;
    }
    let reply = match &command.write {
        Some(write @ Write { id: Some(id), .. }) if id.born_millis >= oldest_birth => {
            write_once(tables, now, write, id, &mut totals)?
        }
        Some(_) => refused(Refusal::Outdated),
        None => {
            tables::remove_expired(tables, now, &mut totals)?;
            Reply { now_millis: now, ..Reply::default() }
        }
    };
    if totals != before {
        totals.write(tables)?;
    }
    Ok(reply)
}

fn write_once(
    tables: &Connection,
    now: u64,
    write: &Write,
    id: &WriteId,
    totals: &mut Totals,
) -> rusqlite::Result<Reply> {
    match tables::last_write(tables, id)? {
        Some((last, reply)) if last == id.sequence => return Ok(reply.0),
        Some((last, _)) if last > id.sequence => return Ok(refused(Refusal::Outdated)),
        _ => {}
    }
    let outcome = batch::evaluate(tables, now, &write.operations);
    let reply = match outcome.and_then(|outcome| outcome.store(tables, totals, write.bytes_max)) {
        Ok(executed) => Reply { executed: Some(executed), ..Reply::default() },
        Err(Failure::Refused(refusal)) => refused(refusal),
        Err(Failure::Sql(error)) => return Err(error),
    };
    tables::record_write(tables, id, &reply)?;
    Ok(reply)
}

fn refused(refusal: Refusal) -> Reply {
    Reply { refusal: refusal.into(), ..Reply::default() }
}
