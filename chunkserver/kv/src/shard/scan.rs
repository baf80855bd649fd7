//! Reads one page of a shard's keys.

use proto::kv::v1::scan_request::Position;
use proto::kv::v1::{Entry, ScanReply, ScanRequest};
use proto::kv::{BATCH_BYTES_MAX, OPERATIONS_MAX};
use raft_server::row::{Column, NUMBER_MAX, sql};
use rusqlite::Connection;

/// A page ends once its keys and values have this size.
const PAGE_BYTES: usize = BATCH_BYTES_MAX / 4;

const BY_KEY: &str = "SELECT id, key, expires_millis, CASE WHEN ?3 THEN value ELSE x'' END FROM entries
    WHERE key >= ?1 AND (expires_millis IS NULL OR expires_millis > ?2) ORDER BY key";
const BY_ROW: &str = "SELECT id, key, expires_millis, CASE WHEN ?3 THEN value ELSE x'' END FROM entries
    WHERE id > ?1 AND (expires_millis IS NULL OR expires_millis > ?2) ORDER BY id";

pub(super) fn page(tables: &Connection, now: u64, request: &ScanRequest) -> rusqlite::Result<ScanReply> {
    let is_by_row = matches!(request.position, Some(Position::AfterRow(_)));
    let mut query = tables.prepare_cached(if is_by_row { BY_ROW } else { BY_KEY })?;
    let (prefix, values) = (request.prefix.as_ref(), request.with_values);
    let mut rows = match &request.position {
        Some(Position::AfterRow(row)) => query.query((sql(NUMBER_MAX.min(*row)), sql(now), values))?,
        // Appending a zero byte gives the next possible key.
        Some(Position::AfterKey(key)) => query.query((prefix.max(&[key, &[0][..]].concat()), sql(now), values))?,
        None => query.query((prefix, sql(now), values))?,
    };
    let limit = if request.limit == 0 { OPERATIONS_MAX } else { OPERATIONS_MAX.min(request.limit as usize) };
    let (mut reply, mut examined, mut bytes) = (ScanReply::default(), 0, 0);
    while let Some(row) = rows.next()? {
        let key: Vec<u8> = row.get(1)?;
        let matches = key.starts_with(prefix);
        if !matches && !is_by_row {
            break;
        }
        if examined == limit || bytes >= PAGE_BYTES {
            reply.more = true;
            break;
        }
        examined += 1;
        reply.last_row = Column::read(row, 0)?;
        if matches {
            let (expires, value): (Option<u64>, Vec<u8>) = (Column::read(row, 2)?, row.get(3)?);
            bytes += key.len() + value.len();
            let ttl_millis = expires.map(|expires| expires - now);
            reply.entries.push(Entry { key: key.into(), value: value.into(), ttl_millis });
        }
    }
    Ok(reply)
}
