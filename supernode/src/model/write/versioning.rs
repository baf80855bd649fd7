//! Replaces and deletes files according to their bucket's versioning. These steps check nothing, so only the
//! editor's operations use them.
//!
//! Invariants: with versioning enabled, a replaced or deleted version goes to the history, unless it is a discarded
//! intermediate state. A version removed from the history goes to the trash (P6). A locked version stays at its key, as
//! the current version or in the history.

use std::time::Duration;

use common::ids::{DirectoryId, VersionId};
use common::lifecycle::VersionEvent;
use common::path::{PATH_BYTES_MAX, RemotePath};
use consensus::level_of_tables;
use proto::changes::v1::change::Kind as ChangeKind;
use proto::names_log::v1::demand::Reach;
use proto::objects::NULL_VERSION;
use proto::objects::v1::VersioningState;
use proto::rights::Rights;
use raft_server::row::{TableRow, unreadable};

use crate::core::node::NameIn;
use crate::core::tense::Series;
use crate::model::access::{rules, share_target, user};
use crate::model::counter;
use crate::model::mounts::lease;
use crate::model::names::former::Past;
use crate::model::names::history::{self, Record, SelectedVersion};
use crate::model::names::slot::{self, Slot};
use crate::model::names::{arrival, below, change_time, inode, tree};
use crate::model::safeguard::{self, Target};
use crate::model::trash::trash_item::{self, Origin, TrashRetention};
use crate::model::trash::{open_items, series, spare, trashed_keys};
use crate::model::upgrade::old_levels;
use crate::model::versions::version::{self, Version};
use crate::model::versions::{edited, extents, release};
use crate::model::write::editor::Editor;
use crate::model::write::entry_grants::Restored;

/// How long the trash keeps a version that a program still has open.
const OPEN_KEEP: Duration = Duration::from_secs(24 * 3600);
/// How long the trash keeps a discarded version that another mount may be changing.
pub(super) const SHARED_KEEP: Duration = Duration::from_secs(3600);

impl Editor<'_> {
    /// Inserts the row of a new version with its commit, and charges it to the bucket's owner.
    pub(super) fn insert(&self, row: &Version) -> rusqlite::Result<()> {
        let mut row = row.clone();
        row.metadata.0.commit = change_time::commit_of(self.at);
        row.insert(self.at.tables)?;
        user::adjust_usage(self.at.tables, self.bucket.owner, row.totals()?)
    }

    /// Records that a name in `directory` has changed.
    pub(super) fn touch(&self, directory: DirectoryId) -> rusqlite::Result<()> {
        inode::touch(self.at, directory, self.wall_millis)
    }

    /// Creates the missing parents of `slot`, and returns its directory.
    pub(super) fn make_parents(&self, slot: &Slot) -> rusqlite::Result<DirectoryId> {
        let Some(name) = slot.parents.first() else { return Ok(slot.above) };
        let create = || slot.make_parents(self.at.tables, &self.bucket, self.wall_millis);
        let directory = self.record_alias(NameIn { directory: slot.above, name }, create)?;
        self.set_access_of_parents(slot.above, directory)?;
        self.record_new_directories(slot.above, &slot.parents)?;
        Ok(directory)
    }

    /// See [`slot::free_for_directory`].
    pub(super) fn free_for_directory(&self, directory: DirectoryId, name: &str) -> rusqlite::Result<()> {
        self.record_alias(NameIn { directory, name }, || slot::free_for_directory(self.at.tables, directory, name))
    }

    /// See [`slot::restore_name`].
    pub(super) fn restore_name(&self, directory: DirectoryId, name: &str) -> rusqlite::Result<()> {
        self.record_alias(NameIn { directory, name }, || slot::restore_name(self.at.tables, directory, name))
    }

    /// Creates the missing parents of `slot` and removes its current version. Returns the slot's directory. Ends the
    /// lease of another mount, so the caller must have checked that it has expired.
    pub(super) fn vacate(&self, slot: &Slot) -> rusqlite::Result<DirectoryId> {
        let path = slot.path();
        lease::displace(self.at, &path)?;
        self.at.demand_change(&self.bucket, &path, Reach::Entry)?;
        if !slot.keeps_name() {
            self.touch(slot.above)?;
        }
        let directory = self.make_parents(slot)?;
        if let Some(aliased) = slot.current.filter(|_| !slot.keeps_name()) {
            self.record_move(slot, slot, aliased)?;
            share_target::follow_alias(self.at.tables, slot.current_place(), &slot.name)?;
        }
        self.displace_current(slot)?;
        Ok(directory)
    }

    /// Makes the new version `row` the current version of `slot`. Other names of the file keep their content.
    pub(super) fn link(&self, slot: &Slot, row: &Version) -> rusqlite::Result<()> {
        let id = row.id;
        arrival::record_file(self.at.tables, row, slot.current, self.wall_millis)?;
        slot.current.map(|replaced| inode::inherit(self.at.tables, id, replaced)).transpose()?;
        let known = slot.file_name(self.at.tables)?;
        let directory = self.vacate(slot)?;
        slot.link(self.at.tables, directory, id)?;
        self.record_write(slot, id)?;
        self.note_arrival(NameIn { directory, name: &slot.name }, id, slot.current.is_some())?;
        self.continue_saves(slot, id)?;
        known.map_or(Ok(()), |known| known.continue_alone(self.at, NameIn { directory, name: &slot.name }))
    }

    /// Deletes the current version of `slot`, if there is one. Returns the delete marker, if the bucket gets one.
    pub(super) fn delete(&self, slot: &Slot) -> rusqlite::Result<Option<VersionId>> {
        slot.current.map(|id| self.record_departure(slot, id)).transpose()?;
        self.remember_link(slot)?;
        let is_discarded = slot.current.is_some() && slot.current == self.disposal.discarded;
        let marker = if is_discarded || !self.keeps_history() {
            slot.current.map(|id| self.record_deletion(slot, id)).transpose()?;
            self.displace_current(slot)?;
            self.mark_deleted(slot)?;
            None
        } else {
            self.displace_current(slot)?;
            let marker = self.add_marker(slot)?;
            self.record_marker(slot, marker)?;
            Some(marker)
        };
        slot.current.map(|_| self.pause_grants(&slot.current_path())).transpose()?;
        Ok(marker)
    }

    /// Adds a delete marker if the key of `slot` has a history. Call this after the current version was moved away or
    /// deleted permanently.
    pub(super) fn mark_deleted(&self, slot: &Slot) -> rusqlite::Result<()> {
        if self.has_history(slot)? {
            if self.has_stable_keys()? {
                self.discard_null_version(slot)?;
            }
            self.add_marker(slot)?;
        }
        Ok(())
    }

    /// Prepares the move of the file `id` away from `slot`. If the key has a history, that history ends as if the file
    /// had been deleted, and a copy takes the file's place. Returns the version to move.
    pub(super) fn close_history(&self, slot: &Slot, id: VersionId) -> rusqlite::Result<VersionId> {
        let tables = self.at.tables;
        if !self.has_history(slot)? {
            return Ok(id);
        }
        let row = version::referenced(self.at.tables, id)?;
        let is_enabled = self.settings.versioning() == VersioningState::Enabled;
        if !self.has_stable_keys()? || !(is_enabled || row.is_versioned()) {
            return self.mark_deleted(slot).map(|()| id);
        }
        let mut copy = Version { id: counter::next_upload_id(self.at.tables)?.version(), ..row.clone() };
        copy.metadata.0.attributes.get_or_insert_default().versioned = is_enabled;
        if level_of_tables(tables)? >= old_levels::MOUNTS {
            copy.metadata.0.inode = Some(inode::of_version(&row));
        }
        let copy = extents::share(tables, &row, copy)?;
        self.insert(&copy)?;
        let known = slot.file_name(tables)?;
        self.displace_current(slot)?;
        self.add_marker(slot)?;
        slot.link(tables, slot.above, copy.id)?;
        known.map(|known| known.insert_at(tables, NameIn { directory: slot.above, name: &slot.name })).transpose()?;
        Ok(copy.id)
    }

    /// Moves one version to the trash, or drops a delete marker. If the removed entry was the key's latest, the next
    /// newest entry takes its place.
    pub(super) fn remove(&self, slot: &Slot, selected: &SelectedVersion) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        let known = slot.file_name(tables)?;
        self.record_removal(slot, selected)?;
        let was_latest = match selected {
            SelectedVersion::Current(row) => self.discard_current(slot, row.id).map(|()| true)?,
            SelectedVersion::Earlier(record, _) | SelectedVersion::Marker(record) => {
                let newest = history::newest(tables, self.bucket.id, &slot.key)?;
                self.discard_earlier(slot, record)?;
                record.marker && slot.current.is_none() && newest.is_some_and(|it| it.version == record.version)
            }
        };
        if was_latest && let Some(next) = history::newest(tables, self.bucket.id, &slot.key)?.filter(|it| !it.marker) {
            let resumption =
                self.plan_resumption(Restored::in_place(&slot.path(), Series::History.at(next.sequence)))?;
            history::remove(tables, &next)?;
            edited::revive(tables, next.version)?;
            let replaced = if let SelectedVersion::Current(row) = selected { Some(row) } else { None };
            arrival::record_file(tables, &version::referenced(tables, next.version)?, slot.current, self.wall_millis)?;
            inode::revive(self.at, next.version, replaced, self.wall_millis)?;
            self.touch(slot.above)?;
            let editor = self.restoring(Past::History(next.sequence))?;
            let directory = editor.make_parents(slot)?;
            slot.link(tables, directory, next.version)?;
            self.record_reveal(slot, next.version)?;
            known.map(|known| known.continue_alone(self.at, NameIn { directory, name: &slot.name })).transpose()?;
            if replaced.is_none() {
                let file = version::referenced(tables, next.version)?.metadata.0.linked_file;
                editor.relink(NameIn { directory, name: &slot.name }, file)?;
            }
            self.resume_grants(resumption)?;
        } else if matches!(selected, SelectedVersion::Current(_)) {
            self.pause_grants(&slot.current_path())?;
        }
        Ok(())
    }

    /// Moves the current version to the trash, bypassing the history.
    pub(super) fn discard_current(&self, slot: &Slot, id: VersionId) -> rusqlite::Result<()> {
        self.record_departure(slot, id)?;
        self.unlink(slot)?;
        self.put_in_trash(slot, id)
    }

    /// Records that the current version `id` leaves `slot`.
    fn record_departure(&self, slot: &Slot, id: VersionId) -> rusqlite::Result<()> {
        arrival::record_file_departure(self.at, id)?;
        self.touch(slot.above)
    }

    /// Removes the current version from its directory. A writer that knows hard links updates the other names itself.
    fn unlink(&self, slot: &Slot) -> rusqlite::Result<()> {
        if let Some(time_nanos) = self.at.proposed_nanos.filter(|_| !self.at.mount.in_place) {
            slot.file_name(self.at.tables)?.map(|name| name.record_removal(self.at, time_nanos)).transpose()?;
        }
        slot.unlink(self.at.tables)
    }

    /// Removes the directories above a deleted file that are now empty, because S3 has no directories. Keeps those that
    /// the caller may not delete, and those with an entry grant or a quota. Keeps explicit directories too, except
    /// one whose marker the caller has deleted.
    pub(super) fn prune(&self, slot: &Slot) -> rusqlite::Result<()> {
        let caller = self.rights_of;
        let tables = self.at.tables;
        let mut directory = slot.above;
        let mut path: RemotePath = slot.directory_path.parse().map_err(unreadable)?;
        let is_named = caller.is_some() && slot.rest() == Some("") && self.has_stable_keys()?;
        while slot.current.is_some()
            && directory != self.bucket.directory
            && tree::is_empty(tables, directory)?
            && !self.is_worth_keeping(directory, &path)?
            && ((is_named && directory == slot.above) || !tree::is_explicit(tables, directory)?)
            && caller.map_or(Ok(Rights::ALL), |caller| rules::rights(tables, caller, &path))?.contains(Rights::DELETE)
        {
            let parent = tree::parent_of(tables, directory)?;
            self.record_directory(ChangeKind::Deleted, directory)?;
            self.remove_directory(directory, &path)?;
            self.touch(parent)?;
            self.restore_name(parent, path.name().unwrap_or_default())?;
            (directory, path) = (parent, path.parent().unwrap_or_else(RemotePath::root));
        }
        Ok(())
    }

    /// Moves the current version to the history or the trash, to make room for a newer version or a delete marker.
    fn displace_current(&self, slot: &Slot) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        self.discard_null_version(slot)?;
        let Some(id) = slot.current else { return Ok(()) };
        self.unlink(slot)?;
        if self.disposal.released() == Some(id) {
            return self.release(id);
        }
        if !self.keeps_history() || self.disposal.discarded == Some(id) {
            return self.put_in_trash(slot, id);
        }
        let row = version::referenced(tables, id)?;
        let versioned = row.is_versioned();
        if !self.moves_to_history(versioned) {
            return self.put_in_trash(slot, id);
        }
        history::push(tables, Record { versioned, marker: false, ..self.marker_record(slot, id) }, row.origin())
    }

    /// Releases a version that has just lost its name. After a restore, that waits for the confirmation (P6).
    fn release(&self, id: VersionId) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        version::transition(tables, id, VersionEvent::Trash, 0)?;
        if !safeguard::allows(tables, Target::Deleted)? {
            return trash_item::schedule_release(tables, self.bucket.id, id);
        }
        release::release(tables, id).map(drop)
    }

    /// While versioning is suspended, each new version or marker replaces the null version in the key's history.
    fn discard_null_version(&self, slot: &Slot) -> rusqlite::Result<()> {
        if self.settings.versioning() == VersioningState::Suspended
            && let Some(null) = history::find(self.at.tables, self.bucket.id, &slot.key, NULL_VERSION)?
        {
            self.discard_earlier(slot, &null)?;
        }
        Ok(())
    }

    fn add_marker(&self, slot: &Slot) -> rusqlite::Result<VersionId> {
        let id = counter::next_upload_id(self.at.tables)?.version();
        history::push(self.at.tables, self.marker_record(slot, id), self.origin.as_deref()).map(|()| id)
    }

    /// The row of a delete marker.
    pub(super) fn marker_record(&self, slot: &Slot, version: VersionId) -> Record {
        Record {
            bucket: self.bucket.id,
            key: slot.key.clone(),
            sequence: 0,
            version,
            marker: true,
            versioned: self.settings.versioning() == VersioningState::Enabled,
            user: self.user,
            wall_millis: self.wall_millis,
            since: self.at.now,
        }
    }

    fn discard_earlier(&self, slot: &Slot, record: &Record) -> rusqlite::Result<()> {
        history::remove(self.at.tables, record)?;
        if record.marker {
            return Ok(());
        }
        self.put_in_trash(slot, record.version)?;
        series::record_sequence(self.at.tables, record.version, record.sequence)
    }

    pub(super) fn put_in_trash(&self, slot: &Slot, id: VersionId) -> rusqlite::Result<()> {
        // Record directory id 0 if the directory no longer exists.
        let directory = if slot.parents.is_empty() { slot.above } else { DirectoryId::new(0) };
        // The trash needs a valid path, but the alias under which a key is stored can push a long path over the length
        // limit.
        let path = Some(slot.path()).filter(|path| path.len() <= PATH_BYTES_MAX);
        let path = path.unwrap_or_else(|| format!("/{}/{}", self.bucket.name, slot.name));
        let origin = Origin { bucket: self.bucket.id, directory, name: &slot.name, path: &path };
        let tables = self.at.tables;
        let mut trash = self.trash;
        let edited = edited::by_id(tables, id)?;
        if let Some(due) = edited.as_ref().and_then(|edited| edited.due) {
            trash.keep = trash.keep.min(due.since(trash.now));
        }
        if self.disposal.is_open {
            trash.keep = if self.disposal.discarded == Some(id) { OPEN_KEEP } else { trash.keep.max(OPEN_KEEP) };
        } else if self.disposal.is_shared && self.disposal.discarded == Some(id) {
            trash.keep = SHARED_KEEP;
        }
        match slot.rest() {
            Some(rest) if self.has_stable_keys()? => {
                // A directory marker has no content to restore.
                let keep = if below::is_marker(tables, &slot.key, id)? { Duration::ZERO } else { trash.keep };
                trash_item::put_version(tables, id, &origin, TrashRetention { keep, ..trash })?;
                trashed_keys::insert(tables, id, rest)?;
            }
            _ => trash_item::put_version(tables, id, &origin, trash)?,
        }
        if self.keeps_history() && slot.current == Some(id) {
            series::record_sequence(tables, id, counter::HISTORY.get(tables)? + 1)?;
        }
        if self.disposal.is_open {
            open_items::record(self.at, id)?;
        }
        let is_leftover = self.disposal.discarded == Some(id) || edited.is_some_and(|edited| edited.is_intermediate());
        spare::offer(tables, self.bucket.id, id, is_leftover && !self.disposal.is_open)
    }
}
