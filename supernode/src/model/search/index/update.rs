//! Builds the search index and applies name changes to it, in bounded steps of one transaction each.
//!
//! The first few changes to a block (a range of names) are indexed as small, additional FTS5 documents. Once the
//! changes amount to a third of the block's names, the block's range is read again and the block is rewritten. A change
//! therefore costs about as much as indexing four names, wherever it occurs, and removed names eventually leave the
//! index.
//!
//! The initial build reads all names in table order. It skips changes to names that it has not reached yet.

use std::collections::{BTreeMap, BTreeSet};

use common::ids::{BucketId, DirectoryId};
use raft_server::row::{self, TableRow, sql};
use rusqlite::Connection;

use crate::model::search::index::schema::{BLOCK_NAMES_MAX, Block, DOCUMENTS_PER_BLOCK_MAX, Error, Position};
use crate::model::search::index::terms;
use crate::model::search::name_change::{self, NameChange};

/// Maximum number of changes per step, and of names per step of the initial build.
const NAMES_PER_STEP_MAX: u32 = if cfg!(test) { 20 } else { 8192 };
/// A block is rewritten once `changes * NAMES_PER_CHANGE` exceeds its number of names.
const NAMES_PER_CHANGE: u64 = 3;
const _: () = assert!(BLOCK_NAMES_MAX as u64 / NAMES_PER_CHANGE < DOCUMENTS_PER_BLOCK_MAX);

/// The state of the index after a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// Searches cannot use the index yet.
    Building,
    /// More changes are pending.
    Behind,
    Current,
}

pub(super) fn step(index: &Connection, tables: &Connection) -> Result<Progress, Error> {
    let mut position = Position::read(index)?;
    if !position.can_catch_up(tables).map_err(Error::Tables)? {
        return Err(Error::Outdated);
    }
    let mut changes = name_change::after(tables, position.sequence, NAMES_PER_STEP_MAX).map_err(Error::Tables)?;
    match changes.last().cloned() {
        Some(NameChange { sequence, directory, name }) => position = Position { sequence, directory, name, ..position },
        None if position.built_directory.is_none() => return Ok(Progress::Current),
        None => {}
    }
    position.sequence_read = name_change::last(tables).map_err(Error::Tables)?.sequence;
    let last_block = row::one(index, "SELECT coalesce(max(block_id), 0) FROM blocks", [])?;
    let mut batch = Batch { index, tables, last_block, removed: BTreeSet::new(), documents: BTreeMap::new() };
    if let Some(built) = position.built_directory {
        changes.retain(|change| (change.directory, &change.name) <= (built, &position.built_name));
    }
    batch.apply_changes(changes)?;
    batch.continue_build(&mut position)?;
    batch.write_documents()?;
    position.write(index)?;
    Ok(match position.built_directory {
        Some(_) => Progress::Building,
        None if position.sequence < position.sequence_read => Progress::Behind,
        None => Progress::Current,
    })
}

/// The work of one step. Documents are written last and in row id order, because FTS5 starts a new segment whenever the
/// row id decreases.
struct Batch<'a> {
    index: &'a Connection,
    tables: &'a Connection,
    last_block: u64,
    /// Blocks whose documents are to be deleted.
    removed: BTreeSet<u64>,
    /// The names of new documents, by row id.
    documents: BTreeMap<u64, (BucketId, Vec<String>)>,
}

impl Batch<'_> {
    fn apply_changes(&mut self, changes: Vec<NameChange>) -> Result<(), Error> {
        let changed: BTreeSet<_> = changes.into_iter().map(|change| (change.directory, change.name)).collect();
        let mut by_block = BTreeMap::new();
        for (directory, name) in changed {
            let block = Block::nearest(self.index, directory, &name)?;
            let key = (directory, block.as_ref().map(|block| block.id));
            by_block.entry(key).or_insert((block, Vec::new())).1.push(name);
        }
        by_block.into_iter().try_for_each(|((directory, _), (block, names))| self.change_block(directory, block, names))
    }

    /// Indexes the changes to `names`, which all have `block` as their nearest block. `block` is `None` if the
    /// directory has no blocks.
    fn change_block(&mut self, directory: DirectoryId, block: Option<Block>, names: Vec<String>) -> Result<(), Error> {
        let bounds = || names.iter().chain(block.iter().flat_map(|block| [&block.first, &block.last]));
        let (first, last) = (bounds().min().cloned().unwrap_or_default(), bounds().max().cloned().unwrap_or_default());
        if let Some(block) = block {
            row::execute(self.index, "DELETE FROM blocks WHERE block_id = ?1", [sql(block.id)])?;
            let changes = block.changes + names.len() as u64;
            if changes * NAMES_PER_CHANGE <= block.names {
                return self.add_block(&Block { first, last, changes, ..block }, names);
            }
            self.removed.insert(block.id);
        }
        let mut names: Vec<String> = Vec::new();
        for query in [
            "SELECT name FROM files WHERE directory_id = ?1 AND name BETWEEN ?2 AND ?3",
            "SELECT name || '/' FROM directories WHERE parent_id = ?1 AND name || '/' BETWEEN ?2 AND ?3",
        ] {
            names.append(&mut row::all(self.tables, query, (sql(directory), &first, &last)).map_err(Error::Tables)?);
        }
        names.sort();
        self.add_names(directory, &names)
    }

    /// Indexes the next names, unless the initial build is complete.
    fn continue_build(&mut self, position: &mut Position) -> Result<(), Error> {
        let Some(built) = position.built_directory.take() else {
            return Ok(());
        };
        let mut names: Vec<(DirectoryId, String)> = Vec::new();
        for query in [
            "SELECT directory_id, name FROM files WHERE (directory_id, name) > (?1, ?2)
             ORDER BY directory_id, name LIMIT ?3",
            "SELECT parent_id, name || '/' FROM directories WHERE (parent_id, name || '/') > (?1, ?2)
             ORDER BY parent_id, name || '/' LIMIT ?3",
        ] {
            let parameters = (sql(built), &position.built_name, NAMES_PER_STEP_MAX);
            names.append(&mut row::all(self.tables, query, parameters).map_err(Error::Tables)?);
        }
        names.sort();
        names.truncate(NAMES_PER_STEP_MAX as usize);
        if let Some((directory, name)) = names.get(NAMES_PER_STEP_MAX as usize - 1) {
            (position.built_directory, position.built_name) = (Some(*directory), name.clone());
        }
        let mut by_directory: BTreeMap<DirectoryId, Vec<String>> = BTreeMap::new();
        for (directory, name) in names {
            by_directory.entry(directory).or_default().push(name);
        }
        by_directory.into_iter().try_for_each(|(directory, names)| self.add_names(directory, &names))
    }

    /// Writes consecutive names as new blocks of about equal size.
    fn add_names(&mut self, directory: DirectoryId, names: &[String]) -> Result<(), Error> {
        if names.is_empty() {
            return Ok(());
        }
        for names in names.chunks(names.len().div_ceil(names.len().div_ceil(BLOCK_NAMES_MAX))) {
            self.last_block += 1;
            let (first, last) = (names.first().cloned().unwrap_or_default(), names.last().cloned().unwrap_or_default());
            let block = Block { id: self.last_block, directory, first, last, names: names.len() as u64, changes: 0 };
            self.add_block(&block, names.to_vec())?;
        }
        Ok(())
    }

    /// Writes the row of `block` and adds a document with `names` to it. Drops the block if its directory no longer
    /// exists.
    fn add_block(&mut self, block: &Block, names: Vec<String>) -> Result<(), Error> {
        let query = "SELECT bucket_id FROM directories WHERE directory_id = ?1";
        let Some(bucket) = row::first(self.tables, query, [sql(block.directory)]).map_err(Error::Tables)? else {
            self.removed.insert(block.id);
            return Ok(());
        };
        self.documents.insert(block.id * DOCUMENTS_PER_BLOCK_MAX + block.changes, (bucket, names));
        Ok(block.insert(self.index)?)
    }

    fn write_documents(self) -> rusqlite::Result<()> {
        for block in self.removed {
            let rows = [block, block + 1].map(|block| sql(block * DOCUMENTS_PER_BLOCK_MAX));
            row::execute(self.index, "DELETE FROM documents WHERE rowid >= ?1 AND rowid < ?2", rows)?;
        }
        for (id, (bucket, names)) in self.documents {
            let statement = "INSERT INTO documents (rowid, terms) VALUES (?1, ?2)";
            row::execute(self.index, statement, (sql(id), terms::of_names(bucket, &names)))?;
        }
        Ok(())
    }
}
