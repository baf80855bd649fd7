//! Releases trash items within a budget of rows.
//!
//! A directory is emptied a few rows at a time: its files are released, and its subdirectories become rows of the
//! trash. So the cost of a step depends neither on the depth nor on the size of the tree.

use std::time::Duration;

use common::ids::{DirectoryId, VersionId};
use common::lifecycle::VersionEvent;
use raft_server::row::{self, sql};

use crate::core::node::Content;
use crate::model::apply_context::ApplyContext;
use crate::model::names::{former, tree};
use crate::model::trash::series;
use crate::model::trash::trash_item::{self, Item, Origin, TrashRetention};
use crate::model::versions::{release, version};

/// Marking the series in this many directories above an item counts as one row.
const DIRECTORIES_PER_ROW: u32 = 8;

/// The remaining row budget of a command, and the versions that it has released.
pub(super) struct Work {
    pub(super) left: u32,
    pub(super) released: u64,
    pub(super) bytes: u64,
}

impl Work {
    pub(super) const fn new(rows: u32) -> Self {
        Self { left: rows, released: 0, bytes: 0 }
    }

    /// Releases an expired item, or as much of it as the budget allows.
    pub(super) fn release_item(&mut self, at: ApplyContext<'_>, item: &Item) -> rusqlite::Result<()> {
        self.mark_series(at, item)?;
        match item.content()? {
            Content::Version(id) => {
                self.release(at, id)?;
                trash_item::remove(at.tables, item.id)
            }
            Content::Directory(id) => {
                // A later hold must not make an incomplete tree restorable.
                trash_item::delete_permanently(at.tables, item.id, item.due)?;
                self.empty_directory(at, item, id)
            }
        }
    }

    /// Runs [`series::record_release`], whose cost grows with the depth of `item`.
    pub(super) fn mark_series(&mut self, at: ApplyContext<'_>, item: &Item) -> rusqlite::Result<()> {
        self.left = self.left.saturating_sub(series::record_release(at.tables, item)? / DIRECTORIES_PER_ROW);
        Ok(())
    }

    fn release(&mut self, at: ApplyContext<'_>, id: VersionId) -> rusqlite::Result<()> {
        self.bytes = self.bytes.saturating_add(release::release(at.tables, id)?);
        self.released += 1;
        self.left = self.left.saturating_sub(1);
        Ok(())
    }

    fn empty_directory(&mut self, at: ApplyContext<'_>, item: &Item, directory: DirectoryId) -> rusqlite::Result<()> {
        let files: Vec<(String, VersionId)> = row::all(
            at.tables,
            "SELECT name, version_id FROM files WHERE directory_id = ?1 ORDER BY name LIMIT ?2",
            (sql(directory), self.left),
        )?;
        for (name, version) in files {
            tree::unlink(at.tables, directory, &name)?;
            // The version of a file in a trashed directory is still in the published state. Trash it first, then
            // release it.
            version::transition(at.tables, version, VersionEvent::Trash, 0)?;
            self.release(at, version)?;
        }
        let children: Vec<(String, DirectoryId)> = row::all(
            at.tables,
            "SELECT name, directory_id FROM directories WHERE parent_id = ?1 ORDER BY name LIMIT ?2",
            (sql(directory), self.left),
        )?;
        for (name, child) in children {
            former::record_expiry(at.tables, at.now, directory, &name, child)?;
            let origin = Origin { bucket: item.bucket, directory, name: &name, path: "" };
            // The subdirectory expires at the same time as its parent, so that it is processed next.
            let retention = TrashRetention { now: item.due, keep: Duration::ZERO };
            trash_item::put_directory(at.tables, child, &origin, retention)?;
            self.left = self.left.saturating_sub(1);
        }
        if tree::is_empty(at.tables, directory)? {
            tree::remove(at.tables, directory)?;
            trash_item::remove(at.tables, item.id)?;
            self.left = self.left.saturating_sub(1);
        }
        Ok(())
    }
}
