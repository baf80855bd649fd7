//! Places imported versions and delete markers among the versions of their key.
//!
//! Invariants: only an administrator imports. A key gets each imported id once, so repeated and concurrent imports are
//! harmless. An import removes only an unlocked version from the same source that is not newer, and the trash gets it.

use common::error::Kind;
use common::ids::VersionId;
use consensus::level_of_tables;
use proto::error::ErrorCode;
use proto::objects::v1::origin::Position;
use proto::objects::v1::{Origin, VersioningState};
use proto::objects::{NULL_VERSION, key_digest};

use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::model::counter;
use crate::model::error::ApplyError;
use crate::model::names::history::{self, Record, SelectedVersion};
use crate::model::names::slot::Slot;
use crate::model::names::{past_imports, version_id};
use crate::model::upgrade::old_levels;
use crate::model::versions::version::Version;
use crate::model::write::author::Authorized;
use crate::model::write::editor::Editor;

/// New versions skip the imported ids up to this number, which another young DBFS would often share with this one.
/// A new leader examines every skipped id, so the bound must be low.
const SKIPPED_ID_MAX: u64 = 1 << 20;

/// An import that has passed its checks.
pub(super) struct Import {
    /// In the form that is stored.
    pub(super) origin: Origin,
    /// The version that the import goes below; `None` if it becomes the latest.
    successor: Option<VersionId>,
    replaced: Option<SelectedVersion>,
}

impl Authorized<'_> {
    pub(crate) fn require_importer(&self) -> Result<(), Refusal> {
        check(self.caller, Action::Administer("import versions"))
    }

    /// Adds an imported delete marker to the key of `slot`.
    pub(crate) fn import_marker(&self, slot: &Slot, origin: &Origin) -> Result<VersionId, ApplyError> {
        let import = self.plan_import(slot, origin)?;
        self.require_history()?;
        let editor = self.admit_entry()?.for_import(&import.origin);
        editor.check_entries(1)?;
        editor.end_leases()?;
        editor.record_import(slot, &import.origin)?;
        let Some(successor) = import.successor else {
            let marker = editor.delete(slot)?.expect("a bucket with a history gets a marker");
            editor.prune(slot)?;
            return Ok(marker);
        };
        let id = counter::next_upload_id(self.at.tables)?.version();
        editor.import_earlier(slot, editor.marker_record(slot, id), successor, &import)?;
        Ok(id)
    }

    /// Checks an import to `slot`. Writes nothing.
    pub(super) fn plan_import(&self, slot: &Slot, asked: &Origin) -> Result<Import, ApplyError> {
        let tables = self.at.tables;
        self.require_importer()?;
        asked.validate().map_err(|message| Refusal::invalid(ErrorCode::Invalid, message))?;
        self.check_id_is_free(slot, &asked.version_id)?;
        let replaced = self.find_replaced_by(slot, asked)?;
        let latest = slot.current.or(history::newest(tables, self.bucket.id, &slot.key)?.map(|it| it.version));
        let outdated = || conflict(slot, "its versions have changed");
        let successor = match asked.position {
            Some(Position::NewerThan(id)) if id != latest.map_or(0, VersionId::get) => return Err(outdated()),
            Some(Position::NewerThan(_)) | None => None,
            Some(Position::OlderThan(id)) => {
                self.require_history()?;
                let successor = VersionId::new(id);
                let exists = id != NULL_VERSION && history::select(tables, self.bucket.id, slot, Some(id))?.is_some();
                if !exists || replaced.as_ref().is_some_and(|it| it.id() == successor || Some(it.id()) == latest) {
                    return Err(outdated());
                }
                Some(successor)
            }
        };
        let key_digest = if asked.key_digest == 0 { key_digest(&slot.key) } else { asked.key_digest };
        Ok(Import { origin: Origin { position: None, key_digest, ..asked.clone() }, successor, replaced })
    }

    fn check_id_is_free(&self, slot: &Slot, id: &str) -> Result<(), ApplyError> {
        let tables = self.at.tables;
        if !id.is_empty() && version_id::find_imported(tables, &self.bucket, slot, id)?.is_some() {
            return Err(already_imported(slot));
        }
        if let Ok(number @ 1..) = id.parse::<u64>()
            && let Some(other) = history::select(tables, self.bucket.id, slot, Some(number))?
            && other.origin(tables, slot)?.is_none_or(|origin| origin.source.is_empty())
        {
            return Err(conflict(slot, &format!("a version that was written here has the id {id}")));
        }
        Ok(())
    }

    /// The version that cannot stay beside the imported one: the null version, or without versioning the current one.
    fn find_replaced_by(&self, slot: &Slot, new: &Origin) -> Result<Option<SelectedVersion>, ApplyError> {
        let tables = self.at.tables;
        if self.keeps_history() && !new.version_id.is_empty() {
            return Ok(None);
        }
        let wanted = self.keeps_history().then_some(NULL_VERSION);
        let Some(replaced) = history::select(tables, self.bucket.id, slot, wanted)? else { return Ok(None) };
        let old = replaced.origin(tables, slot)?.filter(|old| !old.source.is_empty() && old.source == new.source);
        let old = old.ok_or_else(|| conflict(slot, "it would replace a version that is not from this source"))?;
        if old.modified_wall_millis > new.modified_wall_millis {
            return Err(conflict(slot, "it would replace a newer version"));
        }
        if old.modified_wall_millis == new.modified_wall_millis && old.etag == new.etag {
            return Err(already_imported(slot));
        }
        // A move can give a key a second null version, which would be replaced too.
        if history::find(tables, self.bucket.id, &slot.key, NULL_VERSION)?.is_some_and(|it| it.version != replaced.id())
        {
            return Err(conflict(slot, "it has two null versions"));
        }
        if let SelectedVersion::Current(row) | SelectedVersion::Earlier(_, row) = &replaced {
            self.admit_entry()?.check_unlocked(slot, row)?;
        }
        Ok(Some(replaced))
    }

    fn require_history(&self) -> Result<(), Refusal> {
        let message = "earlier versions and delete markers need a bucket with versioning";
        if self.keeps_history() { Ok(()) } else { Err(Refusal::new(Kind::Conflict, ErrorCode::BucketState, message)) }
    }
}

impl Editor<'_> {
    /// An editor that writes under the versioning that the source had when it stored the version.
    fn for_import(&self, origin: &Origin) -> Self {
        let mut editor = self.with_versioning(match origin.version_id.as_str() {
            _ if !self.keeps_history() => VersioningState::Off,
            "" => VersioningState::Suspended,
            _ => VersioningState::Enabled,
        });
        editor.origin = Some(Box::new(origin.clone()));
        editor
    }

    /// Inserts `row` with its original time, and puts it in its place.
    pub(super) fn import_version(&self, slot: &Slot, row: &Version, import: &Import) -> rusqlite::Result<()> {
        let editor = self.for_import(&import.origin);
        editor.record_import(slot, &import.origin)?;
        let row = &Version { modified_wall_millis: import.origin.modified_wall_millis, ..row.clone() };
        editor.insert(row)?;
        let Some(successor) = import.successor else { return editor.link(slot, row) };
        editor.import_earlier(slot, Record { marker: false, ..editor.marker_record(slot, row.id) }, successor, import)
    }

    /// Whether an adopted version keeps the `origin` that its cluster has reported.
    pub(crate) fn may_reinstate(&self, origin: &Origin) -> rusqlite::Result<bool> {
        Ok(origin.validate().is_ok() && level_of_tables(self.at.tables)? >= old_levels::SAFEGUARDS)
    }

    /// Returns the imported version `row` to the place that its time gives it. Returns whether it has become current.
    pub(crate) fn reinstate_imported(&self, slot: &Slot, row: &Version, origin: &Origin) -> rusqlite::Result<bool> {
        let tables = self.at.tables;
        self.begin_reinstating()?;
        past_imports::record(tables, self.bucket.id, &slot.key, origin)?;
        let editor = self.for_import(origin);
        let successor = history::oldest_since(tables, self.bucket.id, slot, origin.modified_wall_millis)?;
        let is_taken = match origin.version_id.as_str() {
            _ if !self.keeps_history() => successor.is_some(),
            "" if successor.is_none() && self.settings.object_lock.is_none() => false,
            "" => history::select(tables, self.bucket.id, slot, Some(NULL_VERSION))?.is_some(),
            id => version_id::find_imported(tables, &self.bucket, slot, id)?.is_some(),
        };
        if is_taken {
            return editor.put_in_trash(slot, row.id).map(|()| false);
        }
        let Some(successor) = successor else { return editor.link(slot, row).map(|()| true) };
        let record = Record { marker: false, ..editor.marker_record(slot, row.id) };
        history::insert_below(tables, record, origin, successor).map(|()| false)
    }

    fn import_earlier(
        &self,
        slot: &Slot,
        record: Record,
        successor: VersionId,
        import: &Import,
    ) -> rusqlite::Result<()> {
        import.replaced.iter().try_for_each(|replaced| self.remove(slot, replaced))?;
        history::insert_below(self.at.tables, record, &import.origin, successor)
    }

    /// Remembers the import, and makes new versions skip its id.
    fn record_import(&self, slot: &Slot, origin: &Origin) -> rusqlite::Result<()> {
        past_imports::record(self.at.tables, self.bucket.id, &slot.key, origin)?;
        match origin.version_id.parse::<u64>() {
            Ok(number @ ..=SKIPPED_ID_MAX) => counter::UPLOAD.raise(self.at.tables, number),
            _ => Ok(()),
        }
    }
}

fn already_imported(slot: &Slot) -> ApplyError {
    Refusal::new(Kind::Conflict, ErrorCode::Exists, format!("{} already has this version", slot.path())).into()
}

fn conflict(slot: &Slot, reason: &str) -> ApplyError {
    Refusal::new(Kind::Conflict, ErrorCode::Precondition, format!("cannot import to {}: {reason}", slot.path())).into()
}
