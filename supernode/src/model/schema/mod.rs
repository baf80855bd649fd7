//! The tables of the names group, and the reasons for their design. `upgrade/migrations.rs` adds those of later levels,
//! mostly from the SQL files in this folder.
//!
//! Tables are STRICT. They have only the indices that requests need, because each index adds cost to every publication.
//! Times that affect decisions are in cluster time. Columns named `*_wall_millis` are for display only. States are
//! stored as the codes of `common::lifecycle`. No column holds a map or a float, because members compare their tables
//! byte by byte.

use raft_server::row::{self, sql, unreadable};
use rusqlite::Connection;

/// The schema version of the first feature level, stored in the database (P12). Later changes are identified by feature
/// levels.
pub(crate) const SCHEMA_VERSION: i64 = 8;

/// The parent of every bucket's directory.
pub(crate) const ROOT: u64 = 0;
/// The parent of every directory in the trash. Each directory there is named after the id of its trash row.
pub(crate) const TRASH: u64 = 1;
/// Directory ids up to this one are reserved for fixed meanings.
const DIRECTORY_IDS_RESERVED: u64 = 15;

const TABLES: &str = "
-- The last assigned id of each kind. Numbers never repeat.
CREATE TABLE counters (
    name TEXT PRIMARY KEY,
    value INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

-- quota_bytes: NULL means no limit. used_bytes: the versions in this user's buckets, the trash included.
-- reserved_bytes: the bytes that open uploads into these buckets have reserved. uploads_open, uploads_failed: the
-- sessions of this user that are open, and those that were refused or aborted and still have a row. entries: the files
-- and directories in these buckets, the trash included, weighted by their metadata. replies_bytes: what this user's rows
-- in `requests` take. keys_refused_before_millis: idempotency keys of this user that were created earlier are refused.
CREATE TABLE users (
    user_id INTEGER PRIMARY KEY,
    name TEXT NOT NULL UNIQUE,
    password_hash TEXT NOT NULL,
    admin INTEGER NOT NULL,
    enabled INTEGER NOT NULL,
    token_generation INTEGER NOT NULL,
    quota_bytes INTEGER,
    used_bytes INTEGER NOT NULL,
    reserved_bytes INTEGER NOT NULL,
    uploads_open INTEGER NOT NULL,
    uploads_failed INTEGER NOT NULL,
    entries INTEGER NOT NULL,
    replies_bytes INTEGER NOT NULL,
    keys_refused_before_millis INTEGER NOT NULL,
    created_wall_millis INTEGER NOT NULL
) STRICT;

CREATE INDEX users_admins ON users (enabled) WHERE admin = 1;

-- copies: the replication factor for new uploads.
CREATE TABLE buckets (
    bucket_id INTEGER PRIMARY KEY,
    name TEXT NOT NULL UNIQUE,
    owner INTEGER NOT NULL,
    directory_id INTEGER NOT NULL,
    copies INTEGER NOT NULL
) STRICT;
CREATE INDEX buckets_with_one_copy ON buckets (owner) WHERE copies = 1;
CREATE INDEX buckets_by_owner ON buckets (owner, name);
CREATE INDEX buckets_by_path ON buckets (owner, name || '/');

-- A bucket's own directory has parent 0 and the bucket's name. The second index gives whole paths in order: the content
-- of the directory `a` comes after the file `a-b`, because a slash comes after a hyphen. `subtree_totals.rs` updates
-- the last four columns.
CREATE TABLE directories (
    directory_id INTEGER PRIMARY KEY,
    bucket_id INTEGER NOT NULL,
    parent_id INTEGER NOT NULL,
    name TEXT NOT NULL,
    created_wall_millis INTEGER NOT NULL,
    metadata BLOB NOT NULL,
    files_below INTEGER NOT NULL,
    bytes_below INTEGER NOT NULL,
    longest_below INTEGER NOT NULL,
    deepest_below INTEGER NOT NULL
) STRICT;
CREATE UNIQUE INDEX directories_by_name ON directories (parent_id, name);
CREATE INDEX directories_by_path ON directories (parent_id, name || '/');

-- A name in a directory is a file or a directory, never both.
CREATE TABLE files (
    directory_id INTEGER NOT NULL,
    name TEXT NOT NULL,
    version_id INTEGER NOT NULL,
    PRIMARY KEY (directory_id, name)
) STRICT, WITHOUT ROWID;

-- Versions that are published or in the trash; a released version has no row. trash_id: its row in the trash, or 0.
CREATE TABLE versions (
    version_id INTEGER PRIMARY KEY,
    state INTEGER NOT NULL,
    bucket_id INTEGER NOT NULL,
    user_id INTEGER NOT NULL,
    cluster INTEGER NOT NULL,
    size_bytes INTEGER NOT NULL,
    digest BLOB NOT NULL,
    modified_wall_millis INTEGER NOT NULL,
    metadata BLOB NOT NULL,
    trash_id INTEGER NOT NULL
) STRICT;

-- Upload sessions. reserved_bytes counts against the quota of charged_to, until the session ends or is idle. recorded: the
-- cluster's log has recorded the outcome. login_id: the login that last opened or resumed the session.
CREATE TABLE uploads (
    upload_id INTEGER PRIMARY KEY,
    state INTEGER NOT NULL,
    user_id INTEGER NOT NULL,
    idempotency_key BLOB NOT NULL,
    cluster INTEGER NOT NULL,
    generation INTEGER NOT NULL,
    path TEXT NOT NULL,
    charged_to INTEGER NOT NULL,
    reserved_bytes INTEGER NOT NULL,
    if_absent INTEGER NOT NULL,
    if_version INTEGER,
    if_present INTEGER NOT NULL,
    metadata BLOB NOT NULL,
    opened_millis INTEGER NOT NULL,
    touched_millis INTEGER NOT NULL,
    ended_millis INTEGER NOT NULL,
    recorded INTEGER NOT NULL,
    refused_code TEXT NOT NULL,
    refused_message TEXT NOT NULL,
    key_born_millis INTEGER NOT NULL,
    command_digest BLOB NOT NULL,
    login_id INTEGER NOT NULL
) STRICT;
CREATE UNIQUE INDEX uploads_by_key ON uploads (user_id, idempotency_key);
CREATE INDEX uploads_open ON uploads (touched_millis) WHERE state = 1;
CREATE INDEX uploads_reserving ON uploads (touched_millis) WHERE state = 1 AND reserved_bytes > 0;
CREATE INDEX uploads_unrecorded ON uploads (cluster, state, upload_id) WHERE state != 1 AND recorded = 0;
CREATE INDEX uploads_settled ON uploads (ended_millis, upload_id) WHERE state != 1 AND recorded = 1;

-- Deleted and replaced content until it is due for release. Kind 1 is a version (target: version_id), kind 2 a directory
-- (target: directory_id, whose parent is now the trash). directory_id, name and path say where it was before.
CREATE TABLE trash (
    trash_id INTEGER PRIMARY KEY,
    due_millis INTEGER NOT NULL,
    kind INTEGER NOT NULL,
    target INTEGER NOT NULL,
    bucket_id INTEGER NOT NULL,
    directory_id INTEGER NOT NULL,
    name TEXT NOT NULL,
    path TEXT NOT NULL,
    trashed_millis INTEGER NOT NULL
) STRICT;
CREATE INDEX trash_by_due ON trash (due_millis, trash_id);
CREATE INDEX trash_by_bucket ON trash (bucket_id, trash_id) WHERE path != '';

-- Releases that a cluster has not recorded yet. Each cluster has its own sequence without gaps.
CREATE TABLE outbox (
    cluster INTEGER NOT NULL,
    sequence INTEGER NOT NULL,
    version_id INTEGER NOT NULL,
    PRIMARY KEY (cluster, sequence)
) STRICT, WITHOUT ROWID;

CREATE TABLE clusters (
    cluster INTEGER PRIMARY KEY,
    cluster_id BLOB NOT NULL UNIQUE,
    name TEXT NOT NULL UNIQUE,
    generation INTEGER NOT NULL,
    site TEXT NOT NULL,
    members BLOB NOT NULL,
    releases_made INTEGER NOT NULL,
    releases_recorded INTEGER NOT NULL,
    retired INTEGER NOT NULL
) STRICT;

-- Current and previous secret seeds of the keys that sign tickets.
CREATE TABLE signing_keys (
    key_id INTEGER PRIMARY KEY,
    seed BLOB NOT NULL,
    made_millis INTEGER NOT NULL
) STRICT;

-- Logins that ended before their tokens expired. login_id: NULL means all logins of the user of a lower generation.
CREATE TABLE revocations (
    sequence INTEGER PRIMARY KEY,
    user_id INTEGER NOT NULL,
    login_id INTEGER,
    generation INTEGER NOT NULL,
    expires_millis INTEGER NOT NULL
) STRICT;
CREATE UNIQUE INDEX revocations_by_login ON revocations (user_id, login_id);
CREATE INDEX revocations_by_expiry ON revocations (expires_millis);

-- Replies to requests with an idempotency key, and the digest of each request. Uploads have sessions instead.
-- latest_millis: the time of the reply, or the creation time of the key if that is later.
CREATE TABLE requests (
    request_id INTEGER PRIMARY KEY,
    user_id INTEGER NOT NULL,
    idempotency_key BLOB NOT NULL,
    command_digest BLOB NOT NULL,
    reply BLOB NOT NULL,
    latest_millis INTEGER NOT NULL
) STRICT;
CREATE UNIQUE INDEX requests_by_key ON requests (user_id, idempotency_key);
CREATE INDEX requests_by_age ON requests (latest_millis, request_id);
CREATE INDEX requests_of_user ON requests (user_id, latest_millis, request_id);

-- Ranges of upload numbers that a former leader had reserved for sessions in its memory. They never get rows.
CREATE TABLE uploads_lost (
    first INTEGER PRIMARY KEY,
    last INTEGER NOT NULL,
    recorded_millis INTEGER NOT NULL
) STRICT;
";

/// How many name changes are kept. A search index that is further behind is rebuilt.
pub(crate) const NAME_CHANGES_KEPT: u32 = if cfg!(test) { 256 } else { 1 << 16 };

/// For the tables that are created on first use.
pub(crate) fn has_table(connection: &Connection, name: &str) -> rusqlite::Result<bool> {
    row::one(connection, "SELECT EXISTS (SELECT 1 FROM sqlite_schema WHERE name = ?1)", [name])
}

/// Creates the tables of the CA and the machines. Needs feature level `SAFEGUARDS`.
pub(crate) fn create_machine_tables(connection: &Connection) -> rusqlite::Result<()> {
    connection.execute_batch(include_str!("machines.sql"))
}

/// Creates the tables of the change feeds. Needs feature level `SAFEGUARDS`.
pub(crate) fn create_change_tables(connection: &Connection) -> rusqlite::Result<()> {
    connection.execute_batch(include_str!("changes.sql"))
}

/// Needs feature level `SAFEGUARDS`.
pub(crate) fn create_share_pauses(connection: &Connection) -> rusqlite::Result<()> {
    connection.execute_batch(include_str!("share_pauses.sql"))
}

/// Creates the tables of the webhooks. Needs feature level `SAFEGUARDS`.
pub(crate) fn create_webhook_tables(connection: &Connection) -> rusqlite::Result<()> {
    connection.execute_batch(include_str!("webhooks.sql"))
}

/// Needs feature level `SAFEGUARDS`.
pub(crate) fn create_imported_history(connection: &Connection) -> rusqlite::Result<()> {
    connection.execute_batch(include_str!("imported.sql"))
}

/// Creates the tables of the first feature level in a new database.
pub(crate) fn create(connection: &Connection) -> rusqlite::Result<()> {
    connection
        .execute_batch("CREATE TABLE names_schema (only INTEGER PRIMARY KEY, version INTEGER NOT NULL) STRICT")?;
    connection.execute_batch(TABLES)?;
    connection.execute("INSERT INTO counters (name, value) VALUES ('directory', ?1)", [sql(DIRECTORY_IDS_RESERVED)])?;
    connection.execute("INSERT INTO names_schema (only, version) VALUES (1, ?1)", [SCHEMA_VERSION])?;
    Ok(())
}

/// Checks that this build can read the tables.
/// Errors: SQLite failed, or the tables have another version.
pub(crate) fn check(connection: &Connection) -> rusqlite::Result<()> {
    let version: i64 = connection.query_row("SELECT version FROM names_schema WHERE only = 1", [], |row| row.get(0))?;
    if version == SCHEMA_VERSION {
        return Ok(());
    }
    Err(unreadable(format!(
        "the names tables have version {version}; this build supports only version {SCHEMA_VERSION}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::lifecycle::Session;

    #[test]
    fn tables_of_other_versions_are_refused() {
        let connection = Connection::open_in_memory().unwrap();
        create(&connection).unwrap();
        check(&connection).unwrap();
        for other in [SCHEMA_VERSION - 1, SCHEMA_VERSION + 1] {
            connection.execute("UPDATE names_schema SET version = ?1", [other]).unwrap();
            let error = check(&connection).unwrap_err().to_string();
            assert!(error.contains(&format!("version {other}")), "{error}");
        }
    }

    #[test]
    fn partial_indices_name_the_states_by_their_codes() {
        assert_eq!((Session::Open.code(), Session::Aborted.code()), (1, 4));
    }
}
