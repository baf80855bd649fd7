//! The search index: finds the ranges of names that may contain a text.
//!
//! Each supernode derives its index from its tables, asynchronously and in a separate database. The index only speeds
//! up searches. While it is missing, damaged or being built, searches walk the directory tree.
//!
//! A block is a range of consecutive names in one directory. The name of a subdirectory ends in a slash, so that names
//! sort like paths. Invariant: every entry is in a block that has all n-grams of the base letters of its name
//! (`core/folding.rs`), so one index serves searches with and without regard to case. The only exceptions are buckets,
//! name changes that the index has not processed yet, and directories below feature level `BROWSING`. Blocks may yield
//! false positives.
//!
//! Search must be paginated in path order and linearizable, and renaming a directory must stay a one-row change. The
//! index therefore stores no paths. An SQLite full-text index (FTS5) maps each n-gram to blocks of up to 64 names, and
//! is updated once per second. A search reads the candidate blocks from the tables, and also scans the name changes
//! that are not indexed yet. The index is rebuilt if it is damaged or lags by more than 65,536 changes. Even with a
//! usable index, a search walks the tree if the pattern has no literal text in the file name, or if too many blocks
//! match.
//!
//! Rejected alternatives: if each name were indexed separately, every page of results would require sorting all
//! matches. An index in the state machine would slow down every commit and snapshot. An in-memory index would grow with
//! the namespace and be rebuilt at every start.
//!
//! Read `schema.rs` first, then `terms.rs`, `update.rs` and `lookup.rs`. This module owns the database file.

mod schema;
mod terms;

mod lookup;
mod update;

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use common::encryption::Cipher;
use common::ids::BucketId;
use consensus::derived;
use parking_lot::Mutex;
use rusqlite::Connection;

use crate::model::search::query::Query;
use crate::model::search::ranges::NameRange;

pub(crate) use crate::model::search::index::schema::Error;
#[cfg(test)]
pub(crate) use crate::model::search::index::schema::TABLES;
pub(crate) use crate::model::search::index::update::Progress;

pub(crate) struct SearchIndex {
    path: PathBuf,
    cipher: Cipher,
    /// Guards the connection that updates the index, and the existence of the file.
    writer: Mutex<Option<Connection>>,
    /// Guards the connection for searches, which is open whenever the writer is open.
    reader: Mutex<Option<Connection>>,
    /// Whether the next update must rebuild the index.
    unusable: AtomicBool,
}

impl SearchIndex {
    /// The index in a member's data directory. The first update opens it.
    pub(crate) fn new(data_dir: &Path, cipher: Cipher) -> Self {
        let path = data_dir.join("search.db");
        Self { path, cipher, writer: Mutex::default(), reader: Mutex::default(), unusable: AtomicBool::new(false) }
    }

    /// Advances the index by one bounded step toward `tables`. This call blocks. Any error other than [`Error::Tables`]
    /// causes a rebuild.
    pub(crate) fn update(&self, tables: &Connection) -> Result<Progress, Error> {
        let outcome = self.open_and_update(tables);
        if !matches!(outcome, Ok(_) | Err(Error::Tables(_))) {
            self.unusable.store(true, Ordering::SeqCst);
        }
        outcome
    }

    fn open_and_update(&self, tables: &Connection) -> Result<Progress, Error> {
        let mut writer = self.writer.lock();
        if self.unusable.swap(false, Ordering::SeqCst) {
            (*self.reader.lock(), *writer) = (None, None);
            derived::remove(&self.path)?;
        }
        let index = match &mut *writer {
            Some(index) => index,
            closed @ None => {
                let index = closed.insert(derived::open_writer(&self.path, &self.cipher)?);
                schema::create_or_check(index, tables)?;
                *self.reader.lock() = Some(derived::open_reader(&self.path, &self.cipher)?);
                index
            }
        };
        let transaction = index.transaction()?;
        let progress = update::step(&transaction, tables)?;
        transaction.commit()?;
        if matches!(progress, Progress::Current) {
            derived::shrink(index)?;
        }
        Ok(progress)
    }

    /// Returns ranges that cover every entry in `buckets` that `query` matches. Returns `None` if the
    /// index is not usable for this search, or if there are too many ranges. This call blocks.
    /// Errors: `tables` cannot be read.
    pub(crate) fn ranges(
        &self,
        tables: &Connection,
        buckets: &[BucketId],
        query: &Query,
    ) -> rusqlite::Result<Option<Vec<NameRange>>> {
        let mut reader = self.reader.lock();
        let Some(index) = reader.as_mut() else {
            return Ok(None);
        };
        let snapshot = index.transaction().map_err(Error::from);
        match snapshot.and_then(|index| lookup::ranges(&index, tables, buckets, query)) {
            Ok(ranges) => Ok(ranges),
            Err(Error::Tables(error)) => Err(error),
            Err(error) => {
                if !self.unusable.swap(true, Ordering::SeqCst) {
                    tracing::warn!(%error, "a search could not read the search index; rebuilding it");
                }
                Ok(None)
            }
        }
    }
}
