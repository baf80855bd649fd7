//! Changes the metadata of a version or directory in place.

use common::ids::{DirectoryId, VersionId};
use prost::Message;
use proto::changes::v1::change::Kind as ChangeKind;
use proto::mounts::v1::Pair;
use proto::names_log::v1 as log;

use crate::core::metadata::entry_weight;
use crate::core::posix;
use crate::model::buckets::kv_store;
use crate::model::error::ApplyError;
use crate::model::names::slot::Slot;
use crate::model::names::{file_name, inode, tree};
use crate::model::snapshots::save;
use crate::model::versions::version::{self, Version};
use crate::model::write::editor::Editor;

impl Editor<'_> {
    /// Makes the mode and the ACL of `entries` agree, after a change has `set` some of them.
    pub(crate) fn settle_access(
        &self,
        entries: Vec<log::Metadata>,
        set: &[Pair],
    ) -> Result<Vec<log::Metadata>, ApplyError> {
        Ok(if self.has_posix_access()? { posix::after_change(&entries, set)? } else { entries })
    }

    /// `row` is the current version of `slot`, or an earlier one.
    pub(crate) fn set_file_metadata(
        &self,
        slot: &Slot,
        row: &Version,
        new: log::MetadataList,
    ) -> Result<(), ApplyError> {
        self.check_entries(entry_growth(&row.metadata.0, &new))?;
        self.end_leases()?;
        if slot.current == Some(row.id) {
            save::name(self.at.tables, slot.above, &slot.name)?;
        }
        version::set_metadata(self.at.tables, row, new)?;
        Ok(self.record_attributes(slot, row.id)?)
    }

    /// Records a change of the attributes that the current version `id` has only at `slot`.
    pub(crate) fn touch_file(&self, slot: &Slot, id: VersionId) -> rusqlite::Result<()> {
        file_name::touch(self.at, slot.current_place())?;
        inode::touch_file(self.at, id)
    }

    /// Also sets the time of modification, if `modified_nanos` has one.
    pub(crate) fn set_directory_metadata(
        &self,
        id: DirectoryId,
        new: log::MetadataList,
        modified_nanos: Option<i64>,
    ) -> Result<(), ApplyError> {
        let tables = self.at.tables;
        self.check_entries(entry_growth(&tree::metadata(tables, id)?, &new))?;
        kv_store::require_file_bucket(tables, &self.bucket)?;
        self.end_leases()?;
        inode::touch_metadata(self.at, id, self.wall_millis, modified_nanos)?;
        self.record_directory(ChangeKind::Attributes, id)?;
        Ok(tree::set_metadata(tables, id, new)?)
    }
}

/// The entries that a change of metadata adds. Large metadata counts as several entries.
pub(super) fn entry_growth(old: &log::MetadataList, new: &log::MetadataList) -> usize {
    let weight = |metadata: &log::MetadataList| entry_weight(metadata.encoded_len() as u64);
    weight(new).saturating_sub(weight(old)) as usize
}
