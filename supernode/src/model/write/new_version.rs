//! Finds the place of a new version, and checks that the version may be stored there.

use common::error::Kind;
use common::ids::VersionId;
use consensus::level_of_tables;
use proto::changes::v1::change::Cause;
use proto::error::ErrorCode;
use proto::objects::PARTS_MAX;
use proto::objects::v1::origin::Position;
use proto::objects::v1::{Origin, Write};

use crate::core::attributes;
use crate::core::directory_quota::Charges;
use crate::core::publication::{Condition, Publication, Target, check_blind_condition, check_publication};
use crate::core::quota::Quota;
use crate::core::refusal::Refusal;
use crate::model::access::by_key;
use crate::model::clusters::policy;
use crate::model::error::ApplyError;
use crate::model::fields::check_more_entries;
use crate::model::mounts::lease::Leases;
use crate::model::names::slot::Slot;
use crate::model::names::{arrival, version_id};
use crate::model::patches::blob;
use crate::model::trash::purger::Demand;
use crate::model::upgrade::old_levels;
use crate::model::uploads::session::UploadSession;
use crate::model::versions::multipart::{self, Multipart};
use crate::model::versions::version::Version;
use crate::model::write::author::Authorized;
use crate::model::write::directory_room::FormerPlace;
use crate::model::write::editor::{Disposal, Editor};
use crate::model::write::edits::Basis;
use crate::model::write::import::Import;
use crate::model::write::other_names::{OtherNames, Replacement};

enum Destination {
    File(Slot),
    Import(Slot, Box<Import>),
    /// A part of a multipart upload, with its number.
    Part(Box<Multipart>, u32),
    /// A blob that a later patch appends to a file.
    Blob,
}

/// The bytes of a new version that already count against the quota.
#[derive(Clone, Copy, Default)]
pub(crate) enum Credit<'a> {
    #[default]
    Nothing,
    /// The reservation of the version's upload.
    Reserved(&'a UploadSession),
    /// All of them, because the version consists of stored parts.
    Parts,
    /// The size of the blob that the version appends.
    Blob(u64),
}

/// A request to store a version.
#[derive(Clone, Copy, Default)]
pub(crate) struct NewVersion<'a> {
    pub(crate) size_bytes: u64,
    pub(crate) condition: Condition,
    pub(crate) credit: Credit<'a>,
    /// Applies to the replaced version.
    pub(crate) disposal: Disposal,
    /// Applies to the versions at the file's other names.
    pub(crate) replacement: Option<Replacement<'a>>,
    pub(crate) basis: Basis<'a>,
    /// Set if the version is a restored one.
    pub(crate) former: Option<FormerPlace<'a>>,
}

/// A new version that meets the bucket's restrictions, and still needs a place.
pub(crate) struct Candidate<'a, 'b> {
    target: &'b Authorized<'a>,
    new: NewVersion<'b>,
    pub(crate) quota: Quota,
    /// The number of entries that the bucket's owner has.
    entries: u64,
}

/// A new version that has passed all checks.
pub(crate) struct Admitted<'a> {
    pub(crate) editor: Editor<'a>,
    destination: Destination,
    others: OtherNames<'a>,
    /// The quotas of the directories that it counts against.
    pub(crate) charges: Charges,
    /// Whether the writer may see the version that this one replaces.
    pub(super) sees_replaced: bool,
    /// Whether the version may exceed a quota or the limit on entries.
    may_need_room: bool,
}

impl<'a> Authorized<'a> {
    /// Checks the bucket's restrictions, and loads the quota.
    pub(crate) fn offer<'b>(&'b self, new: NewVersion<'b>) -> Result<Candidate<'a, 'b>, ApplyError> {
        let tables = self.at.tables;
        self.restrictions()?.check(&self.path, new.size_bytes)?;
        self.check_other_site()?;
        let owner = self.owner()?;
        let reserved_bytes = match new.credit {
            Credit::Reserved(session) if level_of_tables(tables)? < old_levels::SHARING => session.reserved_bytes,
            Credit::Reserved(session) => session.bytes_reserved_for(owner.id),
            Credit::Nothing | Credit::Parts | Credit::Blob(_) => 0,
        };
        Ok(Candidate {
            target: self,
            new,
            quota: self.quota_for(&owner, Demand { size_bytes: new.size_bytes, reserved_bytes })?,
            entries: owner.entries,
        })
    }

    /// With synchronous replication, a version must survive the loss of a site. That includes its name and its inline
    /// content, which only the supernodes have.
    fn check_other_site(&self) -> Result<(), ApplyError> {
        let Some(answers) = self.at.other_site_answers else { return Ok(()) };
        if !policy::of(self.at.tables, self.bucket.id)?.waits_for_copies() {
            return Ok(());
        }
        if !answers {
            return Err(Refusal::no_other_site().into());
        }
        if let Some(awaits) = self.at.awaits_other_site {
            awaits.set(true);
        }
        Ok(())
    }
}

impl<'a> Candidate<'a, '_> {
    /// Admits the version of an upload: at its path, at the key of `write`, as a part of a multipart upload, or as a
    /// blob.
    pub(crate) fn admit_upload(&self, write: Option<&Write>) -> Result<Admitted<'a>, ApplyError> {
        let target = self.target;
        if write.is_some_and(|write| write.for_append) {
            return self.admit_blob();
        }
        let Some(write) = write.filter(|write| write.by_path.is_none()) else {
            return self.admit_at_path();
        };
        if by_key::key_path(&target.bucket.name, &write.key)? != target.path {
            return Err(Refusal::invalid(ErrorCode::Path, "the upload's path is not the path of its key").into());
        }
        if let Some(versioning) = write.assumes_versioning {
            attributes::check_assumption(&target.settings, versioning)?;
        }
        let Some(id) = write.multipart_id else {
            let cause = match write {
                Write { from_form: true, .. } => Cause::Form,
                Write { from_copy: true, .. } => Cause::Copy,
                _ => Cause::Unspecified,
            };
            return Ok(self.admit_object(&write.key, write.origin())?.with_cause(cause));
        };
        if !(1..=PARTS_MAX).contains(&write.part_number) {
            return Err(Refusal::invalid(ErrorCode::Part, format!("part numbers are 1 to {PARTS_MAX}")).into());
        }
        let upload = multipart::find(target.at.tables, target.bucket.id, &write.key, id)?;
        let others = OtherNames::default();
        let charges = target.charges_of_part(&upload, write.part_number)?;
        let editor = self.check(Target::Nothing, 1, &others, &charges)?;
        Ok(Admitted {
            editor,
            destination: Destination::Part(Box::new(upload), write.part_number),
            others,
            charges,
            sees_replaced: false,
            may_need_room: self.may_need_room(),
        })
    }

    /// A blob changes no name, so only its patch has to respect leases.
    fn admit_blob(&self) -> Result<Admitted<'a>, ApplyError> {
        let editor = self.target.admit(Leases::Exempt, &[])?;
        let charges = self.target.charges_of_blob()?;
        self.target.check_room(self.quota, self.new.size_bytes, &charges, self.new.size_bytes)?;
        editor.allow_purge_of_entries(check_more_entries(editor.at, self.entries, 1), 1)?;
        Ok(Admitted {
            editor,
            destination: Destination::Blob,
            others: OtherNames::default(),
            charges,
            sees_replaced: false,
            may_need_room: self.may_need_room(),
        })
    }

    pub(crate) fn admit_at_path(&self) -> Result<Admitted<'a>, ApplyError> {
        let found = self.target.lookup()?;
        let slot = self.target.slot()?;
        let others = self.target.admit_other_names(self.new.replacement)?;
        others.check_restrictions()?;
        let replaced = slot.as_ref().map_or_else(|| found.target(), Slot::target);
        let mut charges = slot.as_ref().map(|slot| self.charges_at(slot)).transpose()?.unwrap_or_default();
        charges.merge(others.charges()?);
        let editor = self.check(replaced, found.new_entry_count(), &others, &charges)?;
        let slot = slot.ok_or_else(|| Refusal::is_a_directory(self.target.path.as_str()))?;
        Ok(Admitted {
            editor,
            destination: Destination::File(slot),
            others,
            charges,
            sees_replaced: self.target.permit.sees_entry,
            may_need_room: self.may_need_room(),
        })
    }

    /// The caller must have the right to write `key`.
    pub(crate) fn admit_at_key(&self, key: &str) -> Result<Admitted<'a>, ApplyError> {
        let slot = by_key::slot_for_write(self.target.at.tables, self.target.caller, &self.target.bucket, key)?;
        let others = OtherNames::default();
        let charges = self.charges_at(&slot)?;
        let editor = self.check(slot.target(), slot.parents.len() + 1, &others, &charges)?;
        Ok(Admitted {
            editor,
            destination: Destination::File(slot),
            others,
            charges,
            sees_replaced: self.target.permit.sees_entry,
            may_need_room: self.may_need_room(),
        })
    }

    /// Like [`Candidate::admit_at_key`]. With an `origin`, the version is imported.
    pub(crate) fn admit_object(&self, key: &str, origin: Option<&Origin>) -> Result<Admitted<'a>, ApplyError> {
        let Some(origin) = origin else { return self.admit_at_key(key) };
        let slot = by_key::slot_for_write(self.target.at.tables, self.target.caller, &self.target.bucket, key)?;
        let import = self.target.plan_import(&slot, origin)?;
        let others = OtherNames::default();
        let is_earlier = matches!(origin.position, Some(Position::OlderThan(_)));
        let charges = if is_earlier { Charges::default() } else { self.charges_at(&slot)? };
        let editor = match is_earlier {
            true => self.check(Target::Nothing, 1, &others, &charges)?,
            false => self.check(slot.target(), slot.parents.len() + 1, &others, &charges)?,
        };
        Ok(Admitted {
            editor,
            destination: Destination::Import(slot, Box::new(import)),
            others,
            charges,
            sees_replaced: true,
            may_need_room: self.may_need_room(),
        })
    }

    fn charges_at(&self, slot: &Slot) -> rusqlite::Result<Charges> {
        // The outcome of a patch reveals the size of its file anyway.
        let sees_replaced = self.target.permit.sees_entry || matches!(self.new.basis, Basis::Patch(_));
        self.target.charges_at(slot, self.new.size_bytes, sees_replaced, self.new.former)
    }

    fn check(
        &self,
        replaced: Target,
        new_entries: usize,
        others: &OtherNames<'_>,
        charges: &Charges,
    ) -> Result<Editor<'a>, ApplyError> {
        let NewVersion { size_bytes, condition, credit, disposal, replacement, basis, former: _ } = self.new;
        let path = self.target.path.as_str();
        let mut editor = self.target.admit_entry()?.with_disposal(disposal);
        if let Target::File(id) = replaced {
            editor.difference = basis.compare(editor.at.tables, id, replacement.map(|it| it.target))?;
        }
        let difference = editor.difference.as_ref();
        let quota = others.quota_without(self.quota, difference)?;
        let quota = self.target.quota_without(quota, &replaced, disposal, difference)?;
        if !self.target.permit.sees_entry {
            check_blind_condition(path, condition, &replaced)?;
        }
        let of_all_names = size_bytes.saturating_mul(1 + others.count() as u64);
        let charged_bytes = match credit {
            Credit::Nothing | Credit::Reserved(_) => of_all_names,
            Credit::Parts => 0,
            Credit::Blob(bytes) => of_all_names.saturating_sub(bytes),
        };
        check_publication(&Publication { path, target: replaced, condition })?;
        self.target.check_room(quota, charged_bytes, charges, size_bytes)?;
        let more = new_entries + others.count();
        editor.allow_purge_of_entries(check_more_entries(editor.at, self.entries, more), more)?;
        Ok(editor)
    }

    fn may_need_room(&self) -> bool {
        self.quota.is_limited() || self.entries >= self.target.at.entries_max / 2
    }
}

impl Admitted<'_> {
    pub(crate) fn with_cause(self, cause: Cause) -> Self {
        Self { editor: self.editor.with_cause(cause), ..self }
    }

    /// Returns `None` for a part of a multipart upload, and for a blob.
    pub(super) const fn slot(&self) -> Option<&Slot> {
        match &self.destination {
            Destination::File(slot) | Destination::Import(slot, _) => Some(slot),
            Destination::Part(..) | Destination::Blob => None,
        }
    }

    /// The origin to store, if the version was admitted as an import.
    pub(crate) fn origin(&self) -> Option<&Origin> {
        match &self.destination {
            Destination::Import(_, import) => Some(&import.origin),
            Destination::File(_) | Destination::Part(..) | Destination::Blob => None,
        }
    }

    /// Refuses a version whose `id` was assigned before its key imported a version with the same id.
    pub(crate) fn check_id(&self, id: VersionId) -> Result<(), ApplyError> {
        if let Destination::File(slot) = &self.destination
            && self.editor.keeps_history()
            && version_id::find_imported(self.editor.at.tables, &self.editor.bucket, slot, &id.to_string())?.is_some()
        {
            let message = format!("an imported version of {} has the id {id} of this upload", slot.path());
            return Err(Refusal::new(Kind::Conflict, ErrorCode::UploadAborted, message).hint("upload it again").into());
        }
        Ok(())
    }

    /// Whether a mount discards the version that this one replaces.
    pub(crate) const fn is_rewrite(&self) -> bool {
        self.editor.disposal.discarded.is_some()
    }

    /// Stores `row` as the current version of its names, as a part or as a blob. Purges trash if it has exceeded a
    /// limit.
    pub(crate) fn store(self, row: &Version) -> rusqlite::Result<()> {
        let Self { editor, destination, others, may_need_room, .. } = self;
        let given = editor.give_to_owner(row)?;
        let row = given.as_ref().unwrap_or(row);
        match destination {
            Destination::File(slot) => {
                let row = arrival::prepare(editor.at.tables, row, &slot)?;
                editor.insert(&row)?;
                others.replace_versions(&editor, &slot, &row)?;
            }
            Destination::Import(slot, import) => editor.import_version(&slot, row, &import)?,
            Destination::Part(upload, number) => {
                editor.insert(row)?;
                upload.add_part(editor.at.tables, number, row.id, editor.at.now)?;
            }
            Destination::Blob => {
                editor.insert(row)?;
                blob::await_patch(editor.at.tables, row, editor.at.now)?;
            }
        }
        if may_need_room {
            editor.purge(&editor.purge_scope()?).make_room()?;
        }
        Ok(())
    }
}
