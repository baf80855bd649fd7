//! Moves a file, or a directory with everything in it, to the trash. In both cases one row is added to the trash. A
//! permanent deletion does the same with a retention of zero; `expire_trash` then releases the versions in bounded
//! steps.
//!
//! In a bucket with versioning, a file goes to the history instead, unless the deletion is permanent.

use std::borrow::Cow;
use std::time::Duration;

use common::error::Kind;
use common::ids::{DirectoryId, VersionId};
use common::path::RemotePath;
use consensus::level_of_tables;
use proto::changes::v1::change::Kind as ChangeKind;
use proto::error::ErrorCode;
use proto::objects::key_of_path;

use crate::core::node::{Content, NameIn};
use crate::core::refusal::Refusal;
use crate::model::delegations;
use crate::model::error::ApplyError;
use crate::model::names::former::{self, DeletionPoint, Departure, Start};
use crate::model::names::history::SelectedVersion;
use crate::model::names::slot::{self, Slot};
use crate::model::names::{arrival, below, subtree_totals, tree};
use crate::model::quotas;
use crate::model::trash::series::{self, Channel, Deleter};
use crate::model::trash::trash_item::{self, Origin, TrashRetention};
use crate::model::trash::trash_part::{self, Part};
use crate::model::upgrade::old_levels;
use crate::model::write::editor::Editor;
use crate::model::write::saves::Moves;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Deletion {
    /// The content goes to the history or the trash.
    Restorable,
    Permanent,
}

impl Editor<'_> {
    /// Deletes the file `version` by its path, which an object lock forbids.
    pub(crate) fn delete_file(&self, slot: &Slot, version: VersionId, deletion: Deletion) -> Result<(), ApplyError> {
        self.delete_file_of(None, slot, version, deletion)
    }

    /// Like [`Editor::delete_file`]. `ancestor` is a directory that the caller deletes file by file.
    pub(crate) fn delete_file_of(
        &self,
        ancestor: Option<DirectoryId>,
        slot: &Slot,
        version: VersionId,
        deletion: Deletion,
    ) -> Result<(), ApplyError> {
        self.check_movable(slot, version)?;
        self.end_leases()?;
        if deletion == Deletion::Restorable {
            self.extend_series(ancestor.map_or(self.deleter(slot.above), |id| self.announced_deleter(id)), None)?;
        }
        self.note_deletion(slot, Moves::Directly)?;
        Ok(self.for_deletion(deletion).unlink_file(slot, version, deletion)?)
    }

    fn extend_series(&self, deleter: Deleter, start: Option<Start>) -> rusqlite::Result<()> {
        // A bucket is never an item of the trash.
        if deleter.directory == self.bucket.directory {
            return Ok(());
        }
        deleter.extend(self.at.tables, start, self.at.now)
    }

    fn deleter(&self, directory: DirectoryId) -> Deleter {
        Deleter { directory, user: self.user, channel: self.at.mount.id.map_or(Channel::ByPath, Channel::Mount) }
    }

    fn announced_deleter(&self, directory: DirectoryId) -> Deleter {
        Deleter { channel: Channel::Announced, ..self.deleter(directory) }
    }

    /// The start of the deletions that belong to that of the directory `id`.
    fn start_of_series(&self, id: DirectoryId, is_emptied: bool) -> rusqlite::Result<Option<Start>> {
        match self.announced_deleter(id).start(self.at.tables, self.at.now)? {
            None if is_emptied => self.deleter(id).start(self.at.tables, self.at.now),
            announced => Ok(announced),
        }
    }

    /// Deletes an S3 key, which need not exist. A locked version stays in the history. Returns the delete marker, if
    /// the bucket gets one.
    pub(crate) fn delete_key(&self, slot: &Slot) -> Result<Option<VersionId>, ApplyError> {
        // Deleting a file must succeed even at the entry limit. Adding a delete marker for a key that has no file may
        // be refused.
        self.check_entries(usize::from(self.keeps_history() && slot.current.is_none()))?;
        self.end_leases()?;
        self.note_deletion(slot, Moves::ByCopy)?;
        let marker = self.delete(slot)?;
        self.prune(slot)?;
        Ok(marker)
    }

    /// Deletes one version or delete marker of a key.
    pub(crate) fn delete_version(
        &self,
        slot: &Slot,
        selected: &SelectedVersion,
        deletion: Deletion,
    ) -> Result<(), ApplyError> {
        if let SelectedVersion::Current(row) | SelectedVersion::Earlier(_, row) = selected {
            self.check_unlocked(slot, row)?;
        }
        self.check_revealed(slot, selected)?;
        self.end_leases()?;
        self.for_deletion(deletion).remove(slot, selected)?;
        if matches!(selected, SelectedVersion::Current(_)) {
            self.prune(slot)?;
        }
        Ok(())
    }

    /// Deletes the directory `id` at `path` with everything in it. A pinned one leaves an empty directory behind.
    pub(crate) fn delete_directory(
        &self,
        id: DirectoryId,
        path: &RemotePath,
        deletion: Deletion,
    ) -> Result<(), ApplyError> {
        let is_empty = tree::is_empty(self.at.tables, id)?;
        let start = if deletion == Deletion::Permanent { None } else { self.start_of_series(id, is_empty)? };
        if is_empty && start.is_none() {
            self.check_not_pinned(id, path)?;
        }
        match deletion {
            Deletion::Permanent => self.without_trash().unlink_directory(id, path, deletion, None),
            Deletion::Restorable => self.unlink_in_series(id, path, start),
        }
    }

    /// Deletes a directory that holds at most its marker. Only a shared, limited or just emptied one is kept.
    pub(crate) fn delete_emptied_directory(&self, id: DirectoryId, path: &RemotePath) -> Result<(), ApplyError> {
        self.check_empty(id, path)?;
        self.check_not_pinned(id, path)?;
        match self.start_of_series(id, true)? {
            Some(start) => self.unlink_in_series(id, path, Some(start)),
            None if self.is_worth_keeping(id, path)? => self.unlink_in_series(id, path, None),
            None => self.without_trash().unlink_in_series(id, path, None),
        }
    }

    /// Deletes the directory `id` with its own series from `start`, as a part of the series in its parent.
    fn unlink_in_series(&self, id: DirectoryId, path: &RemotePath, start: Option<Start>) -> Result<(), ApplyError> {
        let parent = tree::parent_of(self.at.tables, id)?;
        let began = start.unwrap_or(Start { moment: DeletionPoint::now(self.at.tables)?, time: self.at.now });
        self.unlink_directory(id, path, Deletion::Restorable, start.filter(|_| !self.trash.keep.is_zero()))?;
        Ok(self.extend_series(self.deleter(parent), Some(began))?)
    }

    /// Deletes a directory that holds at most its marker, and leaves nothing to restore.
    pub(crate) fn delete_empty_directory(&self, id: DirectoryId, path: &RemotePath) -> Result<(), ApplyError> {
        self.check_empty(id, path)?;
        self.without_trash().unlink_directory(id, path, Deletion::Restorable, None)
    }

    /// Permanently deletes a part of a directory in the trash: it becomes an item with `path` that expires at once.
    pub(crate) fn delete_trash_part(&self, part: &Part, path: &str) -> rusqlite::Result<()> {
        self.touch(part.parent)?;
        self.discard_part(part, path)
    }

    /// Permanently deletes up to `limit` directories at the top of a bucket that has no files.
    pub(crate) fn delete_top_directories(&self, limit: usize) -> rusqlite::Result<()> {
        self.end_leases()?;
        self.touch(self.bucket.directory)?;
        let children = trash_part::children(self.at.tables, self.bucket.directory, "", limit)?;
        if !children.is_empty() {
            self.record_directory(ChangeKind::Rescan, self.bucket.directory)?;
        }
        let mut directories = children.iter().filter(|child| matches!(child.content, Content::Directory(_)));
        directories.try_for_each(|directory| self.discard_part(directory, ""))
    }

    fn discard_part(&self, part: &Part, path: &str) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        let origin = Origin { bucket: self.bucket.id, directory: part.parent, name: &part.name, path };
        let retention = TrashRetention { now: self.at.now, keep: Duration::ZERO };
        match part.content {
            Content::Version(id) => {
                tree::unlink(tables, part.parent, &part.name)?;
                trash_item::put_version(tables, id, &origin, retention)
            }
            Content::Directory(id) => trash_item::put_directory(tables, id, &origin, retention),
        }
    }

    /// Refuses the directory of the bucket itself, which is at `path`.
    pub(crate) fn check_not_bucket(&self, id: DirectoryId, path: &RemotePath) -> Result<(), ApplyError> {
        if id != self.bucket.directory {
            return Ok(());
        }
        if level_of_tables(self.at.tables)? < old_levels::SHARING {
            let message = format!("{path} is a bucket, which stays as long as its user");
            return Err(Refusal::invalid(ErrorCode::Bucket, message).hint("delete what is in it").into());
        }
        let refusal = Refusal::invalid(ErrorCode::Bucket, format!("{path} is a bucket"));
        Err(refusal.hint("delete its content, or use `dbfs bucket delete`").into())
    }

    pub(crate) fn check_empty(&self, id: DirectoryId, path: &RemotePath) -> Result<(), ApplyError> {
        let marker = slot::marker_name(self.at.tables, id)?;
        if trash_part::children(self.at.tables, id, "", 2)?.iter().any(|child| Some(&child.name) != marker.as_ref()) {
            return Err(Refusal::new(Kind::Conflict, ErrorCode::NotEmpty, format!("{path} is not empty"))
                .hint("ask for a recursive deletion")
                .into());
        }
        Ok(())
    }

    /// Whether the directory `id` at `path` has an entry grant or a quota, which would be lost with it.
    pub(super) fn is_worth_keeping(&self, id: DirectoryId, path: &RemotePath) -> rusqlite::Result<bool> {
        Ok(self.is_shared(path)? || quotas::table::is_limited(self.at.tables, self.bucket.id, id)?)
    }

    /// With the `start` of a series, an entry grant or a quota, even an empty directory goes to the trash.
    fn unlink_directory(
        &self,
        id: DirectoryId,
        path: &RemotePath,
        deletion: Deletion,
        start: Option<Start>,
    ) -> Result<(), ApplyError> {
        let tables = self.at.tables;
        let name = path.name().unwrap_or_default();
        let files = subtree_totals::of(tables, id)?.files;
        let is_pinned = self.is_pinned(id, path)?;
        let detail = self.choose_detail(id, &[path])?;
        if files > 0 && self.keeps_history() {
            self.end_histories(path, files, deletion)?;
        }
        if files > 0 {
            self.at.demand_link_counts(&self.bucket)?;
            arrival::record_tree_departure(self.at, self.bucket.id)?;
        }
        if let Some(mount) = self.at.mount.id {
            delegations::table::remove_at(tables, mount, path)?;
        }
        self.end_leases()?;
        let parent = tree::parent_of(tables, id)?;
        self.touch(parent)?;
        self.record_deleted_tree(detail, id, path)?;
        if start.is_none() && tree::is_empty(tables, id)? && !self.is_worth_keeping(id, path)? {
            self.remove_directory(id, path)?;
        } else {
            let origin = Origin { bucket: self.bucket.id, directory: parent, name, path: path.as_str() };
            trash_item::put_directory(tables, id, &origin, self.trash)?;
            series::finish(tables, id, path.as_str(), start)?;
            self.remember(path, Departure::Deleted(id, tree::metadata(tables, id)?))?;
        }
        self.pause_grants(path.as_str())?;
        if is_pinned {
            self.replace_pinned(id, NameIn { directory: parent, name })?;
        } else if self.has_stable_keys()? {
            self.restore_name(parent, name)?;
        }
        Ok(())
    }

    /// Removes the empty directory `id` from `path`.
    pub(super) fn remove_directory(&self, id: DirectoryId, path: &RemotePath) -> rusqlite::Result<()> {
        let metadata = tree::metadata(self.at.tables, id)?;
        tree::remove(self.at.tables, id)?;
        // Most directories that S3 removes have no attributes.
        if metadata.entries.is_empty() && !metadata.explicit {
            return Ok(());
        }
        self.remember(path, Departure::Deleted(id, metadata))
    }

    /// Records that an entry has left `path`.
    pub(super) fn remember(&self, path: &RemotePath, departure: Departure) -> rusqlite::Result<()> {
        former::record(self.at.tables, self.at.now, &self.bucket, key_of_path(path), departure)
    }

    /// Records the deletion of the `files` below `path` in their histories. Refuses if the client must delete them one
    /// by one. Clients do not see directory markers, so this function deletes those.
    fn end_histories(&self, path: &RemotePath, files: u64, deletion: Deletion) -> Result<(), ApplyError> {
        let tables = self.at.tables;
        let bucket = &self.bucket;
        let one_by_one = || {
            let message = format!("the bucket keeps versions, so the files in {path} must be deleted one by one");
            ApplyError::from(Refusal::new(Kind::Conflict, ErrorCode::Versioned, message))
        };
        let needs_each_file = deletion == Deletion::Restorable || self.settings.object_lock.is_some();
        if !self.has_stable_keys()? {
            return if needs_each_file { Err(one_by_one()) } else { Ok(()) };
        }
        if !needs_each_file {
            let slots = below::with_history(tables, bucket, path)?.ok_or_else(one_by_one)?;
            return Ok(slots.iter().try_for_each(|slot| self.mark_deleted(slot))?);
        }
        let keys =
            below::markers(tables, bucket, path)?.filter(|keys| keys.len() as u64 == files).ok_or_else(one_by_one)?;
        let slots = keys.iter().map(|key| Slot::of_key(tables, bucket, key)).collect::<Result<Vec<_>, _>>()?;
        let markers = || slots.iter().filter_map(|slot| Some((slot, slot.current?)));
        markers().try_for_each(|(slot, id)| self.check_movable(slot, id))?;
        Ok(markers().try_for_each(|(slot, id)| self.unlink_file(slot, id, deletion))?)
    }

    fn unlink_file(&self, slot: &Slot, version: VersionId, deletion: Deletion) -> rusqlite::Result<()> {
        if deletion == Deletion::Restorable {
            return self.delete(slot).map(drop);
        }
        self.record_deletion(slot, version)?;
        self.discard_current(slot, version)?;
        // A delete marker keeps an earlier version from silently taking the place of this one.
        self.mark_deleted(slot)?;
        self.pause_grants(&slot.current_path())
    }

    fn for_deletion(&self, deletion: Deletion) -> Cow<'_, Self> {
        match deletion {
            Deletion::Restorable => Cow::Borrowed(self),
            Deletion::Permanent => Cow::Owned(self.without_trash()),
        }
    }
}
