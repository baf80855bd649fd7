//! Creates directories.

use consensus::level_of_tables;
use prost::Message;
use proto::changes::v1::change::Kind as ChangeKind;
use proto::mounts::v1::Inode;
use proto::names_log::v1 as log;

use crate::core::metadata::entry_weight;
use crate::core::node::NameIn;
use crate::core::refusal::Refusal;
use crate::core::update;
use crate::model::buckets::kv_store;
use crate::model::error::ApplyError;
use crate::model::levels;
use crate::model::names::inode;
use crate::model::names::tree::{self, PathLookup};
use crate::model::write::author::Authorized;
use crate::model::write::editor::Editor;

impl Editor<'_> {
    /// Creates a mount's directory under the unused name `place`.
    pub(crate) fn make_directory_at(
        &self,
        place: NameIn<'_>,
        entries: Vec<log::Metadata>,
        inode: Inode,
    ) -> Result<(), ApplyError> {
        let tables = self.at.tables;
        kv_store::require_file_bucket(tables, &self.bucket)?;
        let metadata =
            log::MetadataList { explicit: entries.is_empty(), entries, ..Default::default() }.encode_to_vec();
        self.check_entries(entry_weight(metadata.len() as u64) as usize)?;
        self.touch(place.directory)?;
        let id = tree::create_directory(tables, &self.bucket, place, self.wall_millis, &metadata)?;
        inode::insert_directory(tables, id, inode)?;
        self.record_directory(ChangeKind::Created, id)?;
        self.make_room_for_entries()?;
        Ok(self.end_leases()?)
    }

    /// Creates a directory and its missing parents. An existing directory is not an error: its metadata is replaced if
    /// there are `entries`.
    pub(crate) fn make_directory(
        &self,
        target: &Authorized<'_>,
        mut entries: Vec<log::Metadata>,
    ) -> Result<(), ApplyError> {
        let at = self.at;
        kv_store::require_file_bucket(at.tables, &self.bucket)?;
        let found = target.lookup()?;
        if let PathLookup::Directory(id) = found
            && !entries.is_empty()
            && level_of_tables(at.tables)? >= levels::SAFEGUARDS
        {
            entries = update::keep_directory_access(&entries, &tree::metadata(at.tables, id)?.entries)?;
        }
        let metadata = log::MetadataList { entries, ..log::MetadataList::default() };
        let weight = entry_weight(metadata.encoded_len() as u64);
        let (directory, created) = match found {
            PathLookup::Directory(id) => {
                if !metadata.entries.is_empty() {
                    let (_, before) = tree::bucket_and_weight(at.tables, id)?;
                    self.check_entries(weight.saturating_sub(before) as usize)?;
                    self.record_directory(ChangeKind::Attributes, id)?;
                }
                (id, 0)
            }
            PathLookup::File { .. } => return Err(Refusal::not_a_directory(target.path.as_str()).into()),
            PathLookup::BelowFile(file) => return Err(Refusal::not_a_directory(&file).into()),
            PathLookup::Nothing { above, missing } => {
                self.check_entries(missing.len() + weight as usize - 1)?;
                self.touch(above)?;
                self.record_new_directories(above, &missing)?;
                (tree::create_directories(at.tables, self.bucket.id, above, &missing, self.wall_millis)?, missing.len())
            }
        };
        if !metadata.entries.is_empty() {
            inode::touch_metadata(at, directory, self.wall_millis, inode::time_in(&metadata.entries))?;
            tree::set_metadata(at.tables, directory, metadata)?;
        }
        if level_of_tables(at.tables)? >= levels::STABLE_KEYS {
            (0..created.max(1)).try_fold(directory, |id, _| {
                tree::make_explicit(at.tables, id)?;
                tree::parent_of(at.tables, id)
            })?;
        }
        self.make_room_for_entries()?;
        Ok(self.end_leases()?)
    }
}
