//! The tables of the cluster's state machine at the first feature level. A schema change is a migration at a new level
//! (`upgrade/migrations.rs`). Stored values are never reinterpreted (P12).
//!
//! States are stored as the codes of [`common::lifecycle`]. Ids and times are `INTEGER` (up to `NUMBER_MAX`); attempts,
//! disk ids and digests are `BLOB`. Disks are numbered to keep the rows of `replicas`, the largest table, small.
//!
//! Finding the versions that hold a chunk needs no index on every manifest row. A chunk's row points to the manifest
//! row that the chunk was written for. A manifest row is indexed by attempt only if it shares a chunk from another
//! version.
//!
//! A replica is one generation of an attempt on one disk. Partial indices cover the chunks whose number of stored
//! replicas differs from their replication factor, and the replicas that are being written or are damaged. Each range
//! of attempts on a disk has a checksum of its replica list (`chunkserver/src/replica_sum.rs`).

use raft_server::counter::Counter;
use raft_server::row::unreadable;
use rusqlite::Connection;

/// The version of the tables that this build writes.
const VERSION: u64 = 7;
/// The version of the tables in a database.
const SCHEMA: Counter = Counter("schema");

const TABLES: &str = "
CREATE TABLE counters (
    name TEXT PRIMARY KEY,
    value INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

CREATE TABLE nodes (
    node_id INTEGER PRIMARY KEY,
    name TEXT NOT NULL,
    control TEXT NOT NULL,
    data TEXT NOT NULL,
    zone TEXT NOT NULL,
    host TEXT NOT NULL,
    state INTEGER NOT NULL,
    changed_millis INTEGER NOT NULL,
    drain_ordered INTEGER NOT NULL,
    unplanned INTEGER NOT NULL
) STRICT;

CREATE TABLE disks (
    disk INTEGER PRIMARY KEY,
    node_id INTEGER NOT NULL,
    disk_id BLOB NOT NULL,
    kind INTEGER NOT NULL,
    present INTEGER NOT NULL,
    changed_millis INTEGER NOT NULL,
    replicas INTEGER NOT NULL,
    bytes INTEGER NOT NULL,
    drain_ordered INTEGER NOT NULL,
    UNIQUE (node_id, disk_id)
) STRICT;

CREATE TABLE uploads (
    number INTEGER PRIMARY KEY,
    upload_id INTEGER NOT NULL UNIQUE,
    state INTEGER NOT NULL,
    chunk_bytes INTEGER NOT NULL,
    heard_millis INTEGER NOT NULL,
    ended_millis INTEGER
) STRICT;
CREATE INDEX uploads_open ON uploads (heard_millis) WHERE state = 1;
CREATE INDEX uploads_ended ON uploads (ended_millis) WHERE ended_millis IS NOT NULL;

CREATE TABLE versions (
    version INTEGER PRIMARY KEY,
    number INTEGER NOT NULL,
    state INTEGER NOT NULL,
    size INTEGER NOT NULL,
    digest BLOB NOT NULL,
    chunk_bytes INTEGER NOT NULL,
    chunk_count INTEGER NOT NULL,
    modified_wall_millis INTEGER NOT NULL,
    refused_code TEXT NOT NULL DEFAULT '',
    refused_message TEXT NOT NULL DEFAULT '',
    marking INTEGER NOT NULL DEFAULT 0,
    marked_to INTEGER NOT NULL DEFAULT 0,
    copies INTEGER NOT NULL,
    layout INTEGER NOT NULL
) STRICT;
CREATE INDEX versions_sealed ON versions (version) WHERE state = 1;
CREATE INDEX versions_marking ON versions (version) WHERE marking = 1;

CREATE TABLE manifest (
    version INTEGER NOT NULL,
    idx INTEGER NOT NULL,
    attempt BLOB NOT NULL,
    shared INTEGER NOT NULL,
    PRIMARY KEY (version, idx)
) STRICT, WITHOUT ROWID;
CREATE INDEX manifest_shared ON manifest (attempt) WHERE shared = 1;

CREATE TABLE chunks (
    attempt BLOB PRIMARY KEY,
    version INTEGER NOT NULL,
    idx INTEGER NOT NULL,
    length INTEGER NOT NULL,
    digest BLOB NOT NULL,
    layout INTEGER NOT NULL,
    copies INTEGER NOT NULL,
    stored INTEGER NOT NULL,
    state INTEGER NOT NULL,
    deadline_millis INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX chunks_marked ON chunks (deadline_millis) WHERE state = 2;
CREATE INDEX chunks_short ON chunks (attempt) WHERE stored < copies;
CREATE INDEX chunks_surplus ON chunks (attempt) WHERE stored > copies;

CREATE TABLE replicas (
    attempt BLOB NOT NULL,
    disk INTEGER NOT NULL,
    generation INTEGER NOT NULL,
    state INTEGER NOT NULL,
    role INTEGER NOT NULL,
    PRIMARY KEY (attempt, disk, generation)
) STRICT, WITHOUT ROWID;
CREATE INDEX replicas_on_disk ON replicas (disk, attempt, generation);
CREATE INDEX replicas_writing ON replicas (attempt) WHERE state = 1;
CREATE INDEX replicas_suspect ON replicas (attempt) WHERE state = 3;

CREATE TABLE replica_sums (
    disk INTEGER NOT NULL,
    first BLOB NOT NULL,
    replicas INTEGER NOT NULL,
    hashes INTEGER NOT NULL,
    PRIMARY KEY (disk, first)
) STRICT, WITHOUT ROWID;

CREATE TABLE drops (
    disk INTEGER NOT NULL,
    attempt BLOB NOT NULL,
    generation INTEGER NOT NULL,
    due_millis INTEGER NOT NULL,
    surplus INTEGER NOT NULL,
    PRIMARY KEY (disk, attempt, generation)
) STRICT, WITHOUT ROWID;
CREATE INDEX drops_due ON drops (disk, surplus, due_millis);

CREATE TABLE outcomes_unreported (version INTEGER PRIMARY KEY) STRICT;
CREATE TABLE abandons_unreported (upload_id INTEGER PRIMARY KEY) STRICT;

CREATE TABLE keys (
    key_id INTEGER PRIMARY KEY,
    secret BLOB NOT NULL,
    made_millis INTEGER NOT NULL
) STRICT;
";

/// Creates the tables in a new database.
/// Errors: an SQLite error.
pub(crate) fn create(tables: &Connection) -> rusqlite::Result<()> {
    tables.execute_batch(TABLES)?;
    SCHEMA.set(tables, VERSION)
}

/// Like [`create`], but also migrates the tables to the latest feature level.
#[cfg(test)]
pub(crate) fn create_latest(tables: &Connection) -> rusqlite::Result<()> {
    use consensus::FeatureLevel;
    use raft_server::cluster_levels::LATEST;

    create(tables)?;
    (2..=LATEST.get()).try_for_each(|level| super::upgrade::migrations::migrate(tables, FeatureLevel::new(level)))?;
    consensus::set_level_of_tables(tables, LATEST)
}

/// Checks that this build knows the tables.
/// Errors: an SQLite error, or the tables have another version.
pub(crate) fn check(tables: &Connection) -> rusqlite::Result<()> {
    let found = SCHEMA.get(tables)?;
    if found == VERSION {
        return Ok(());
    }
    let remedy = if found > VERSION {
        "run the newer version"
    } else {
        "they are from before the first release: recreate this cluster with empty data directories"
    };
    Err(unreadable(format!(
        "the cluster's tables are of version {found}, this build knows only version {VERSION}; {remedy}"
    )))
}
