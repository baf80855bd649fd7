//! Adds a hard link to a file, and decides what becomes of the version at a removed one.

use common::error::Kind;
use common::ids::VersionId;
use consensus::level_of_tables;
use proto::error::ErrorCode;
use proto::mounts::LINKS_MAX;
use proto::objects::v1::Attributes;
use raft_server::row::TableRow;

use crate::core::node::NameIn;
use crate::core::publication::Condition;
use crate::core::refusal::Refusal;
use crate::model::counter;
use crate::model::error::ApplyError;
use crate::model::fields::exists;
use crate::model::mounts::place;
use crate::model::names::file_name::{self, FileName, LinkCounter};
use crate::model::names::slot::Slot;
use crate::model::names::tree::PathLookup;
use crate::model::names::{inode, linked};
use crate::model::upgrade::old_levels;
use crate::model::versions::version::{self, Version};
use crate::model::versions::{extents, loss};
use crate::model::write::author::Authorized;
use crate::model::write::editor::Disposal;
use crate::model::write::new_version::NewVersion;

/// A patch copies the extents of a multipart file for each of its names. This bounds that work (P10).
pub(crate) const EXTENTS_OF_ALL_NAMES_MAX: u32 = 32 * LINKS_MAX;

/// A hard link that was added.
pub(crate) struct NewLink {
    pub(crate) version: VersionId,
    pub(crate) other_names: u32,
}

impl Authorized<'_> {
    /// Gives the addressed file the further name `target`.
    pub(crate) fn add_link(&self, target: &Authorized<'_>, time_nanos: i64) -> Result<NewLink, ApplyError> {
        let tables = self.at.tables;
        let PathLookup::File { directory, version } = self.lookup()? else {
            return Err(place::absent(&self.path).into());
        };
        let source = version::referenced(tables, version)?;
        if Some(inode::of_version(&source).number) != self.number {
            return Err(place::absent(&self.path).into());
        }
        let PathLookup::Nothing { above, .. } = target.lookup()? else {
            return Err(exists(target.path.as_str()).into());
        };
        if self.bucket.id != target.bucket.id {
            let message = format!("{} and {} are in different buckets", self.path, target.path);
            return Err(Refusal::invalid(ErrorCode::OtherBucket, message).into());
        }
        loss::require_content(tables, version, self.path.as_str())?;
        let known = self.file_name()?;
        let place = NameIn { directory, name: self.path.name().unwrap_or_default() };
        let name = known.clone().unwrap_or_else(|| FileName::new(&source, place, self.caller));
        let evicted = self.find_room_for_link(&name, &source)?;
        let source_editor = self.admit_entry()?;
        let condition = Condition { if_absent: true, ..Condition::default() };
        let new = NewVersion { size_bytes: source.size_bytes, condition, ..NewVersion::default() };
        let admitted = target.offer(new)?.admit_at_path()?;
        let Attributes { digests, headers, tags, .. } = source.attributes();
        let attributes = Attributes { digests, headers, tags, ..Attributes::default() };
        let mut metadata = target.build_metadata(source.metadata.0.entries.clone(), Some(attributes))?;
        metadata.0.inode = Some(inode::of_version(&source));

        source_editor.end_leases()?;
        evicted.map(|name| name.separate(tables)).transpose()?;
        if known.is_none() {
            name.insert(tables)?;
        }
        let name = FileName { file: linked::mark(tables, place, name.file)?, ..name };
        let id = counter::next_upload_id(tables)?.version();
        admitted.store(&extents::share(tables, &source, Version { id, metadata, ..source.clone() })?)?;
        let other_names = LinkCounter::default().count(tables, &name)?.names;
        let own_number = inode::derive(id.get());
        let new_place = NameIn { directory: above, name: target.path.name().unwrap_or_default() };
        FileName { own_number, changed_nanos: time_nanos, user: self.caller.id, key: self.caller.key, ..name }
            .insert_at(tables, new_place)?;
        file_name::touch(self.at, new_place)?;
        Ok(NewLink { version: id, other_names })
    }

    /// Checks that the file may have another name. At the limit, returns a name in a deleted directory to make room.
    fn find_room_for_link(&self, name: &FileName, row: &Version) -> Result<Option<FileName>, ApplyError> {
        let tables = self.at.tables;
        if name.is_ambiguous(tables)? {
            let message = format!("another file with hard links has the inode number of {}", self.path);
            return Err(Refusal::new(Kind::Conflict, ErrorCode::TooManyLinks, message).hint("copy the file").into());
        }
        let names_max = LINKS_MAX.min(EXTENTS_OF_ALL_NAMES_MAX / row.extent_count().max(1));
        let others = name.others(tables)?;
        if others.len() + 1 < names_max as usize {
            return Ok(None);
        }
        for other in others {
            if other.path(tables)?.is_none() {
                return Ok(Some(other));
            }
        }
        let message = format!("{} already has {names_max} names", self.path);
        Err(Refusal::new(Kind::Conflict, ErrorCode::TooManyLinks, message).hint("copy the file").into())
    }

    /// The disposal for the removal of `name`, if the file keeps another name. As after a rename, only a key that has a
    /// history keeps the version.
    ///
    /// An open file may be based on this version even if it was opened under another name, so the trash keeps the
    /// version for mounts that may need it. One whose content the other names share stays readable without that.
    pub(crate) fn disposal_of_link(
        &self,
        name: &FileName,
        slot: &Slot,
        is_open: bool,
    ) -> rusqlite::Result<Option<Disposal>> {
        let tables = self.at.tables;
        let is_redundant = self.settings.object_lock.is_none()
            && LinkCounter::default().count(tables, name)?.names > 1
            && !self.has_history(slot)?;
        if !is_redundant {
            return Ok(None);
        }
        let mut disposal = Disposal { discarded: slot.current, ..Disposal::default() };
        if level_of_tables(tables)? >= old_levels::REMOVED_LINKS
            && let Some(row) = self.file()?
            && !extents::is_shared(tables, row.id)?
        {
            disposal.is_open = is_open;
            disposal.is_shared = self.other_mount_may_need(row)?;
        }
        Ok(Some(disposal))
    }
}
