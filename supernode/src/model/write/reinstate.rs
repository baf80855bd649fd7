//! Brings back content that a bucket has had before: from a snapshot, or from the clusters after a rebuild.
//!
//! Invariant (P14): these operations are never refused and purge no trash, so they need [`Exemption::Limits`]. Every
//! version that they replace stays in the history or the trash.

use common::ids::{DirectoryId, VersionId};
use proto::access_rule::stored;
use proto::changes::v1::change::{Cause, Kind as ChangeKind};
use proto::names_log::v1 as log;
use proto::objects::v1::VersioningState;
use raft_server::row::unreadable;

use crate::core::update::to_map;
use crate::model::names::history::{self, Record};
use crate::model::names::slot::Slot;
use crate::model::names::{inode, tree};
use crate::model::snapshots::snapshot::View;
use crate::model::versions::version::{self, Version};
use crate::model::write::editor::{Editor, Exemption};

impl Editor<'_> {
    /// Inserts the row of a version that has no name yet.
    pub(crate) fn reinstate_row(&self, row: &Version) -> rusqlite::Result<()> {
        self.begin_reinstating()?;
        self.insert(row)
    }

    /// Makes the version `id` the current version of `slot`.
    pub(crate) fn reinstate_current(&self, slot: &Slot, id: VersionId) -> rusqlite::Result<()> {
        self.begin_reinstating()?;
        self.clone().with_cause(Cause::Restore).link(slot, &version::referenced(self.at.tables, id)?)
    }

    /// Stores the new version `id` as if the later writes to `slot` had replaced it. Those have ids above `written`.
    pub(crate) fn reinstate_earlier(&self, slot: &Slot, id: VersionId, written: VersionId) -> rusqlite::Result<()> {
        self.begin_reinstating()?;
        if self.settings.versioning() != VersioningState::Enabled {
            return self.put_in_trash(slot, id);
        }
        let tables = self.at.tables;
        let mut later = Vec::new();
        let mut next = history::newest(tables, self.bucket.id, &slot.key)?;
        while let Some(record) = next.filter(|it| it.version > written) {
            later.push(record.version);
            next = history::before(tables, self.bucket.id, &slot.key, record.sequence)?;
        }
        history::push(tables, Record { marker: false, ..self.marker_record(slot, id) }, None)?;
        later.into_iter().rev().try_for_each(|id| history::move_to_top(tables, id))
    }

    /// Creates the nested directories `names` in `above`, with their original time.
    pub(crate) fn reinstate_directories(
        &self,
        above: DirectoryId,
        names: &[String],
        created_wall_millis: u64,
    ) -> rusqlite::Result<()> {
        self.begin_reinstating()?;
        self.touch(above)?;
        self.record_new_directories(above, names)?;
        let id = tree::create_directories(self.at.tables, self.bucket.id, above, names, created_wall_millis)?;
        self.past.map_or(Ok(()), |_| self.set_access_of_parents(above, id))
    }

    pub(crate) fn reinstate_directory_metadata(
        &self,
        id: DirectoryId,
        metadata: log::MetadataList,
        modified_nanos: i64,
    ) -> rusqlite::Result<()> {
        self.begin_reinstating()?;
        inode::touch_metadata(self.at, id, self.wall_millis, Some(modified_nanos))?;
        self.record_directory(ChangeKind::Attributes, id)?;
        tree::set_metadata(self.at.tables, id, metadata)
    }

    /// Gives the directory `id` the entries of `metadata` before its content is reinstated, if the rule says so.
    /// `is_new`: it has no content yet.
    pub(crate) fn reinstate_directory_access(
        &self,
        id: DirectoryId,
        metadata: log::MetadataList,
        is_new: bool,
    ) -> rusqlite::Result<()> {
        let current = tree::metadata(self.at.tables, id)?.entries;
        let is_due = is_new || stored::precedes_content(&to_map(&metadata.entries), &to_map(&current));
        if self.past.is_none() || !is_due || current == metadata.entries {
            return Ok(());
        }
        self.begin_reinstating()?;
        inode::touch_metadata(self.at, id, self.wall_millis, None)?;
        tree::set_metadata(self.at.tables, id, metadata)
    }

    /// Deletes a file that the reinstated tree does not have.
    pub(crate) fn revert_file(&self, slot: &Slot) -> rusqlite::Result<()> {
        self.begin_reinstating()?;
        self.delete(slot).map(drop)
    }

    /// Removes a directory that the reinstated tree does not have, if it is empty.
    pub(crate) fn revert_directory(&self, id: DirectoryId) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        self.begin_reinstating()?;
        if !tree::is_empty(tables, id)? {
            return Ok(());
        }
        let (parent, name) = View::LIVE.place_of(tables, id)?.ok_or_else(|| unreadable("a directory has no row"))?;
        self.record_directory(ChangeKind::Deleted, id)?;
        let path = self.directory_path(id)?;
        self.remove_directory(id, &path.parse().map_err(unreadable)?)?;
        self.pause_grants(&path)?;
        self.touch(parent)?;
        self.restore_name(parent, &name)
    }

    pub(super) fn begin_reinstating(&self) -> rusqlite::Result<()> {
        assert!(self.is_exempt_from(Exemption::Limits), "only a write that is exempt from limits may reinstate");
        self.end_leases()
    }
}
