//! Replaces and deletes files according to their bucket's versioning. Every command that changes which version is
//! current uses this module.
//!
//! Invariants: with versioning enabled, a replaced or deleted version goes to the history, unless a mount discards it.
//! A version removed from the history goes to the trash (P6). A locked version stays at its key, as the current version
//! or in the history.

use std::time::Duration;

use common::ids::{DirectoryId, UserId, VersionId};
use common::lifecycle::VersionEvent;
use common::path::{PATH_BYTES_MAX, RemotePath};
use consensus::level_of_tables;
use proto::names_log::v1 as log;
use proto::objects::NULL_VERSION;
use proto::objects::v1::{Attributes, BucketSettings, VersioningState};
use proto::rights::Rights;
use service::row::{Encoded, TableRow, unreadable};

use crate::core::attributes::{self, CommandTime};
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::core::update;
use crate::model::access::{rules, user};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::Bucket;
use crate::model::buckets::settings;
use crate::model::error::ApplyError;
use crate::model::mounts::lease;
use crate::model::names::history::{self, Record, SelectedVersion};
use crate::model::names::slot::{self, Slot};
use crate::model::names::{below, inode, tree};
use crate::model::safeguard::{self, Target};
use crate::model::trash::trash_item::{self, Origin, TrashRetention};
use crate::model::trash::{purge, trashed_keys};
use crate::model::versions::version::{self, Version};
use crate::model::versions::{extents, release};
use crate::model::{counter, levels};

/// How long the trash keeps a version that a program still has open.
const OPEN_KEEP: Duration = Duration::from_secs(24 * 3600);
/// How long the trash keeps a discarded version that another mount may be changing.
pub(crate) const SHARED_KEEP: Duration = Duration::from_secs(3600);

/// What becomes of the current version when a mount replaces or deletes it.
#[derive(Clone, Copy, Default)]
pub(crate) struct Disposal {
    /// This version bypasses the history and, unless it is open or shared, the trash.
    pub(crate) discarded: Option<VersionId>,
    pub(crate) is_open: bool,
    /// Another mount may need the discarded version to complete a conflict copy (P15).
    pub(crate) is_shared: bool,
}

impl Disposal {
    /// The version whose space is freed at once.
    pub(crate) fn released(self) -> Option<VersionId> {
        self.discarded.filter(|_| !self.is_open && !self.is_shared)
    }
}

#[derive(Clone)]
pub(crate) struct Editor<'a> {
    pub(crate) at: ApplyContext<'a>,
    pub(crate) bucket: Bucket,
    pub(crate) settings: BucketSettings,
    pub(crate) user: UserId,
    pub(crate) wall_millis: u64,
    pub(crate) trash: TrashRetention,
    pub(crate) disposal: Disposal,
}

impl<'a> Editor<'a> {
    pub(crate) fn new(
        at: ApplyContext<'a>,
        bucket: Bucket,
        user: UserId,
        wall_millis: u64,
        trash_keep_millis: u64,
    ) -> rusqlite::Result<Self> {
        let settings = settings::of_bucket(at.tables, bucket.id)?;
        let keep = Duration::from_millis(settings.trash_millis.unwrap_or(trash_keep_millis));
        let trash = TrashRetention { now: at.now, keep };
        Ok(Self { at, settings, bucket, user, wall_millis, trash, disposal: Disposal::default() })
    }

    pub(crate) const fn command_time(&self) -> CommandTime {
        CommandTime { now: self.at.now, wall_millis: self.wall_millis }
    }

    pub(crate) fn has_stable_keys(&self) -> rusqlite::Result<bool> {
        Ok(level_of_tables(self.at.tables)? >= levels::STABLE_KEYS)
    }

    pub(crate) fn keeps_history(&self) -> bool {
        self.settings.versioning() != VersioningState::Off
    }

    /// Builds the metadata column of a new version. Without attributes, the encoding matches feature levels below 11.
    pub(crate) fn build_metadata(
        &self,
        entries: Vec<log::Metadata>,
        asked: Option<Attributes>,
    ) -> Result<Encoded<log::MetadataList>, Refusal> {
        let attributes =
            attributes::prepare_for_new_version(asked.unwrap_or_default(), &self.settings, self.command_time())?;
        let attributes = Some(attributes).filter(|attributes| *attributes != Attributes::default());
        Ok(Encoded(log::MetadataList { entries, attributes, ..log::MetadataList::default() }))
    }

    /// Adds the mode, the owner and the group of the file in `slot` to the `entries` of the version that replaces it.
    pub(crate) fn keep_access(
        &self,
        slot: &Slot,
        entries: Vec<log::Metadata>,
    ) -> Result<Vec<log::Metadata>, ApplyError> {
        match slot.current {
            Some(id) if level_of_tables(self.at.tables)? >= levels::SAFEGUARDS => {
                Ok(update::keep_access(&entries, &version::referenced(self.at.tables, id)?.metadata.0.entries)?)
            }
            _ => Ok(entries),
        }
    }

    /// Checks that the version may be deleted or moved.
    pub(crate) fn check_unlocked(&self, slot: &Slot, row: &Version, bypass: bool) -> Result<(), Refusal> {
        let check = |lock| attributes::check_unlocked(&slot.path(), lock, self.at.now, bypass);
        row.metadata.0.attributes.as_ref().map_or(Ok(()), check)
    }

    /// Checks that the current version `id` may leave its path. Commands that take a path rather than an S3 key cannot
    /// bypass object lock.
    pub(crate) fn check_movable(&self, slot: &Slot, id: VersionId) -> Result<(), ApplyError> {
        if self.settings.object_lock.is_some() {
            self.check_unlocked(slot, &version::referenced(self.at.tables, id)?, false)?;
        }
        Ok(())
    }

    /// Inserts the row of a new version, and charges it to the bucket's owner.
    pub(crate) fn insert(&self, row: &Version) -> rusqlite::Result<()> {
        row.insert(self.at.tables)?;
        user::adjust_usage(self.at.tables, self.bucket.owner, row.totals()?)
    }

    /// Records that a name in `directory` has changed.
    pub(crate) fn touch(&self, directory: DirectoryId) -> rusqlite::Result<()> {
        inode::touch(self.at, directory, self.wall_millis)
    }

    /// Creates the missing parents of `slot` and removes its current version. Returns the slot's directory. Ends the
    /// lease of another mount, so the caller must have checked that it has expired.
    pub(crate) fn vacate(&self, slot: &Slot) -> rusqlite::Result<DirectoryId> {
        lease::displace(self.at, &slot.path())?;
        if !slot.keeps_name() {
            self.touch(slot.above)?;
        }
        let directory = slot.make_parents(self.at.tables, &self.bucket, self.wall_millis)?;
        self.displace_current(slot)?;
        Ok(directory)
    }

    /// Makes the new version `id` the current version of `slot`.
    pub(crate) fn link(&self, slot: &Slot, id: VersionId) -> rusqlite::Result<()> {
        slot.current.map(|replaced| inode::inherit(self.at.tables, id, replaced)).transpose()?;
        slot.link(self.at.tables, self.vacate(slot)?, id)
    }

    /// Like [`Editor::link`], and then makes room for the version.
    pub(crate) fn replace(&self, slot: &Slot, id: VersionId) -> rusqlite::Result<()> {
        self.link(slot, id)?;
        self.make_room()
    }

    /// Stores the new version `id` as if the later writes to `slot` had replaced it. Those have ids above `written`.
    pub(crate) fn add_earlier(&self, slot: &Slot, id: VersionId, written: VersionId) -> rusqlite::Result<()> {
        if self.settings.versioning() != VersioningState::Enabled {
            return self.put_in_trash(slot, id);
        }
        let (tables, mut records) = (self.at.tables, Vec::new());
        while let Some(later) = history::newest(tables, self.bucket.id, &slot.key)?.filter(|it| it.version > written) {
            history::remove(tables, &later)?;
            records.push(later);
        }
        records.push(Record { marker: false, ..self.marker_record(slot, id) });
        records.into_iter().rev().try_for_each(|record| history::push(tables, record))
    }

    /// Purges trash if a new version has exceeded a quota.
    pub(crate) fn make_room(&self) -> rusqlite::Result<()> {
        purge::make_room(self.at, &self.bucket, self.user, self.wall_millis)
    }

    /// Deletes the current version of `slot`, if there is one. Returns the delete marker, if the bucket gets one.
    pub(crate) fn delete(&self, slot: &Slot) -> rusqlite::Result<Option<VersionId>> {
        slot.current.map(|_| self.touch(slot.above)).transpose()?;
        self.displace_current(slot)?;
        if slot.current.is_some() && slot.current == self.disposal.discarded {
            return self.mark_deleted(slot).map(|()| None);
        }
        self.keeps_history().then(|| self.add_marker(slot)).transpose()
    }

    /// Adds a delete marker if the key of `slot` has a history. Call this after the current version was moved away or
    /// deleted permanently.
    pub(crate) fn mark_deleted(&self, slot: &Slot) -> rusqlite::Result<()> {
        if self.has_history(slot)? {
            if self.has_stable_keys()? {
                self.discard_null_version(slot)?;
            }
            self.add_marker(slot)?;
        }
        Ok(())
    }

    pub(crate) fn has_history(&self, slot: &Slot) -> rusqlite::Result<bool> {
        Ok(self.keeps_history() && history::newest(self.at.tables, self.bucket.id, &slot.key)?.is_some())
    }

    /// Prepares the move of the file `id` away from `slot`. If the key has a history, that history ends as if the file
    /// had been deleted, and a copy takes the file's place. Returns the version to move.
    pub(crate) fn close_history(&self, slot: &Slot, id: VersionId) -> rusqlite::Result<VersionId> {
        let (tables, row) = (self.at.tables, version::referenced(self.at.tables, id)?);
        let is_enabled = self.settings.versioning() == VersioningState::Enabled;
        if !self.has_stable_keys()? || !self.has_history(slot)? || !(is_enabled || row.is_versioned()) {
            return self.mark_deleted(slot).map(|()| id);
        }
        let mut copy = Version { id: counter::next_upload_id(self.at.tables)?.version(), ..row.clone() };
        copy.metadata.0.attributes.get_or_insert_default().versioned = is_enabled;
        if level_of_tables(tables)? >= levels::MOUNTS {
            copy.metadata.0.inode = Some(inode::of_version(&row));
        }
        let copy = extents::share(tables, &row, copy)?;
        self.insert(&copy)?;
        self.displace_current(slot)?;
        self.add_marker(slot)?;
        slot.link(tables, slot.above, copy.id).map(|()| copy.id)
    }

    /// Moves one version to the trash, or drops a delete marker. If the removed entry was the key's latest, the next
    /// newest entry takes its place.
    pub(crate) fn remove(&self, slot: &Slot, selected: &SelectedVersion) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        let was_latest = match selected {
            SelectedVersion::Current(row) => self.discard_current(slot, row.id).map(|()| true)?,
            SelectedVersion::Earlier(record, _) | SelectedVersion::Marker(record) => {
                let newest = history::newest(tables, self.bucket.id, &slot.key)?;
                self.discard_earlier(slot, record)?;
                record.marker && slot.current.is_none() && newest.is_some_and(|it| it.version == record.version)
            }
        };
        if was_latest && let Some(next) = history::newest(tables, self.bucket.id, &slot.key)?.filter(|it| !it.marker) {
            history::remove(tables, &next)?;
            let replaced = if let SelectedVersion::Current(row) = selected { Some(row) } else { None };
            inode::revive(self.at, next.version, replaced, self.wall_millis)?;
            self.touch(slot.above)?;
            slot.link(tables, slot.make_parents(tables, &self.bucket, self.wall_millis)?, next.version)?;
        }
        Ok(())
    }

    /// Moves the current version to the trash, bypassing the history.
    pub(crate) fn discard_current(&self, slot: &Slot, id: VersionId) -> rusqlite::Result<()> {
        self.touch(slot.above)?;
        slot.unlink(self.at.tables)?;
        self.put_in_trash(slot, id)
    }

    /// Removes the directories above a deleted file that are now empty, because S3 has no directories. Keeps those that
    /// `caller` may not delete. Keeps explicit directories too, except one whose marker `caller` has deleted.
    pub(crate) fn prune(&self, slot: &Slot, caller: Option<Caller>) -> rusqlite::Result<()> {
        let (tables, mut directory) = (self.at.tables, slot.above);
        let mut path: RemotePath = slot.directory_path.parse().map_err(unreadable)?;
        let is_named = caller.is_some() && slot.rest() == Some("") && self.has_stable_keys()?;
        while slot.current.is_some()
            && directory != self.bucket.directory
            && tree::is_empty(tables, directory)?
            && ((is_named && directory == slot.above) || !tree::is_explicit(tables, directory)?)
            && caller.map_or(Ok(Rights::ALL), |caller| rules::rights(tables, caller, &path))?.contains(Rights::DELETE)
        {
            let parent = tree::parent_of(tables, directory)?;
            tree::remove(tables, directory)?;
            self.touch(parent)?;
            slot::restore_name(tables, parent, path.name().unwrap_or_default())?;
            (directory, path) = (parent, path.parent().unwrap_or_else(RemotePath::root));
        }
        Ok(())
    }

    /// Moves the current version to the history or the trash, to make room for a newer version or a delete marker.
    fn displace_current(&self, slot: &Slot) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        self.discard_null_version(slot)?;
        let Some(id) = slot.current else { return Ok(()) };
        slot.unlink(tables)?;
        if self.disposal.released() == Some(id) {
            return self.release(id);
        }
        if !self.keeps_history() || self.disposal.discarded == Some(id) {
            return self.put_in_trash(slot, id);
        }
        let versioned = version::referenced(tables, id)?.is_versioned();
        if self.settings.versioning() == VersioningState::Suspended && !versioned {
            return self.put_in_trash(slot, id);
        }
        history::push(tables, Record { versioned, marker: false, ..self.marker_record(slot, id) })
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
        history::push(self.at.tables, self.marker_record(slot, id)).map(|()| id)
    }

    /// The row of a delete marker.
    fn marker_record(&self, slot: &Slot, version: VersionId) -> Record {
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
        if record.marker { Ok(()) } else { self.put_in_trash(slot, record.version) }
    }

    fn put_in_trash(&self, slot: &Slot, id: VersionId) -> rusqlite::Result<()> {
        // Record directory id 0 if the directory no longer exists.
        let directory = if slot.parents.is_empty() { slot.above } else { DirectoryId::new(0) };
        // The trash needs a valid path, but the alias under which a key is stored can push a long path over the length
        // limit.
        let path = Some(slot.path()).filter(|path| path.len() <= PATH_BYTES_MAX);
        let path = path.unwrap_or_else(|| format!("/{}/{}", self.bucket.name, slot.name));
        let origin = Origin { bucket: self.bucket.id, directory, name: &slot.name, path: &path };
        let (tables, mut trash) = (self.at.tables, self.trash);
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
                trashed_keys::insert(tables, id, rest)
            }
            _ => trash_item::put_version(tables, id, &origin, trash),
        }
    }
}
