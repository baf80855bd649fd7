//! Reads and writes the tables of `log.db`.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use common::encryption::Cipher;
use openraft::entry::RaftEntry;
use parking_lot::Mutex;
use prost::Message;
use prost::bytes::Bytes;
use rusqlite::{Connection, OptionalExtension, Transaction, params};

use crate::engine::{self, Entry, LogId, Vote};
use crate::log::end_mark::LogEnd;
use crate::schema::{self, meta_key};
use crate::sqlite::{self, Sync, failure};
use crate::vfs::PAGE_BYTES;

/// Idle connections kept for reading.
const READERS_KEPT_MAX: usize = 4;
/// Deleting a row costs about as much as deleting this many bytes of payload.
const PURGED_ROW_BYTES: u64 = 1 << 10;

/// One log entry in the form in which it is written.
pub(crate) struct Row {
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) payload: Bytes,
}

impl Row {
    pub(crate) fn from_entry(entry: &Entry) -> Self {
        let (leader, index) = entry.log_id_parts();
        Self { index, term: leader.term, payload: engine::encode_payload(&entry.payload) }
    }
}

/// The content of a log when it was opened.
pub(crate) struct OpenedLog {
    pub(crate) first: u64,
    pub(crate) last: Option<LogId>,
    pub(crate) purged: Option<LogId>,
    pub(crate) vote: Option<Vote>,
    pub(crate) committed: Option<LogId>,
}

/// Reads `log.db` through connections that are separate from the writer's.
pub(crate) struct Rows {
    path: PathBuf,
    cipher: Cipher,
    /// Guards only the list of idle connections.
    idle: Mutex<Vec<Connection>>,
}

impl Rows {
    pub(crate) fn open(
        path: &Path,
        cipher: &Cipher,
        owner: &schema::Owner,
        create: bool,
    ) -> io::Result<(Self, OpenedLog, Connection)> {
        if !create && !path.exists() {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                "log.db is missing although this member has already participated in the group",
            ));
        }
        let mut connection = sqlite::open_writer(path, cipher, Sync::Full)?;
        let tx = connection.transaction().map_err(failure)?;
        tx.execute_batch(schema::LOG_TABLES).map_err(failure)?;
        match meta::<schema::Owner>(&tx, meta_key::OWNER)? {
            None if create => put_meta(&tx, meta_key::OWNER, owner)?,
            None => return Err(schema::invalid("log.db has no owner record")),
            Some(found) if found.format > schema::LOG_FORMAT => {
                return Err(schema::invalid(format!(
                    "log.db has format {}, this build reads up to {}",
                    found.format,
                    schema::LOG_FORMAT
                )));
            }
            Some(found) if found.cluster != owner.cluster || found.node != owner.node => {
                return Err(schema::invalid("log.db belongs to another member"));
            }
            Some(_) => {}
        }
        let purged = meta::<schema::LogId>(&tx, meta_key::PURGED)?;
        let last = last_row(&tx)?;
        let first = purged.map_or(0, |purged| purged.index + 1);
        let found: Option<i64> = tx.query_row("SELECT min(idx) FROM log", [], |row| row.get(0)).map_err(failure)?;
        if found.is_some_and(|found| found.cast_unsigned() != first) {
            return Err(missing_entry_error(first));
        }
        let opened = OpenedLog {
            first,
            last: last.or(purged).map(engine::log_id),
            purged: purged.map(engine::log_id),
            vote: meta::<schema::Vote>(&tx, meta_key::VOTE)?.map(engine::vote),
            committed: meta::<schema::LogId>(&tx, meta_key::COMMITTED)?.map(engine::log_id),
        };
        tx.commit().map_err(failure)?;
        // An earlier power cut may have left a torn transaction at the end of the write-ahead log. Without a
        // checkpoint, the next power cut could tear a second transaction in the same file, which would look like
        // damage.
        sqlite::checkpoint(&connection)?;
        common::disk::sync_directory(path.parent().unwrap_or(Path::new(".")))?;
        let rows = Self { path: path.to_owned(), cipher: cipher.clone(), idle: Mutex::new(Vec::new()) };
        Ok((rows, opened, connection))
    }

    /// Reads the entries of `range`: at most `bytes_max` bytes of payload, but at least one entry. Also returns their
    /// size in bytes.
    pub(crate) fn read(&self, range: Range<u64>, bytes_max: usize) -> io::Result<(Vec<Entry>, usize)> {
        self.with_reader(|connection| {
            let query = "SELECT idx, term, payload, checksum FROM log WHERE idx >= ?1 AND idx < ?2 ORDER BY idx";
            let mut statement = connection.prepare_cached(query).map_err(failure)?;
            let bounds = params![range.start.cast_signed(), range.end.cast_signed()];
            let mut rows = statement.query(bounds).map_err(failure)?;
            let (mut entries, mut bytes) = (Vec::new(), 0);
            let mut expected = range.start;
            while let Some(row) = rows.next().map_err(failure)? {
                let payload: Vec<u8> = row.get(2).map_err(failure)?;
                if bytes + payload.len() > bytes_max && !entries.is_empty() {
                    return Ok((entries, bytes));
                }
                bytes += payload.len();
                let number = |at| row.get::<_, i64>(at).map(i64::cast_unsigned).map_err(failure);
                let entry = decode_row(number(0)?, number(1)?, payload, number(3)?)?;
                if entry.index() != expected {
                    return Err(missing_entry_error(expected));
                }
                expected += 1;
                entries.push(entry);
            }
            if expected != range.end {
                return Err(missing_entry_error(expected));
            }
            Ok((entries, bytes))
        })
    }

    /// If the log has more than `bytes` of payload, returns the index up to which it must be purged to fit.
    pub(crate) fn purge_index_for(&self, bytes: u64) -> io::Result<Option<u64>> {
        self.with_reader(|connection| {
            let pages = |name: &str| {
                connection.pragma_query_value(None, name, |row| row.get(0)).map(i64::cast_unsigned).map_err(failure)
            };
            // A long log that is within its limit is not scanned.
            if pages("page_count")?.saturating_sub(pages("freelist_count")?) * PAGE_BYTES as u64 <= bytes {
                return Ok(None);
            }
            let mut statement =
                connection.prepare_cached("SELECT idx, length(payload) FROM log ORDER BY idx DESC").map_err(failure)?;
            let rows = statement.query([]).map_err(failure)?;
            find_excess(rows, bytes, 0).map_err(failure)
        })
    }

    /// The index up to which one transaction should purge on the way to `upto`, so that it frees about `bytes` at most.
    pub(crate) fn purge_step(&self, upto: u64, bytes: u64) -> io::Result<u64> {
        self.with_reader(|connection| {
            let query = "SELECT idx, length(payload) FROM log WHERE idx <= ?1 ORDER BY idx";
            let mut statement = connection.prepare_cached(query).map_err(failure)?;
            let rows = statement.query([upto.cast_signed()]).map_err(failure)?;
            let excess = find_excess(rows, bytes, PURGED_ROW_BYTES).map_err(failure)?;
            Ok(excess.unwrap_or(upto))
        })
    }

    fn with_reader<T>(&self, work: impl FnOnce(&Connection) -> io::Result<T>) -> io::Result<T> {
        let idle = self.idle.lock().pop();
        let connection = match idle {
            Some(connection) => connection,
            None => sqlite::open_reader(&self.path, &self.cipher)?,
        };
        let outcome = work(&connection);
        let mut idle = self.idle.lock();
        if idle.len() < READERS_KEPT_MAX {
            idle.push(connection);
        }
        outcome
    }

    /// Closes the idle connections.
    pub(crate) fn close(&self) {
        self.idle.lock().clear();
    }
}

/// Sums `rows` of index and length, plus `row_bytes` for each. Returns the index at which the sum exceeds `bytes`.
fn find_excess(mut rows: rusqlite::Rows<'_>, bytes: u64, row_bytes: u64) -> rusqlite::Result<Option<u64>> {
    let mut left = bytes;
    while let Some(row) = rows.next()? {
        let length = row.get::<_, i64>(1)?.cast_unsigned();
        match left.checked_sub(length + row_bytes) {
            Some(rest) => left = rest,
            None => return Ok(Some(row.get::<_, i64>(0)?.cast_unsigned())),
        }
    }
    Ok(None)
}

pub(crate) fn decode_row(index: u64, term: u64, payload: Vec<u8>, checksum: u64) -> io::Result<Entry> {
    if schema::row_checksum(index, term, &payload) != checksum {
        return Err(schema::invalid(format!("log entry {index} fails its checksum: the disk may be faulty")));
    }
    let payload = engine::decode_payload(Bytes::from(payload))?;
    Ok(Entry::new(LogId::new(engine::leader(term), index), payload))
}

/// Reads the whole log and returns the index of an entry that fails its checksum, if there is one.
pub(crate) fn find_damaged(connection: &Connection) -> rusqlite::Result<Option<u64>> {
    let mut statement = connection.prepare("SELECT idx, term, payload, checksum FROM log")?;
    let mut rows = statement.query([])?;
    while let Some(row) = rows.next()? {
        let number = |at| row.get::<_, i64>(at).map(i64::cast_unsigned);
        let index = number(0)?;
        if schema::row_checksum(index, number(1)?, &row.get::<_, Vec<u8>>(2)?) != number(3)? {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

fn missing_entry_error(index: u64) -> io::Error {
    schema::invalid(format!("log entry {index} is missing"))
}

fn last_row(connection: &Connection) -> io::Result<Option<schema::LogId>> {
    let read = |row: &rusqlite::Row<'_>| {
        let number = |at| row.get::<_, i64>(at).map(i64::cast_unsigned);
        Ok(schema::LogId { index: number(0)?, term: number(1)? })
    };
    connection.query_row("SELECT idx, term FROM log ORDER BY idx DESC LIMIT 1", [], read).optional().map_err(failure)
}

pub(crate) fn end(connection: &Connection) -> io::Result<LogEnd> {
    let last = last_row(connection)?.or(meta(connection, meta_key::PURGED)?);
    Ok(LogEnd::new(meta(connection, meta_key::VOTE)?, last))
}

fn meta<T: Message + Default>(connection: &Connection, key: &str) -> io::Result<Option<T>> {
    let value: Option<Vec<u8>> = connection
        .prepare_cached("SELECT value FROM meta WHERE key = ?1")
        .and_then(|mut statement| statement.query_row([key], |row| row.get(0)).optional())
        .map_err(failure)?;
    value.map(|value| schema::unseal(key, &value)).transpose()
}

pub(crate) fn put_meta(tx: &Transaction<'_>, key: &str, value: &impl Message) -> io::Result<()> {
    tx.prepare_cached(
        "INSERT INTO meta (key, value) VALUES (?1, ?2) ON CONFLICT (key) DO UPDATE SET value = excluded.value",
    )
    .and_then(|mut statement| statement.execute(params![key, schema::seal(value)]))
    .map_err(failure)?;
    Ok(())
}

pub(crate) fn insert(tx: &Transaction<'_>, rows: &[Row]) -> io::Result<()> {
    let mut statement =
        tx.prepare_cached("INSERT INTO log (idx, term, payload, checksum) VALUES (?1, ?2, ?3, ?4)").map_err(failure)?;
    for row in rows {
        let checksum = schema::row_checksum(row.index, row.term, &row.payload);
        let [index, term, checksum] = [row.index, row.term, checksum].map(u64::cast_signed);
        statement.execute(params![index, term, row.payload.as_ref(), checksum]).map_err(failure)?;
    }
    Ok(())
}

/// Deletes all entries after the index `after`; all entries if it is `None`.
pub(crate) fn truncate(tx: &Transaction<'_>, after: Option<u64>) -> io::Result<()> {
    let after = after.map_or(-1, u64::cast_signed);
    tx.execute("DELETE FROM log WHERE idx > ?1", [after]).map_err(failure)?;
    Ok(())
}

/// Deletes all entries up to `upto` and records `upto` as purged.
pub(crate) fn purge(tx: &Transaction<'_>, upto: &schema::LogId) -> io::Result<()> {
    tx.execute("DELETE FROM log WHERE idx <= ?1", [upto.index.cast_signed()]).map_err(failure)?;
    put_meta(tx, meta_key::PURGED, upto)
}
