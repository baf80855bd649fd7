//! The tables of the search index. They need no migrations: an index with a different version is rebuilt.

use common::ids::DirectoryId;
use raft_server::row::{self, TableRow, sql};
use rusqlite::Connection;

use crate::model::search::name_change::{self, NameChange};

const VERSION: u32 = 2;

/// Maximum number of names in a block when the block is written.
pub(super) const BLOCK_NAMES_MAX: usize = if cfg!(test) { 6 } else { 64 };
/// The first row id of a block's documents is the block id multiplied by this constant.
pub(super) const DOCUMENTS_PER_BLOCK_MAX: u64 = 32;

pub(crate) const TABLES: &str = "
-- Ranges of names that do not overlap.
CREATE TABLE blocks (
    block_id INTEGER PRIMARY KEY,
    directory_id INTEGER NOT NULL,
    first TEXT NOT NULL,
    last TEXT NOT NULL,
    names INTEGER NOT NULL,
    changes INTEGER NOT NULL
) STRICT;
CREATE UNIQUE INDEX blocks_by_name ON blocks (directory_id, first);

-- The inverted index. The first document of a block has the terms of all its names, further ones those of names that changed since.
CREATE VIRTUAL TABLE documents USING fts5 (terms, content = '', contentless_delete = 1, detail = none, tokenize = ascii);

-- One row.
CREATE TABLE position (
    sequence INTEGER NOT NULL,
    directory_id INTEGER NOT NULL,
    name TEXT NOT NULL,
    sequence_read INTEGER NOT NULL,
    built_directory_id INTEGER,
    built_name TEXT NOT NULL
) STRICT;
";

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The error came from the state machine, not from the index.
    #[error("cannot read the names: {0}")]
    Tables(rusqlite::Error),
    #[error("the search index has a different version or history, or is too far behind")]
    Outdated,
    #[error("cannot use the search index: {0}")]
    Index(#[from] rusqlite::Error),
    #[error("cannot open the search index: {0}")]
    File(#[from] std::io::Error),
}

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(super) struct Block in blocks {
        pub(super) id: u64 = block_id,
        pub(super) directory: DirectoryId = directory_id,
        pub(super) first: String,
        pub(super) last: String,
        /// Number of names when the block was written.
        pub(super) names: u64,
        /// Number of names added or removed since.
        pub(super) changes: u64,
    }
}

raft_server::row! {
    /// The progress of the index.
    #[derive(Clone, Debug)]
    pub(super) struct Position in position {
        /// The sequence number of the last name change that the index includes. The changed name is stored too, to
        /// detect a restore from a backup: the restored tables may have a different change under the same number.
        pub(super) sequence: u64,
        pub(super) directory: DirectoryId = directory_id,
        pub(super) name: String,
        /// The sequence number of the newest change in the tables when blocks were last written. Blocks are built from
        /// the current tables, so they may already reflect removals up to this change, even if `sequence` is lower.
        pub(super) sequence_read: u64,
        /// The last name that the initial build has reached. The directory is `None` once the build is complete.
        pub(super) built_directory: Option<DirectoryId> = built_directory_id,
        pub(super) built_name: String,
    }
}

impl Position {
    pub(super) fn read(index: &Connection) -> rusqlite::Result<Self> {
        row::one(index, "SELECT * FROM position", [])
    }

    pub(super) fn write(&self, index: &Connection) -> rusqlite::Result<()> {
        row::execute(index, "DELETE FROM position", [])?;
        self.insert(index)
    }

    /// Whether the part of the index built so far, together with the change log in `tables`, accounts for all names.
    pub(super) fn can_catch_up(&self, tables: &Connection) -> rusqlite::Result<bool> {
        let change = NameChange { sequence: self.sequence, directory: self.directory, name: self.name.clone() };
        Ok(name_change::is_kept(tables, &change)? && self.sequence_read <= name_change::last(tables)?.sequence)
    }
}

impl Block {
    /// The block to which a name belongs: the directory's last block that starts at or before the name, or else its
    /// first block.
    pub(super) fn nearest(index: &Connection, directory: DirectoryId, name: &str) -> rusqlite::Result<Option<Self>> {
        let before = "SELECT * FROM blocks WHERE directory_id = ?1 AND first <= ?2 ORDER BY first DESC LIMIT 1";
        let first = "SELECT * FROM blocks WHERE directory_id = ?1 ORDER BY first LIMIT 1";
        match row::first(index, before, (sql(directory), name))? {
            None => row::first(index, first, [sql(directory)]),
            found => Ok(found),
        }
    }
}

/// Creates an empty index at the present position of `tables`, or checks the version of an existing one.
pub(super) fn create_or_check(index: &mut Connection, tables: &Connection) -> Result<(), Error> {
    match index.pragma_query_value(None, "user_version", |row| row.get(0))? {
        0 => {}
        VERSION => return Ok(()),
        _ => return Err(Error::Outdated),
    }
    let NameChange { sequence, directory, name } = name_change::last(tables).map_err(Error::Tables)?;
    let transaction = index.transaction()?;
    transaction.execute_batch(TABLES)?;
    transaction.pragma_update(None, "user_version", VERSION)?;
    let (built_directory, built_name) = (Some(DirectoryId::new(0)), String::new());
    Position { sequence, directory, name, sequence_read: sequence, built_directory, built_name }.write(&transaction)?;
    Ok(transaction.commit()?)
}
