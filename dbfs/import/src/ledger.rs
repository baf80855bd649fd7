//! Records what a run has seen of the source, so that a second listing can be compared with it in any order.
//!
//! The ledger is a temporary SQLite database, so memory does not grow with the bucket.

use std::io;

use cli::output::failure::Failure;
use parking_lot::Mutex;
use rusqlite::{Connection, OptionalExtension, Params, Row, params};
use s3_client::source::Listed;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// `keys` has the first listed version of each key, and `unlisted` the imported versions that no listing has shown. The
/// transaction is never committed: the file disappears with the process.
const SCHEMA: &str = "
    PRAGMA journal_mode = OFF;
    PRAGMA cache_size = -16384;
    BEGIN;
    CREATE TABLE versions (
        key TEXT, id TEXT, is_marker INTEGER, millis INTEGER, etag TEXT, size INTEGER, has_vanished INTEGER,
        PRIMARY KEY (key, id)
    ) WITHOUT ROWID;
    CREATE TABLE keys (key TEXT PRIMARY KEY, id TEXT, is_confirmed INTEGER) WITHOUT ROWID;
    CREATE TABLE unlisted (key TEXT, id TEXT, candidate TEXT, PRIMARY KEY (key, id));
    CREATE TABLE doubts (key TEXT, id TEXT, PRIMARY KEY (key, id)) WITHOUT ROWID;
    CREATE TABLE marks (mark INTEGER, key TEXT, id TEXT, PRIMARY KEY (mark, key, id)) WITHOUT ROWID;";
/// The `id` of a doubt about which version is current.
const CURRENT: &str = "";
const NULL_ID: &str = "null";

/// A version that a listing has shown.
pub(super) struct Seen {
    pub(super) version: Listed,
    /// The source did not serve it.
    pub(super) has_vanished: bool,
}

/// A fact about a version, which need not be one that the run handles.
#[derive(Clone, Copy)]
pub(super) enum Mark {
    /// The run has reported that it is in the wrong place in DBFS.
    Misplaced,
    /// Only the second listing has shown it, and the source did not serve it.
    Unserved,
    /// The source has neither listed a version of its key nor served one. The null version stands for the key.
    Absent,
}

pub(super) struct Ledger(Mutex<Connection>);

impl Ledger {
    pub(super) fn new() -> Result<Self, Failure> {
        let connection = Connection::open("").map_err(failure)?;
        connection.execute_batch(SCHEMA).map_err(failure)?;
        Ok(Self(Mutex::new(connection)))
    }

    /// Records a version that the run handles. The first one of a key is its current version.
    pub(super) fn add(&self, version: &Listed) -> Result<(), Failure> {
        let (key, id) = (&version.key, version.id_text());
        let (millis, size) = (version.modified.as_millis().cast_signed(), version.size.cast_signed());
        let row = params![key, id, version.is_delete_marker, millis, version.etag, size];
        self.execute("INSERT OR REPLACE INTO versions VALUES (?, ?, ?, ?, ?, ?, 0)", row)?;
        self.execute("INSERT OR IGNORE INTO keys VALUES (?, ?, 0)", [key, id])?;
        self.execute("DELETE FROM unlisted WHERE key = ? AND id = ?", [key, id])
    }

    pub(super) fn mark_vanished(&self, key: &str, version_id: Option<&str>) -> Result<(), Failure> {
        self.execute("UPDATE versions SET has_vanished = 1 WHERE key = ? AND id = ?", [key, id_text(version_id)])
    }

    pub(super) fn find(&self, key: &str, version_id: Option<&str>) -> Result<Option<Seen>, Failure> {
        self.one("SELECT * FROM versions WHERE key = ? AND id = ?", [key, id_text(version_id)], read_seen)
    }

    pub(super) fn current(&self, key: &str) -> Result<Option<Listed>, Failure> {
        let sql = "SELECT versions.* FROM keys JOIN versions USING (key, id) WHERE key = ?";
        Ok(self.one(sql, [key], read_seen)?.map(|seen| seen.version))
    }

    /// Lets the next version of `key` become its current one.
    pub(super) fn forget_current(&self, key: &str) -> Result<(), Failure> {
        self.execute("DELETE FROM keys WHERE key = ?", [key])
    }

    pub(super) fn confirm_current(&self, key: &str) -> Result<(), Failure> {
        self.execute("UPDATE keys SET is_confirmed = 1 WHERE key = ?", [key])
    }

    pub(super) fn has_version_ids(&self) -> Result<bool, Failure> {
        Ok(self.one("SELECT 1 FROM versions WHERE id != ? LIMIT 1", [NULL_ID], |_| Ok(()))?.is_some())
    }

    pub(super) fn doubt_version(&self, version: &Listed) -> Result<(), Failure> {
        self.execute("INSERT OR IGNORE INTO doubts VALUES (?, ?)", [&version.key, version.id_text()])
    }

    pub(super) fn doubt_current(&self, key: &str) -> Result<(), Failure> {
        self.execute("INSERT OR IGNORE INTO doubts VALUES (?, ?)", [key, CURRENT])
    }

    /// Doubts each key that is neither confirmed nor deleted.
    pub(super) fn doubt_unconfirmed(&self) -> Result<(), Failure> {
        let sql = "INSERT OR IGNORE INTO doubts
                   SELECT key, ? FROM keys JOIN versions USING (key, id) WHERE NOT is_confirmed AND NOT is_marker";
        self.execute(sql, [CURRENT])
    }

    pub(super) fn next_doubted_key(&self, after: &str) -> Result<Option<String>, Failure> {
        self.one("SELECT key FROM doubts WHERE key > ? ORDER BY key LIMIT 1", [after], |row| row.get(0))
    }

    /// Removes a doubt about a version of `key` that the run has still not handled, and returns the version's id.
    pub(super) fn take_missing_version(&self, key: &str) -> Result<Option<Option<String>>, Failure> {
        let sql = "DELETE FROM doubts WHERE key = ?1 AND id = (
                       SELECT id FROM doubts LEFT JOIN versions USING (key, id)
                       WHERE key = ?1 AND id != ?2 AND size IS NULL LIMIT 1
                   ) RETURNING id";
        self.one(sql, [key, CURRENT], |row| row.get(0).map(parse_id))
    }

    /// Returns whether the mark is new.
    pub(super) fn mark(&self, mark: Mark, version: &Listed) -> Result<bool, Failure> {
        let sql = "INSERT OR IGNORE INTO marks VALUES (?, ?, ?) RETURNING 1";
        Ok(self.one(sql, params![mark as u8, version.key, version.id_text()], |_| Ok(()))?.is_some())
    }

    /// Returns whether the version had the mark.
    pub(super) fn unmark(&self, mark: Mark, version: &Listed) -> Result<bool, Failure> {
        let sql = "DELETE FROM marks WHERE mark = ? AND key = ? AND id = ? RETURNING 1";
        Ok(self.one(sql, params![mark as u8, version.key, version.id_text()], |_| Ok(()))?.is_some())
    }

    pub(super) fn has_any(&self, mark: Mark) -> Result<bool, Failure> {
        Ok(self.one("SELECT 1 FROM marks WHERE mark = ? LIMIT 1", [mark as u8], |_| Ok(()))?.is_some())
    }

    /// Keeps `candidate` unless the run handles that version, before or after this call.
    pub(super) fn add_unlisted(
        &self,
        key: &str,
        version_id: Option<&str>,
        candidate: &impl Serialize,
    ) -> Result<(), Failure> {
        if self.find(key, version_id)?.is_some() {
            return Ok(());
        }
        let candidate = serde_json::to_string(candidate).map_err(failure)?;
        self.execute("INSERT OR REPLACE INTO unlisted VALUES (?, ?, ?)", [key, id_text(version_id), &candidate])
    }

    pub(super) fn count_unlisted(&self) -> Result<u64, Failure> {
        let count = self.one("SELECT count(*) FROM unlisted", [], |row| row.get(0))?;
        Ok(count.map_or(0, i64::cast_unsigned))
    }

    /// Returns the candidates in the order in which they were added.
    pub(super) fn take_unlisted<T: DeserializeOwned>(&self) -> Result<Option<T>, Failure> {
        let sql = "DELETE FROM unlisted WHERE rowid = (SELECT min(rowid) FROM unlisted) RETURNING candidate";
        let candidate: Option<String> = self.one(sql, [], |row| row.get(0))?;
        candidate.map(|text| serde_json::from_str(&text)).transpose().map_err(failure)
    }

    fn execute(&self, sql: &str, values: impl Params) -> Result<(), Failure> {
        self.0.lock().prepare_cached(sql).and_then(|mut statement| statement.execute(values)).map(drop).map_err(failure)
    }

    fn one<T>(
        &self,
        sql: &str,
        values: impl Params,
        read: impl FnOnce(&Row<'_>) -> rusqlite::Result<T>,
    ) -> Result<Option<T>, Failure> {
        let connection = self.0.lock();
        connection.prepare_cached(sql).and_then(|mut it| it.query_row(values, read)).optional().map_err(failure)
    }
}

fn id_text(version_id: Option<&str>) -> &str {
    version_id.unwrap_or(NULL_ID)
}

fn parse_id(text: String) -> Option<String> {
    (text != NULL_ID).then_some(text)
}

fn read_seen(row: &Row<'_>) -> rusqlite::Result<Seen> {
    let version = Listed {
        key: row.get("key")?,
        version_id: parse_id(row.get("id")?),
        is_delete_marker: row.get("is_marker")?,
        modified: common::time::WallTime::from_millis(row.get::<_, i64>("millis")?.cast_unsigned()),
        etag: row.get("etag")?,
        size: row.get::<_, i64>("size")?.cast_unsigned(),
        ..Listed::default()
    };
    Ok(Seen { version, has_vanished: row.get("has_vanished")? })
}

fn failure(error: impl std::error::Error + Send + Sync + 'static) -> Failure {
    let directory = std::env::var_os("TMPDIR").unwrap_or_else(|| "/var/tmp".into());
    Failure::local("cannot use a temporary file in", directory.as_ref(), &io::Error::other(error))
}
