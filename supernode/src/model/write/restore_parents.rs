//! Gives the missing parents of a restored entry the attributes (P9) and the quotas that they had.

use common::ids::DirectoryId;
use consensus::level_of_tables;
use proto::access_rule::stored;
use proto::names_log::v1::MetadataList;
use raft_server::row::unreadable;
use rusqlite::Connection;

use crate::core::directory_quota::Limits;
use crate::core::update::{to_log, to_map};
use crate::model::names::former::{self, Original, Past};
use crate::model::names::history;
use crate::model::names::slot::Slot;
use crate::model::names::tree;
use crate::model::snapshots::snapshot::View;
use crate::model::trash::trash_merge;
use crate::model::versions::version::Version;
use crate::model::write::editor::Editor;
use crate::model::{levels, quotas};

/// When `row` left its path, if it is in the history or the trash.
pub(crate) fn past_of(tables: &Connection, row: &Version) -> rusqlite::Result<Option<Past>> {
    Ok(match history::by_version(tables, row.id)? {
        Some(record) => Some(Past::History(record.sequence)),
        None => (row.trash_id != 0).then_some(Past::Trash(row.trash_id)),
    })
}

impl Editor<'_> {
    /// An editor whose new entries return from the `past`.
    pub(crate) fn restoring(&self, past: Past) -> rusqlite::Result<Self> {
        let mut editor = self.clone();
        editor.past = (level_of_tables(self.at.tables)? >= levels::FULL_RESTORES).then_some(past);
        Ok(editor)
    }

    /// An editor that restores `row` to its own path, if it is in the history or the trash.
    pub(crate) fn restoring_version(&self, row: &Version) -> rusqlite::Result<Self> {
        past_of(self.at.tables, row)?.map_or_else(|| Ok(self.clone()), |past| self.restoring(past))
    }

    /// Gives attributes to the new directories that lead from `above` to `innermost`: their own in a restore, or else
    /// those that they inherit.
    pub(super) fn set_access_of_parents(&self, above: DirectoryId, innermost: DirectoryId) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        let Some(past) = self.past.filter(|_| innermost != above) else {
            return self.pass_access_down(above, innermost);
        };
        let path = View::LIVE.path_of(tables, innermost)?.ok_or_else(|| unreadable("a new directory has no path"))?;
        let names: Vec<&str> = path.split('/').skip(2).collect();
        let mut originals = former::originals(tables, &self.bucket, &names, past)?;
        let mut created = Vec::new();
        let mut id = innermost;
        while id != above {
            let parent = tree::parent_of(tables, id)?;
            created.push((parent, id, originals.pop().flatten()));
            id = parent;
        }
        created.into_iter().rev().try_for_each(|(parent, id, original)| match original {
            Some(original) => self.recreate(id, original),
            None => self.pass_access_down(parent, id),
        })
    }

    /// Restricts the parents of `slot` that were just created for the recovered `row`. Their own attributes are lost.
    pub(crate) fn restrict_lost_parents(&self, slot: &Slot, row: &Version) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        if level_of_tables(tables)? < levels::FULL_RESTORES {
            return Ok(());
        }
        let file = to_map(&row.metadata.0.entries);
        let mut parent = slot.above;
        for name in &slot.parents {
            // A superseded version has created no parents.
            let Some(id) = tree::child(tables, parent, name)? else { break };
            let inherited = to_map(&tree::metadata(tables, id)?.entries);
            let entries = to_log(stored::of_lost_directory(inherited, &file)).map_err(unreadable)?;
            tree::set_metadata(tables, id, MetadataList { entries, inherited: true, ..MetadataList::default() })?;
            parent = id;
        }
        Ok(())
    }

    fn recreate(&self, id: DirectoryId, original: Original) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        let MetadataList { entries, explicit, inherited, .. } = original.metadata;
        tree::set_metadata(tables, id, MetadataList { entries, explicit, inherited, ..MetadataList::default() })?;
        let Some(original) = original.id else { return Ok(()) };
        let exists = View::LIVE.place_of(tables, original)?.is_some();
        let is_in_trash = exists && View::LIVE.path_of(tables, original)?.is_none();
        let limits = match self.past {
            Some(Past::Snapshot(view)) => {
                let saved = view.directory(tables, original)?;
                Limits { bytes: saved.limit_bytes, files: saved.limit_files }
            }
            // A directory that was renamed has taken its quota along.
            _ if is_in_trash => quotas::table::limits(tables, original)?,
            _ => Limits::default(),
        };
        quotas::table::set(tables, self.bucket.id, id, limits)?;
        trash_merge::record(tables, original, id, is_in_trash.into())
    }
}
