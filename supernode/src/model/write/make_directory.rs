//! Creates directories.

use common::ids::DirectoryId;
use consensus::level_of_tables;
use prost::Message;
use proto::access_rule::stored;
use proto::changes::v1::change::Kind as ChangeKind;
use proto::mounts::v1::Inode;
use proto::names::v1::ExistingDirectory;
use proto::names_log::v1 as log;
use raft_server::row::unreadable;

use crate::core::metadata::entry_weight;
use crate::core::node::NameIn;
use crate::core::refusal::Refusal;
use crate::core::{posix, update};
use crate::model::buckets::kv_store;
use crate::model::error::ApplyError;
use crate::model::names::inode;
use crate::model::names::tree::{self, PathLookup};
use crate::model::upgrade::old_levels;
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
        inode::insert_directory(self.at, id, inode)?;
        self.record_directory(ChangeKind::Created, id)?;
        self.make_room_for_entries()?;
        Ok(self.end_leases()?)
    }

    /// Creates a directory and its missing parents. An existing directory is not an error.
    pub(crate) fn make_directory(
        &self,
        target: &Authorized<'_>,
        mut written: Vec<log::Metadata>,
        existing: ExistingDirectory,
    ) -> Result<(), ApplyError> {
        let at = self.at;
        kv_store::require_file_bucket(at.tables, &self.bucket)?;
        let found = target.lookup()?;
        // A time among the kept entries is only the last one that was set.
        let sets_time = inode::time_in(&written).is_some();
        if let PathLookup::Directory(id) = found
            && existing != ExistingDirectory::Replace
        {
            let current = update::to_map(&tree::metadata(at.tables, id)?.entries);
            written = update::to_log(stored::of_existing_directory(existing, current, update::to_map(&written)))?;
        }
        let entries = self.entries_of_directory(&found, written)?;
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
                let id = tree::create_directories(at.tables, self.bucket.id, above, &missing, self.wall_millis)?;
                self.pass_access_down(above, tree::parent_of(at.tables, id)?)?;
                (id, missing.len())
            }
        };
        if !metadata.entries.is_empty() {
            let modified_nanos = inode::time_in(&metadata.entries).filter(|_| sets_time);
            inode::touch_metadata(at, directory, self.wall_millis, modified_nanos)?;
            tree::set_metadata(at.tables, directory, metadata)?;
        }
        if level_of_tables(at.tables)? >= old_levels::STABLE_KEYS {
            (0..created.max(1)).try_fold(directory, |id, _| {
                tree::make_explicit(at.tables, id)?;
                tree::parent_of(at.tables, id)
            })?;
        }
        self.make_room_for_entries()?;
        Ok(self.end_leases()?)
    }

    /// The entries to store for the directory at `found`. Empty if it keeps those that it has.
    fn entries_of_directory(
        &self,
        found: &PathLookup,
        written: Vec<log::Metadata>,
    ) -> Result<Vec<log::Metadata>, ApplyError> {
        let tables = self.at.tables;
        let stored = |id| tree::metadata(tables, id).map(|metadata| metadata.entries);
        Ok(match *found {
            PathLookup::Nothing { above, .. } if self.has_posix_access()? => {
                posix::normalize(&posix::of_new_directory(&written, &stored(above)?)?)?
            }
            PathLookup::Directory(_) if written.is_empty() => written,
            PathLookup::Directory(id) if self.has_posix_access()? => {
                posix::keep_directory_access(&written, &stored(id)?)?
            }
            PathLookup::Directory(id) if level_of_tables(tables)? >= old_levels::SAFEGUARDS => {
                update::keep_directory_access(&written, &stored(id)?)?
            }
            _ => written,
        })
    }

    /// Gives the owner and the default ACL of `above` to the new directories that lead from it to `innermost`.
    pub(super) fn pass_access_down(&self, above: DirectoryId, innermost: DirectoryId) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        if innermost == above || !self.has_posix_access()? {
            return Ok(());
        }
        // The limit on the names of an ACL keeps these entries within the limit on metadata.
        let entries = posix::of_new_directory(&[], &tree::metadata(tables, above)?.entries).map_err(unreadable)?;
        let metadata = log::MetadataList { entries, inherited: true, ..log::MetadataList::default() };
        let mut id = innermost;
        while id != above && !metadata.entries.is_empty() {
            tree::set_metadata(tables, id, metadata.clone())?;
            id = tree::parent_of(tables, id)?;
        }
        Ok(())
    }
}
