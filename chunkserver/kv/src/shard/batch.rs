//! Evaluates operations against a shard's tables. Reads, writes and scripts share this code.
//!
//! Invariant: a batch is atomic. It is evaluated in memory, and changes the tables only if every operation succeeds.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry as MapEntry;

use bytes::Bytes;
use proto::kv::v1::operation::{Change, Condition};
use proto::kv::v1::{Batch, BatchReply, Delete, ExecuteReply, Expire, Operation, OperationResult, Put, Refusal, Watch};
use proto::kv::{BATCH_BYTES_MAX, VALUE_BYTES_MAX};
use raft_server::row::{self, Column, sql};
use rusqlite::{Connection, OptionalExtension};

use super::tables::{Time, Totals};
use super::{number, removals};

/// A value longer than this is read only if an operation needs its content. A value that holds a valid number is never
/// longer than this.
const SHORT_VALUE_BYTES: u64 = 1024;
/// The values that a command of several batches returns. Every replica stores them, to answer a retry.
const STORED_REPLY_BYTES_MAX: u64 = 256 << 10;

pub(crate) enum Failure {
    Refused(Refusal),
    Sql(rusqlite::Error),
}

impl From<rusqlite::Error> for Failure {
    fn from(error: rusqlite::Error) -> Self {
        Self::Sql(error)
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

/// The keys of a batch, with the changes that are not stored yet.
#[derive(Clone)]
pub(crate) struct Keys {
    time: Time,
    states: BTreeMap<Bytes, KeyState>,
    /// How many more bytes of values the operations may return.
    room: u64,
}

#[derive(Clone)]
struct KeyState {
    /// The length of the value in the table, even if the key has expired.
    stored_bytes: Option<u64>,
    /// The version in the table, even if the key has expired.
    stored_version: u64,
    /// The version before the batch; 0 if the key did not exist.
    version: u64,
    is_expired: bool,
    current: Option<Value>,
    changed: bool,
    /// The batch has given the key a value, which may be gone again.
    was_written: bool,
    /// From a [`Watch`] that the key has passed.
    absent_at: Option<u64>,
}

#[derive(Clone)]
struct Value {
    /// `None` for a long value that the batch has not changed. Its content is read from the table on demand.
    content: Option<Bytes>,
    length: u64,
    expires: Option<u64>,
}

/// Where the changes of a command go.
pub(super) struct Sink<'a> {
    pub(super) totals: &'a mut Totals,
    /// A batch may not grow the shard beyond this size.
    pub(super) bytes_max: Option<u64>,
    pub(super) records_removals: bool,
}

impl Value {
    fn new(content: impl Into<Bytes>, expires: Option<u64>) -> Self {
        let content = content.into();
        Self { length: content.len() as u64, content: Some(content), expires }
    }

    fn read(&self, tables: Option<&Connection>, key: &[u8]) -> rusqlite::Result<Bytes> {
        if let Some(content) = &self.content {
            return Ok(content.clone());
        }
        let tables = tables.ok_or(rusqlite::Error::QueryReturnedNoRows)?;
        row::one::<Vec<u8>>(tables, "SELECT value FROM entries WHERE key = ?1", [key]).map(Bytes::from)
    }
}

/// Runs independent batches in order, and stores their changes in `sink`. Also returns whether one of them found a key
/// that has expired but is not removed yet.
pub(super) fn run_all(
    tables: &Connection,
    time: Time,
    batches: &[Batch],
    mut sink: Option<&mut Sink<'_>>,
) -> rusqlite::Result<(Vec<BatchReply>, bool)> {
    let mut room = if sink.is_some() { STORED_REPLY_BYTES_MAX } else { BATCH_BYTES_MAX as u64 };
    let (mut replies, mut met_expired) = (Vec::<BatchReply>::with_capacity(batches.len()), false);
    for batch in batches {
        // Sending this batch again would not give it more room.
        let is_final = replies.is_empty() && (sink.is_none() || batch.is_write());
        let mut keys = Keys { room: if is_final { BATCH_BYTES_MAX as u64 } else { room }, ..Keys::new(time) };
        let before = keys.room;
        let outcome = match replies.last() {
            Some(last) if batch.follows && last.refusal() == Refusal::Deferred => Err(Refusal::Deferred.into()),
            _ => keys.run(tables, batch),
        };
        met_expired |= keys.states.values().any(|state| state.is_expired);
        let returned = before - keys.room;
        let stored = outcome
            .and_then(|steps| sink.as_deref_mut().map_or(Ok(()), |sink| keys.store(tables, sink)).map(|()| steps));
        let (steps, refusal) = match stored {
            Ok(steps) => {
                room = room.saturating_sub(returned);
                (steps, Refusal::None)
            }
            Err(Failure::Refused(Refusal::ReplyTooLarge)) if !is_final => (Vec::new(), Refusal::Deferred),
            Err(Failure::Refused(refusal)) => (Vec::new(), refusal),
            Err(Failure::Sql(error)) => return Err(error),
        };
        replies.push(BatchReply { steps, refusal: refusal.into() });
    }
    Ok((replies, met_expired))
}

impl Keys {
    pub(super) const fn new(time: Time) -> Self {
        Self { time, states: BTreeMap::new(), room: BATCH_BYTES_MAX as u64 }
    }

    /// Reads the whole values of `keys`. Steps on them then need no tables.
    pub(super) fn load(tables: &Connection, time: Time, keys: &[Bytes]) -> Result<Self, Failure> {
        let (mut loaded, mut room) = (Self::new(time), BATCH_BYTES_MAX as u64);
        for key in keys {
            if let Some(value) = &mut loaded.state(Some(tables), key)?.current {
                room = room.checked_sub(value.length).ok_or(Refusal::ReplyTooLarge)?;
                value.content = Some(value.read(Some(tables), key)?);
            }
        }
        Ok(Self { room: u64::MAX, ..loaded })
    }

    /// Whether none of the watched keys has changed.
    pub(super) fn check_watches(&mut self, tables: &Connection, watches: &[Watch]) -> rusqlite::Result<bool> {
        for watch in watches {
            let state = self.state(Some(tables), &watch.key)?;
            if state.version != watch.version {
                return Ok(false);
            }
            if let Some(absent_at) = watch.absent_at {
                if state.stored_version.max(removals::last_version(tables, &watch.key)?) > absent_at {
                    return Ok(false);
                }
                state.absent_at = Some(absent_at);
            }
        }
        Ok(true)
    }

    /// The batch that makes the same changes, provided that none of the loaded keys has changed since.
    pub(crate) fn into_batch(self) -> Batch {
        let watches = self
            .states
            .iter()
            .map(|(key, state)| Watch { key: key.clone(), version: state.version, absent_at: state.absent_at })
            .collect();
        let offset = self.time.offset.unwrap_or(0);
        let operations = self.states.into_iter().filter(|(_, state)| state.changed).map(|(key, state)| {
            let change = match state.current {
                Some(value) => {
                    let deadline_millis = value.expires.map(|expires| expires.saturating_add(offset));
                    Change::Put(Put { value: value.content.unwrap_or_default(), deadline_millis, ..Put::default() })
                }
                // Watches would not notice the deletion of an absent key.
                None if state.was_written && state.version == 0 => {
                    Change::Put(Put { ttl_millis: Some(0), ..Put::default() })
                }
                None => Change::Delete(Delete {}),
            };
            Operation { key, change: Some(change), ..Operation::default() }
        });
        Batch { watches, ..Batch::of(operations.collect()) }
    }

    fn run(&mut self, tables: &Connection, batch: &Batch) -> Result<Vec<ExecuteReply>, Failure> {
        if !self.check_watches(tables, &batch.watches)? {
            return Err(Refusal::Changed.into());
        }
        batch.steps.iter().map(|step| self.step(Some(tables), &step.operations)).collect()
    }

    /// Evaluates `operations` in order. If a condition fails, none of them changes a key.
    pub(crate) fn step(
        &mut self,
        tables: Option<&Connection>,
        operations: &[Operation],
    ) -> Result<ExecuteReply, Failure> {
        let (time, mut reply, mut undo) = (self.time, ExecuteReply::default(), Vec::new());
        let may_cancel = operations.iter().skip(1).any(|operation| operation.condition.is_some());
        for operation @ Operation { key, .. } in operations {
            let mut room = self.room;
            let state = self.state(tables, key)?;
            let mut result = OperationResult::default();
            if let Some(value) = &state.current {
                (result.existed, result.version) = (true, state.version);
                result.ttl_millis = value.expires.map(|expires| expires - time.now);
                result.deadline_millis =
                    value.expires.zip(time.offset).map(|(expires, offset)| expires.saturating_add(offset));
                if operation.return_value {
                    room = room.checked_sub(value.length).ok_or(Refusal::ReplyTooLarge)?;
                    result.value = value.read(tables, key)?;
                }
            }
            reply.condition_failed = !condition_holds(tables, operation, state)?;
            if let Some(change) = operation.change.as_ref().filter(|_| !reply.condition_failed) {
                undo.extend(may_cancel.then(|| (key.clone(), state.clone())));
                apply_change(tables, (key, change), time, &mut state.current, &mut result)?;
                state.changed |= result.changed;
                // A lifetime of 0 creates the key for an instant. As in Valkey, a past deadline does not.
                let is_instant = matches!(change, Change::Put(Put { ttl_millis: Some(0), .. }));
                state.was_written |= result.changed && (state.current.is_some() || is_instant);
            }
            self.room = room;
            reply.results.push(result);
            if reply.condition_failed {
                reply.results.iter_mut().for_each(|earlier| earlier.changed = false);
                undo.into_iter().rev().for_each(|(key, state)| drop(self.states.insert(key, state)));
                break;
            }
        }
        Ok(reply)
    }

    fn state(&mut self, tables: Option<&Connection>, key: &Bytes) -> rusqlite::Result<&mut KeyState> {
        Ok(match self.states.entry(key.clone()) {
            MapEntry::Occupied(known) => known.into_mut(),
            MapEntry::Vacant(unknown) => {
                unknown.insert(load(tables.ok_or(rusqlite::Error::QueryReturnedNoRows)?, key, self.time)?)
            }
        })
    }

    /// Writes the changes, unless they grow the shard too much.
    pub(super) fn store(mut self, tables: &Connection, sink: &mut Sink<'_>) -> Result<(), Failure> {
        self.states.retain(|_, state| state.changed);
        let mut after = *sink.totals;
        for (key, state) in &self.states {
            let size = |value_bytes: Option<u64>| value_bytes.map_or(0, |bytes| key.len() as u64 + bytes);
            let new_bytes = state.current.as_ref().map(|value| value.length);
            after.keys = after.keys + u64::from(new_bytes.is_some()) - u64::from(state.stored_bytes.is_some());
            after.bytes = after.bytes + size(new_bytes) - size(state.stored_bytes);
        }
        if sink.bytes_max.is_some_and(|max| after.bytes > max.max(sink.totals.bytes)) {
            return Err(Refusal::Quota.into());
        }
        after.version += u64::from(after.version > 0 && !self.states.is_empty());
        for (key, state) in self.states {
            let last_version = if state.was_written { after.version } else { state.stored_version };
            if sink.records_removals && state.current.is_none() && last_version > 0 {
                removals::record(tables, &key, last_version)?;
            }
            store_key(tables, &key, state.current, after.version)?;
        }
        *sink.totals = after;
        Ok(())
    }
}

fn load(tables: &Connection, key: &[u8], time: Time) -> rusqlite::Result<KeyState> {
    let query = match time.offset {
        None => {
            "SELECT CASE WHEN length(value) <= ?2 THEN value END, length(value), expires_millis, 0 FROM entries WHERE key = ?1"
        }
        Some(_) => {
            "SELECT CASE WHEN length(value) <= ?2 THEN value END, length(value), expires_millis, version FROM entries WHERE key = ?1"
        }
    };
    let read = |row: &rusqlite::Row<'_>| {
        let content = row.get::<_, Option<Vec<u8>>>(0)?.map(Bytes::from);
        Ok((Value { content, length: Column::read(row, 1)?, expires: Column::read(row, 2)? }, Column::read(row, 3)?))
    };
    let mut stored: Option<(Value, u64)> =
        tables.prepare_cached(query)?.query_row((key, sql(SHORT_VALUE_BYTES)), read).optional()?;
    let stored_bytes = stored.as_ref().map(|(value, _)| value.length);
    let stored_version = stored.as_ref().map_or(0, |(_, version)| *version);
    let is_expired = stored.take_if(|(value, _)| value.expires.is_some_and(|at| time.has_reached(at))).is_some();
    let (current, version) = stored.unzip();
    Ok(KeyState {
        stored_bytes,
        stored_version,
        version: version.unwrap_or(0),
        is_expired,
        current,
        changed: false,
        was_written: false,
        absent_at: None,
    })
}

fn condition_holds(tables: Option<&Connection>, operation: &Operation, state: &KeyState) -> rusqlite::Result<bool> {
    Ok(match (&operation.condition, &state.current) {
        (None, _) => true,
        (Some(Condition::IfExists(wanted)), current) => *wanted == current.is_some(),
        (Some(Condition::IfVersion(wanted)), _) => *wanted == state.version,
        (Some(Condition::IfValue(_)), None) => false,
        (Some(Condition::IfValue(wanted)), Some(value)) => {
            value.length == wanted.len() as u64 && value.read(tables, &operation.key)? == *wanted
        }
    })
}

fn apply_change(
    tables: Option<&Connection>,
    (key, change): (&[u8], &Change),
    time: Time,
    current: &mut Option<Value>,
    result: &mut OperationResult,
) -> Result<(), Failure> {
    let expires = current.as_ref().and_then(|value| value.expires);
    let expiry = |ttl_millis: Option<u64>, deadline_millis: Option<u64>| {
        let of_deadline = deadline_millis.map(|deadline| deadline.saturating_sub(time.offset.unwrap_or(0)));
        of_deadline.or(ttl_millis.map(|ttl| time.now.saturating_add(ttl)))
    };
    result.changed = true;
    match change {
        Change::Put(put) => {
            let expires = if put.keep_ttl { expires } else { expiry(put.ttl_millis, put.deadline_millis) };
            *current = Some(Value::new(put.value.clone(), expires));
        }
        Change::Delete(_) => result.changed = current.take().is_some(),
        Change::Increment(by) => {
            result.value = number::add_integer(number_text(current.as_ref()), *by)?.into();
            *current = Some(Value::new(result.value.clone(), expires));
        }
        Change::IncrementFloat(by) => {
            result.value = number::add_float(number_text(current.as_ref()), *by, time.offset.is_some())?.into();
            *current = Some(Value::new(result.value.clone(), expires));
        }
        Change::Append(bytes) => {
            result.length = current.as_ref().map_or(0, |value| value.length) + bytes.len() as u64;
            if result.length > VALUE_BYTES_MAX as u64 {
                return Err(Refusal::ValueTooLarge.into());
            }
            let old = current.as_ref().map(|value| value.read(tables, key)).transpose()?.unwrap_or_default();
            *current = Some(Value::new([old.as_ref(), bytes.as_ref()].concat(), expires));
        }
        Change::Expire(expire) => {
            let new = expiry(expire.ttl_millis, expire.deadline_millis);
            match current {
                Some(value) if may_change_expiry(expire, expires, new) => value.expires = new,
                _ => result.changed = false,
            }
        }
    }
    current.take_if(|value| value.expires.is_some_and(|at| time.has_reached(at)));
    Ok(())
}

fn may_change_expiry(expire: &Expire, old: Option<u64>, new: Option<u64>) -> bool {
    let order = new.unwrap_or(u64::MAX).cmp(&old.unwrap_or(u64::MAX));
    (!expire.if_persistent || old.is_none())
        && (!expire.if_expiring || old.is_some())
        && (!expire.if_later || order.is_gt())
        && (!expire.if_earlier || order.is_lt())
}

/// The text of a value that may be a number. A missing key counts as 0.
fn number_text(value: Option<&Value>) -> Option<&str> {
    let Some(value) = value else { return Some("0") };
    std::str::from_utf8(value.content.as_ref().filter(|_| value.length <= SHORT_VALUE_BYTES)?).ok()
}

/// `version` is 0 at the first level, whose table has no such column.
fn store_key(tables: &Connection, key: &[u8], value: Option<Value>, version: u64) -> rusqlite::Result<()> {
    match (value, version) {
        (None, _) => row::execute(tables, "DELETE FROM entries WHERE key = ?1", [key]),
        (Some(Value { content: None, expires, .. }), 0) => {
            row::execute(tables, "UPDATE entries SET expires_millis = ?2 WHERE key = ?1", (key, sql(expires)))
        }
        (Some(Value { content: None, expires, .. }), _) => {
            let statement = "UPDATE entries SET expires_millis = ?2, version = ?3 WHERE key = ?1";
            row::execute(tables, statement, (key, sql(expires), sql(version)))
        }
        (Some(Value { content: Some(content), expires, .. }), 0) => {
            let statement = "INSERT INTO entries (key, expires_millis, value) VALUES (?1, ?2, ?3)
                ON CONFLICT (key) DO UPDATE SET expires_millis = ?2, value = ?3";
            row::execute(tables, statement, (key, sql(expires), content.as_ref()))
        }
        (Some(Value { content: Some(content), expires, .. }), _) => {
            let statement = "INSERT INTO entries (key, expires_millis, value, version) VALUES (?1, ?2, ?3, ?4)
                ON CONFLICT (key) DO UPDATE SET expires_millis = ?2, value = ?3, version = ?4";
            row::execute(tables, statement, (key, sql(expires), content.as_ref(), sql(version)))
        }
    }
}
