//! The tables of a shard. A schema change needs a new feature level and a migration in `upgrade/` (P12).

use prost::Message;
use proto::kv::v1::WriteId;
use proto::kv_log::v1::Reply;
use raft_server::row::{self, Encoded, sql};
use rusqlite::Connection;

use super::{removals, upgrade};

/// A key keeps its `id` when it is overwritten, so a scan in order of `id` returns every key that exists for the whole
/// scan. `expires_millis` is in the shard's [`Time`]. The times in `sessions` and `totals` are in the cluster time of
/// the supernodes.
pub(super) const SCHEMA: &str = "
CREATE TABLE entries (
    id             INTEGER PRIMARY KEY,
    key            BLOB NOT NULL UNIQUE,
    expires_millis INTEGER,
    value          BLOB NOT NULL
) STRICT;
CREATE INDEX entries_by_expiry ON entries (expires_millis) WHERE expires_millis IS NOT NULL;

CREATE TABLE sessions (
    session     BLOB PRIMARY KEY,
    sequence    INTEGER NOT NULL,
    born_millis INTEGER NOT NULL,
    reply       BLOB NOT NULL
) STRICT, WITHOUT ROWID;

CREATE TABLE totals (
    keys         INTEGER NOT NULL,
    bytes        INTEGER NOT NULL,
    names_millis INTEGER NOT NULL
) STRICT;
INSERT INTO totals VALUES (0, 0, 0);
";

/// A shard's time follows a wall clock backwards only if that is this far behind. The clocks of leaders differ.
const SKEW_MILLIS_MAX: u64 = 60_000;

/// The time by which keys expire. At the first level it is the group's cluster time, which pauses in an outage. From
/// the second on, it is the wall clock minus a fixed offset, so that the stored expiries keep their meaning.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Time {
    pub(super) now: u64,
    /// `None` at the first level.
    pub(super) offset: Option<u64>,
}

/// Limits the work of one removal of expired keys.
pub(crate) const EXPIRED_PER_COMMAND_MAX: u64 = 1000;

impl Time {
    pub(crate) const fn has_reached(self, expiry: u64) -> bool {
        expiry <= self.now
    }
}

/// The only row of `totals`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) keys: u64,
    /// The total size of all keys and values.
    pub(crate) bytes: u64,
    /// The latest timestamp that any command has carried, in the cluster time of the supernodes.
    pub(super) names_millis: u64,
    /// The highest version of any key so far; 0 at the first level.
    pub(super) version: u64,
    /// Set by the first command that carries a wall-clock time.
    pub(crate) offset: Option<u64>,
    /// The time of the latest such command.
    pub(super) now: u64,
}

impl Totals {
    pub(crate) fn read(tables: &Connection) -> rusqlite::Result<Self> {
        let (keys, bytes, names_millis) = row::one(tables, "SELECT keys, bytes, names_millis FROM totals", [])?;
        let mut totals = Self { keys, bytes, names_millis, ..Self::default() };
        if upgrade::has_versions(tables)? {
            (totals.version, totals.offset, totals.now) =
                row::one(tables, "SELECT version, offset_millis, now_millis FROM totals", [])?;
        }
        Ok(totals)
    }

    /// The shard's time, given the group's cluster time and the wall clock. `wall_millis` is 0 if it is unknown.
    pub(crate) fn time(self, cluster_millis: u64, wall_millis: u64) -> Time {
        match self.offset {
            None if self.version == 0 => Time { now: cluster_millis, offset: None },
            None => Time { now: cluster_millis, offset: Some(wall_millis.saturating_sub(cluster_millis)) },
            Some(offset) => {
                let now = wall_millis.saturating_sub(offset);
                let is_corrected = wall_millis > 0 && now.saturating_add(SKEW_MILLIS_MAX) < self.now;
                Time { now: if is_corrected { now } else { now.max(self.now) }, offset: Some(offset) }
            }
        }
    }

    pub(super) fn write(self, tables: &Connection) -> rusqlite::Result<()> {
        let Self { keys, bytes, names_millis, version, offset, now } = self;
        if version == 0 {
            let statement = "UPDATE totals SET keys = ?1, bytes = ?2, names_millis = ?3";
            return row::execute(tables, statement, (sql(keys), sql(bytes), sql(names_millis)));
        }
        let statement = "UPDATE totals SET keys = ?1, bytes = ?2, names_millis = ?3, version = ?4, offset_millis = ?5, now_millis = ?6";
        row::execute(tables, statement, (sql(keys), sql(bytes), sql(names_millis), sql(version), sql(offset), sql(now)))
    }
}

/// The earliest expiry of any key.
pub(crate) fn next_expiry(tables: &Connection) -> rusqlite::Result<Option<u64>> {
    row::one(tables, "SELECT min(expires_millis) FROM entries WHERE expires_millis IS NOT NULL", [])
}

/// The number of keys that have expired but are not removed yet.
pub(super) fn count_expired(tables: &Connection, now: u64) -> rusqlite::Result<u64> {
    row::one(tables, "SELECT count(*) FROM entries WHERE expires_millis <= ?1", [sql(now)])
}

pub(super) fn remove_expired(
    tables: &Connection,
    now: u64,
    totals: &mut Totals,
    records_removals: bool,
) -> rusqlite::Result<()> {
    let query = "SELECT id, length(key) + length(value) FROM entries WHERE expires_millis <= ?1
        ORDER BY expires_millis, id LIMIT ?2";
    for (id, bytes) in row::all::<(u64, u64)>(tables, query, (sql(now), sql(EXPIRED_PER_COMMAND_MAX)))? {
        if records_removals {
            let (key, version): (Vec<u8>, u64) =
                row::one(tables, "SELECT key, version FROM entries WHERE id = ?1", [sql(id)])?;
            removals::record(tables, &key, version)?;
        }
        row::execute(tables, "DELETE FROM entries WHERE id = ?1", [sql(id)])?;
        totals.keys -= 1;
        totals.bytes -= bytes;
    }
    Ok(())
}

/// The sequence number and the reply of the session's last write.
pub(super) fn last_write(tables: &Connection, id: &WriteId) -> rusqlite::Result<Option<(u64, Encoded<Reply>)>> {
    row::first(tables, "SELECT sequence, reply FROM sessions WHERE session = ?1", [id.session.as_ref()])
}

/// Records a session's last write and its reply. The row keeps the highest `born_millis` of the session, so that the
/// row is not removed while any earlier write can still be retried.
pub(super) fn record_write(tables: &Connection, id: &WriteId, reply: &Reply) -> rusqlite::Result<()> {
    let statement = "INSERT INTO sessions VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO UPDATE
        SET sequence = ?2, born_millis = max(born_millis, ?3), reply = ?4";
    row::execute(tables, statement, (id.session.as_ref(), sql(id.sequence), sql(id.born_millis), reply.encode_to_vec()))
}

pub(super) fn remove_sessions(tables: &Connection, born_before: u64) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM sessions WHERE born_millis < ?1", [sql(born_before)])
}
