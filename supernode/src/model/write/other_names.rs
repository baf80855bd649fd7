//! Extends a mount's write to the other names of a hard-linked file.
//!
//! Invariant (P9): every name passes the checks of a write to that name before anything is written. A refusal never
//! reveals a name that the caller may not see.

use common::error::Kind;
use proto::error::ErrorCode;
use proto::mounts::v1 as wire;
use proto::names_log::v1 as log;
use proto::objects::v1::Attributes;
use proto::rights::Rights;
use raft_server::row::{TableRow, unreadable};
use rusqlite::Connection;

use crate::core::difference::Difference;
use crate::core::directory_quota::Charges;
use crate::core::node::NameIn;
use crate::core::publication::Target;
use crate::core::quota::Quota;
use crate::core::refusal::Refusal;
use crate::model::counter;
use crate::model::error::{ApplyError, split_refusal};
use crate::model::names::file_name::{self, FileName};
use crate::model::names::slot::Slot;
use crate::model::names::tree::PathLookup;
use crate::model::names::{arrival, inode};
use crate::model::versions::extents;
use crate::model::versions::version::Version;
use crate::model::write::author::Authorized;
use crate::model::write::editor::Editor;
use crate::model::write::growth::Derivation;
use crate::model::write::set_metadata::entry_growth;

/// A mount's request to replace a version. It decides the disposal at each name.
#[derive(Clone, Copy)]
pub(crate) struct Replacement<'a> {
    pub(crate) target: &'a wire::Target,
    pub(crate) derivation: Derivation,
}

/// The admitted names of a file, apart from the one that a request has addressed.
#[derive(Default)]
pub(crate) struct OtherNames<'a> {
    live: Vec<OtherName<'a>>,
    /// The names in deleted directories keep their content, and become separate files.
    deleted: Vec<FileName>,
}

struct OtherName<'a> {
    name: FileName,
    target: Authorized<'a>,
    editor: Editor<'a>,
    slot: Slot,
    current: Version,
}

impl<'a> Authorized<'a> {
    /// The row of the file at the path, if that has been renamed or linked.
    pub(crate) fn file_name(&self) -> rusqlite::Result<Option<FileName>> {
        let PathLookup::File { directory, .. } = self.lookup()? else { return Ok(None) };
        file_name::at(self.at.tables, NameIn { directory, name: self.path.name().unwrap_or_default() })
    }

    /// Checks the rights and the leases at the other names of the addressed file.
    pub(crate) fn admit_other_names(&self, asked: Option<Replacement<'_>>) -> Result<OtherNames<'a>, ApplyError> {
        let tables = self.at.tables;
        let mut names = OtherNames::default();
        let Some(number) = self.number else { return Ok(names) };
        let Some(own) = self.file_name()?.filter(|own| own.number == number) else { return Ok(names) };
        for name in own.others(tables)? {
            let Some(path) = name.path(tables)? else {
                names.deleted.push(name);
                continue;
            };
            let target = split_refusal(self.authorize_other(path, Rights::WRITE))?;
            let target = target.ok().filter(|it| it.permit.sees_entry).ok_or_else(|| self.refuse_other_name())?;
            let current = name.version(tables)?;
            let mut editor = target.admit_entry()?;
            if let Some(asked) = asked {
                let at_name = self.target_at_other_name(asked.target, &current)?;
                editor = editor.with_disposal(target.disposal_for(&at_name, asked.derivation)?);
            }
            let slot = target.slot()?.ok_or_else(|| unreadable("a name has no file"))?;
            names.live.push(OtherName { name, target, editor, slot, current });
        }
        Ok(names)
    }

    fn refuse_other_name(&self) -> Refusal {
        let message = format!("{} has a hard link that you may not write", self.path);
        Refusal::new(Kind::Denied, ErrorCode::Denied, message)
            .hint("replace the file instead of changing it in place")
            .mark_denied(self.path.as_str())
    }

    /// What a request says about the version at this path also applies to `copy`, the version at another name.
    fn target_at_other_name(&self, asked: &wire::Target, copy: &Version) -> rusqlite::Result<wire::Target> {
        let mut target = asked.clone();
        if let PathLookup::File { version, .. } = self.lookup()? {
            let discarded = target.replaced.as_mut().map(|disposal| &mut disposal.discard_version);
            for id in discarded.into_iter().chain([&mut target.continued_version]).filter(|id| **id == version.get()) {
                *id = copy.id.get();
            }
        }
        Ok(target)
    }

    /// Changes the metadata of `row`, which is the version at this path, and of the versions at its other names.
    pub(crate) fn edit_all_names(
        &self,
        row: &Version,
        edit: impl Fn(&mut log::MetadataList),
    ) -> Result<(), ApplyError> {
        let slot = self.slot()?.ok_or_else(|| unreadable("a file has no name"))?;
        let place = NameIn { directory: slot.above, name: &slot.name };
        let editor = self.admit_entry()?;
        let others = self.admit_other_names(None)?;
        let change = |row: &Version| {
            let mut metadata = row.metadata.0.clone();
            edit(&mut metadata);
            metadata
        };
        let rows = others.live.iter().map(|other| &other.current).chain([row]);
        editor.check_entries(rows.map(|row| entry_growth(&row.metadata.0, &change(row))).sum())?;
        editor.set_file_metadata(&slot, row, change(row))?;
        others.separate_deleted(self.at.tables)?;
        for OtherName { slot, editor, current, .. } in &others.live {
            editor.set_file_metadata(slot, current, change(current))?;
        }
        match self.file_name()? {
            Some(name) if self.number.is_none() => Ok(name.continue_alone(self.at, place)?),
            _ => Ok(()),
        }
    }
}

impl OtherNames<'_> {
    pub(crate) const fn count(&self) -> usize {
        self.live.len()
    }

    pub(super) fn check_restrictions(&self) -> Result<(), ApplyError> {
        self.live.iter().try_for_each(|other| Ok(other.target.restrictions()?.check_name(&other.target.path)?))
    }

    /// Like `Authorized::quota_without`, for the versions at these names.
    pub(crate) fn quota_without(&self, quota: Quota, edit: Option<&Difference>) -> rusqlite::Result<Quota> {
        self.live.iter().try_fold(quota, |quota, other| {
            other.target.quota_without(quota, &Target::File(other.current.id), other.editor.disposal, edit)
        })
    }

    /// The charges of a new version at these names.
    pub(crate) fn charges(&self) -> rusqlite::Result<Charges> {
        let mut charges = Charges::default();
        for other in &self.live {
            charges.merge(other.target.charges_at(&other.slot, u64::MAX, true, None)?);
        }
        Ok(charges)
    }

    /// Makes the inserted version `row` current at `slot`, and a copy of it at each of these names.
    pub(super) fn replace_versions(self, editor: &Editor<'_>, slot: &Slot, row: &Version) -> rusqlite::Result<()> {
        let tables = editor.at.tables;
        let cause = editor.cause;
        let difference = editor.difference.as_ref();
        self.separate_deleted(tables)?;
        for OtherName { editor, slot, current, .. } in &self.live {
            let mut copy = Version { id: counter::next_upload_id(tables)?.version(), ..row.clone() };
            // S3 sets these for one key.
            let Attributes { headers, tags, .. } = current.attributes();
            copy.metadata.0.attributes = Some(Attributes { headers, tags, ..row.attributes() });
            copy.metadata.0.inode = Some(inode::of_version(row));
            let copy = extents::share(tables, row, copy)?;
            editor.insert(&copy)?;
            difference.map(|it| editor.record_edit(current.id, copy.id, it)).transpose()?;
            arrival::record_file(tables, &copy, slot.current, editor.wall_millis)?;
            slot.link(tables, editor.vacate(slot)?, copy.id)?;
            editor.clone().with_cause(cause).record_write(slot, copy.id)?;
        }
        slot.current.zip(difference).map(|(old, it)| editor.record_edit(old, row.id, it)).transpose()?;
        // The other names have no rows at this point, so this one keeps its number.
        editor.link(slot, row)?;
        self.live.iter().try_for_each(|other| other.name.insert(tables))
    }

    fn separate_deleted(&self, tables: &Connection) -> rusqlite::Result<()> {
        self.deleted.iter().try_for_each(|name| name.separate(tables))
    }
}
