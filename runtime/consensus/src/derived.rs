//! Databases that a member derives from its state machine and can rebuild, such as an index. They are not replicated.
//! Their pages have checksums, like those of the state machine. Open them with [`crate::Group::cipher`].

use std::io;
use std::path::Path;

use common::encryption::Cipher;
use rusqlite::Connection;

use crate::free_pages::FreePages;
use crate::sqlite::{self, Sync, with_suffix};
use crate::state::remove_if_exists;

/// Opens the database at `path` for writing, creating it if absent. A power cut may lose its latest commits.
pub fn open_writer(path: &Path, cipher: &Cipher) -> io::Result<Connection> {
    sqlite::open_writer(path, cipher, Sync::Normal)
}

/// Opens the database at `path` for queries, which do not wait for the writer.
pub fn open_reader(path: &Path, cipher: &Cipher) -> io::Result<Connection> {
    sqlite::open_reader(path, cipher)
}

/// Shrinks the database file if many of its pages are free. `writer` must have no open transaction.
pub fn shrink(writer: &Connection) -> io::Result<()> {
    let free = FreePages::default();
    if free.measure(writer)? && sqlite::checkpoint(writer)? {
        free.shrink(writer)?;
        if free.has_damage() {
            return Err(sqlite::failure("the database has a damaged page"));
        }
        sqlite::checkpoint(writer)?;
    }
    Ok(())
}

/// Removes all files of a database. No connection to it may be open.
pub fn remove(path: &Path) -> io::Result<()> {
    // Remove the database file first. SQLite discards a write-ahead log that has no database, but it would open a
    // database whose log is missing.
    ["", "-wal", "-shm"].iter().try_for_each(|suffix| remove_if_exists(&with_suffix(path, suffix)))
}
