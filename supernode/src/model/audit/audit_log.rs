//! Rows of the audit log.
//!
//! A row's key is the record's class (`class.rs`) followed by its sequence number, so a write updates no index.
//!
//! The audit log is replicated because it must survive a failover: local log files are lost with their machine.

use common::ids::UploadId;
use prost::Message;
use proto::audit::v1::{BatchId, Record, Source};
use raft_server::row::{self, Encoded, amount, sql};
use rusqlite::Connection;

use super::class::{CLASSES, Class};
use crate::core::key_id::AccessKeyId;
use crate::model::access::key_details;
use crate::model::audit::event::Event;
use crate::model::counter;

const SEQUENCE_BITS: u32 = 55;
pub(super) const SEQUENCE_MAX: u64 = (1 << SEQUENCE_BITS) - 1;
/// The space that a row takes in addition to its record.
pub(super) const ROW_BYTES: u64 = 20;
/// The longest text in the record of a denial, in bytes. The texts come from unchecked input.
const DENIAL_TEXT_BYTES_MAX: usize = 1024;
/// A batch whose number is further below the last one comes from a new process.
const BATCH_LAG_MAX: u64 = 1 << 16;

impl Class {
    pub(super) fn position(self, sequence: u64) -> u64 {
        self.number << SEQUENCE_BITS | sequence.min(SEQUENCE_MAX)
    }

    /// The positions and sizes of the first `limit` rows after `sequence`.
    pub(super) fn rows_after(
        self,
        tables: &Connection,
        sequence: u64,
        limit: u32,
    ) -> rusqlite::Result<Vec<(u64, u64)>> {
        let query = "SELECT position, length(record) FROM audit WHERE position > ?1 AND position <= ?2
            ORDER BY position LIMIT ?3";
        row::all(tables, query, (sql(self.position(sequence)), sql(self.position(SEQUENCE_MAX)), limit))
    }
}

/// Truncates the path, target and detail of `record` if it records a denied request.
pub(crate) fn limit_texts(record: &mut Record) {
    if record.denied {
        for text in [&mut record.path, &mut record.target, &mut record.detail] {
            text.truncate(text.floor_char_boundary(DENIAL_TEXT_BYTES_MAX));
            text.shrink_to_fit();
        }
    }
}

pub(crate) fn append(tables: &Connection, event: Event) -> rusqlite::Result<()> {
    let Event { topic, mut record } = event;
    limit_texts(&mut record);
    let class = Class::of(tables, topic, &record)?;
    if let Some(key) = AccessKeyId::parse(&record.access_key_id) {
        record.access_key_id = key_details::of_key(tables, key)?.shown_id();
    }
    record.sequence = counter::AUDIT.next(tables)?;
    let bytes = record.encode_to_vec();
    class.bytes.add(tables, amount(ROW_BYTES + bytes.len() as u64)?)?;
    let statement = "INSERT INTO audit (position, record) VALUES (?1, ?2)";
    row::execute(tables, statement, (sql(class.position(record.sequence)), bytes))
}

/// Notes that `batch` is being stored. Returns false if it, or a later batch of its process, was stored before.
pub(crate) fn begin_batch(tables: &Connection, batch: BatchId) -> rusqlite::Result<bool> {
    let name = format!("audit_batch_{}", batch.node_id);
    let last: Option<u64> = row::first(tables, "SELECT value FROM counters WHERE name = ?1", [&name])?;
    if last.and_then(|last| last.checked_sub(batch.number)).is_some_and(|lag| lag <= BATCH_LAG_MAX) {
        return Ok(false);
    }
    let statement = "INSERT INTO counters (name, value) VALUES (?1, ?2) ON CONFLICT (name) DO UPDATE SET value = ?2";
    row::execute(tables, statement, (&name, sql(batch.number.min(row::NUMBER_MAX))))?;
    Ok(true)
}

/// Reads the first `limit` records after `sequence`, one at a time.
pub(crate) fn after(
    tables: &Connection,
    sequence: u64,
    limit: u32,
) -> rusqlite::Result<impl Iterator<Item = rusqlite::Result<Record>>> {
    let mut rows = Vec::new();
    for class in CLASSES {
        rows.extend(class.rows_after(tables, sequence, limit)?);
    }
    rows.sort_by_key(|(position, _)| position & SEQUENCE_MAX);
    let query = "SELECT record FROM audit WHERE position = ?1";
    let read = move |(position, _)| Ok(row::one::<Encoded<Record>>(tables, query, [sql::<u64>(position)])?.0);
    Ok(rows.into_iter().take(limit as usize).map(read))
}

pub(crate) fn size_bytes(tables: &Connection) -> rusqlite::Result<u64> {
    CLASSES.iter().map(|class| class.bytes.get(tables)).sum()
}

/// Stores the audit `Source` of the request that opened an upload. The record of the upload's publication needs it.
pub(crate) fn save_source(tables: &Connection, upload: UploadId, source: Option<Source>) -> rusqlite::Result<()> {
    let statement = "INSERT INTO upload_sources (upload_id, source) VALUES (?1, ?2)";
    source.map_or(Ok(()), |source| row::execute(tables, statement, (sql(upload), sql(Encoded(source)))))
}

pub(crate) fn load_source(tables: &Connection, upload: UploadId) -> rusqlite::Result<Option<Source>> {
    let query = "SELECT source FROM upload_sources WHERE upload_id = ?1";
    Ok(row::first::<Encoded<Source>>(tables, query, [sql(upload)])?.map(|source| source.0))
}
