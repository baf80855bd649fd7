//! Restores a deleted directory after some of its entries (parts) were restored separately.
//!
//! Restoring a part recreates its parent directories, so the path of the deleted directory is then in use. The table
//! `recreated_directories` (level `TRASH_PARTS`) records these parents. A later restore of the original directory moves
//! the entries of the recreated directory into the original, and then replaces the recreated directory with the
//! original. The cost therefore depends on how much was restored before, not on how much is still in the trash. No file
//! is ever replaced.

use common::error::Kind;
use common::ids::DirectoryId;
use common::path::RemotePath;
use consensus::level_of_tables;
use proto::error::ErrorCode;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::node::{Content, NameIn};
use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::names::{inode, slot, tree};
use crate::model::schema::TRASH;
use crate::model::trash::trash_part::{self, Part};
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;
use crate::model::versions::version;
use crate::model::{levels, quotas};

const TABLES: AddedAt = AddedAt(old_levels::TRASH_PARTS);

/// The maximum number of entries that one merge reads and moves.
const ENTRIES_MAX: usize = if cfg!(test) { 20 } else { 10_000 };

/// Records that `recreated` was created in place of `original`. Does the same for their ancestors, for up to `count`
/// levels in total.
pub(in crate::model) fn record(
    connection: &Connection,
    mut original: DirectoryId,
    mut recreated: DirectoryId,
    count: usize,
) -> rusqlite::Result<()> {
    for _ in 0..count {
        if original.get() == TRASH {
            break;
        }
        let statement = "INSERT OR REPLACE INTO recreated_directories (original_id, directory_id) VALUES (?1, ?2)";
        row::execute(connection, statement, (sql(original), sql(recreated)))?;
        (original, recreated) = (tree::parent_of(connection, original)?, tree::parent_of(connection, recreated)?);
    }
    Ok(())
}

/// The directory that was created in place of `original`, if it still exists.
pub(crate) fn recreated(connection: &Connection, original: DirectoryId) -> rusqlite::Result<Option<DirectoryId>> {
    let query =
        "SELECT directory_id FROM recreated_directories JOIN directories USING (directory_id) WHERE original_id = ?1";
    TABLES.first(connection, query, [sql(original)])
}

/// A merge that has been checked, and cannot be refused any more.
#[derive(Debug, Default)]
pub(crate) struct Merge {
    /// Each entry, with the directory to which it moves.
    moves: Vec<(Part, DirectoryId)>,
    /// The directories that are empty after the moves, parents first, each with the one that takes its place.
    emptied: Vec<(DirectoryId, DirectoryId)>,
}

impl Merge {
    /// Plans to move the entries of `recreated`, which is at `path`, into `original`. Changes nothing.
    /// Errors: the outer error means that SQLite failed. The inner error means that a name is in both directories, or
    /// that there are too many entries.
    pub(crate) fn plan(
        connection: &Connection,
        original: DirectoryId,
        recreated: DirectoryId,
        path: &RemotePath,
    ) -> rusqlite::Result<Result<Self, Refusal>> {
        let refuse = |message: String| {
            let refusal = Refusal::new(Kind::Conflict, ErrorCode::Exists, message);
            Ok(Err(refusal.hint("restore the directory to another path, or restore its entries separately")))
        };
        let mut merge = Self::default();
        let mut left = ENTRIES_MAX;
        let mut pending = vec![(original, recreated, path.to_string())];
        while let Some((into, from, here)) = pending.pop() {
            let entries = trash_part::children(connection, from, "", left + 1)?;
            let Some(rest) = left.checked_sub(entries.len()) else {
                return refuse(format!("{path} already exists and has more than {ENTRIES_MAX} entries to merge"));
            };
            left = rest;
            merge.emptied.push((from, into));
            for entry in entries {
                match (existing_entry(connection, into, &entry)?, entry.content) {
                    (None, _) => merge.moves.push((entry, into)),
                    (Some(Content::Directory(into)), Content::Directory(from)) => {
                        pending.push((into, from, format!("{here}/{}", entry.name)));
                    }
                    (Some(_), _) => return refuse(format!("{here}/{} already exists", entry.name)),
                }
            }
        }
        Ok(Ok(merge))
    }

    /// Moves the entries and removes the recreated directory, which frees its name.
    pub(in crate::model) fn run(self, at: ApplyContext<'_>, wall_millis: u64) -> rusqlite::Result<()> {
        let connection = at.tables;
        let keeps_keys = level_of_tables(connection)? >= old_levels::STABLE_KEYS;
        for (Part { parent, name, content }, into) in self.moves {
            inode::touch(at, into, wall_millis)?;
            match content {
                Content::Version(id) if keeps_keys => {
                    slot::move_file(connection, NameIn { directory: parent, name: &name }, into, id)?
                }
                Content::Version(id) => {
                    tree::unlink(connection, parent, &name)?;
                    tree::link(connection, into, &name, id)?;
                }
                Content::Directory(id) => {
                    slot::free_for_directory(connection, into, &name)?;
                    tree::move_directory(connection, id, into, &name)?;
                }
            }
        }
        let keeps_attributes = level_of_tables(connection)? >= levels::FULL_RESTORES;
        for (existing, original) in self.emptied.into_iter().rev() {
            let metadata = tree::metadata(connection, existing)?;
            // A directory that has only inherited its attributes may be wider than the original.
            if keeps_attributes && !metadata.inherited && !metadata.entries.is_empty() {
                tree::set_metadata(connection, original, metadata)?;
            }
            let limits = quotas::table::limits(connection, existing)?;
            if !limits.is_empty() {
                quotas::table::set(connection, tree::bucket_and_weight(connection, original)?.0, original, limits)?;
            }
            tree::remove(connection, existing)?;
        }
        Ok(())
    }
}

/// The entry of `directory` that `entry` would meet there. An S3 object and a directory of the same name do not meet,
/// because the object gets an alias.
fn existing_entry(connection: &Connection, directory: DirectoryId, entry: &Part) -> rusqlite::Result<Option<Content>> {
    let named = trash_part::entry(connection, directory, &entry.name)?;
    if level_of_tables(connection)? < old_levels::STABLE_KEYS {
        return Ok(named);
    }
    let is_object = |id| version::referenced(connection, id).map(|row| row.is_object());
    Ok(match (entry.content, named) {
        (Content::Directory(_), Some(Content::Version(id))) if is_object(id)? => None,
        (Content::Directory(_), _) => named,
        (Content::Version(id), _) => {
            let rest = slot::key_of_alias(connection, entry.parent, &entry.name)?;
            let same_key = slot::find(connection, directory, rest.as_ref().unwrap_or(&entry.name))?;
            let may_get_alias = rest.is_some() || is_object(id)?;
            same_key.map(|(_, id)| Content::Version(id)).or(named.filter(|_| !may_get_alias))
        }
    })
}
