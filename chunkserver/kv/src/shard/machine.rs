//! The state machine of a shard.
//!
//! Invariant (P4): a write applies at most once. The shard keeps the reply to each session's last write for as long as
//! it accepts retries of that write.

use consensus::{CommandContext, DivergenceContext, FeatureLevel, Machine, RebuildContext, SpaceUse};
use proto::kv::v1::operation::Change;
use proto::kv::v1::{Batch, Operation, Refusal, WriteId};
use proto::kv_log::v1::{Command, Reply, Write};
use rusqlite::{Connection, Transaction};

use super::batch::{self, Failure, Keys, Sink};
use super::tables::{self, Time, Totals};
use super::upgrade;

/// The feature level of the previous release. It is also the latest, so no command needs a level above the floor.
const PREVIOUS_LEVEL: FeatureLevel = FeatureLevel::new(3);
/// How long a write and its retries are accepted, counted from `born_millis` in the write's id.
pub(super) const RETRY_WINDOW_MILLIS: u64 = 600_000;
/// The interval between removals of old sessions.
const SESSION_SWEEP_MILLIS: u64 = 60_000;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ShardMachine;

impl Machine for ShardMachine {
    type Command = Command;
    type Reply = Reply;

    const FLOOR: FeatureLevel = PREVIOUS_LEVEL;
    const HISTORY_LEVEL: Option<FeatureLevel> = Some(upgrade::SAFEGUARDS);

    fn level(&self) -> FeatureLevel {
        PREVIOUS_LEVEL
    }

    fn migrate(&self, tx: &Transaction<'_>, to: FeatureLevel) -> rusqlite::Result<()> {
        upgrade::migrate(tx, to)
    }

    fn space_use(command: &Command) -> SpaceUse {
        let mut operations = command.write.iter().flat_map(all_operations);
        match operations.all(|it| matches!(it.change, None | Some(Change::Delete(_) | Change::Expire(_)))) {
            true => SpaceUse::Frees,
            false => SpaceUse::Adds,
        }
    }

    fn create(&self, tx: &Transaction<'_>) -> rusqlite::Result<()> {
        tx.execute_batch(tables::SCHEMA)
    }

    fn start_timeline(&self, tx: &Transaction<'_>, at: &RebuildContext) -> rusqlite::Result<()> {
        skip_versions(tx, at.timeline.get())
    }

    fn hold_content(&self, tx: &Transaction<'_>, at: &DivergenceContext) -> rusqlite::Result<()> {
        skip_versions(tx, at.first_id)
    }

    fn apply(&mut self, tx: &Transaction<'_>, at: &CommandContext, command: Command) -> rusqlite::Result<Reply> {
        apply(tx, at.now.as_millis(), &command)
    }
}

/// Skips the key versions of a lost history, which a client may still be watching.
fn skip_versions(tables: &Connection, first: u64) -> rusqlite::Result<()> {
    let totals = Totals::read(tables)?;
    Totals { version: totals.version.max(first), ..totals }.write(tables)
}

fn all_operations(write: &Write) -> impl Iterator<Item = &Operation> {
    write.operations.iter().chain(write.batches.iter().flat_map(Batch::operations))
}

pub(super) fn apply(tables: &Connection, cluster_millis: u64, command: &Command) -> rusqlite::Result<Reply> {
    let before = Totals::read(tables)?;
    let time = before.time(cluster_millis, command.wall_millis);
    let mut totals = Totals { names_millis: before.names_millis.max(command.names_millis), ..before };
    if command.wall_millis > 0 {
        (totals.offset, totals.now) = (time.offset, time.now);
    }
    let oldest_birth = totals.names_millis.saturating_sub(RETRY_WINDOW_MILLIS);
    if totals.names_millis / SESSION_SWEEP_MILLIS > before.names_millis / SESSION_SWEEP_MILLIS {
        tables::remove_sessions(tables, oldest_birth)?;
    }
    let reply = match &command.write {
        Some(write @ Write { id: Some(id), .. }) if id.born_millis >= oldest_birth => {
            let sink =
                Sink { totals: &mut totals, bytes_max: write.bytes_max, records_removals: command.records_removals };
            write_once(tables, time, write, id, sink)?
        }
        Some(_) => refused(Refusal::Outdated),
        None => {
            tables::remove_expired(tables, time.now, &mut totals, command.records_removals)?;
            Reply { now_millis: time.now, ..Reply::default() }
        }
    };
    if totals != before {
        totals.write(tables)?;
    }
    Ok(reply)
}

fn write_once(
    tables: &Connection,
    time: Time,
    write: &Write,
    id: &WriteId,
    mut sink: Sink<'_>,
) -> rusqlite::Result<Reply> {
    match tables::last_write(tables, id)? {
        Some((last, reply)) if last == id.sequence => return Ok(reply.0),
        Some((last, _)) if last > id.sequence => return Ok(refused(Refusal::Outdated)),
        _ => {}
    }
    let mut reply = Reply::default();
    if write.batches.is_empty() {
        let mut keys = Keys::new(time);
        match keys
            .step(Some(tables), &write.operations)
            .and_then(|executed| keys.store(tables, &mut sink).map(|()| executed))
        {
            Ok(executed) => reply.executed = Some(executed),
            Err(Failure::Refused(refusal)) => reply = refused(refusal),
            Err(Failure::Sql(error)) => return Err(error),
        }
    } else {
        reply.batches = batch::run_all(tables, time, &write.batches, Some(&mut sink))?.0;
    }
    if write.result.is_some() {
        match reply.batches.pop().unwrap_or_default().refusal() {
            Refusal::None => reply.result.clone_from(&write.result),
            // The scripts run again, and their next result has the same id.
            Refusal::Changed => return Ok(refused(Refusal::Changed)),
            refusal => reply = refused(refusal),
        }
    }
    tables::record_write(tables, id, &reply)?;
    Ok(reply)
}

fn refused(refusal: Refusal) -> Reply {
    Reply { refusal: refusal.into(), ..Reply::default() }
}
