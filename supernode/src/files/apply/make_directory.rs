//! Creates a directory and its missing parents. An existing directory is not an error: its metadata is replaced if the
//! command has any.

use common::ids::DirectoryId;
use common::path::RemotePath;
use consensus::level_of_tables;
use prost::Message;
use proto::names_log::v1 as log;
use proto::rights::Rights;

use crate::core::metadata::entry_weight;
use crate::core::refusal::Refusal;
use crate::core::update;
use crate::model::access::rules::Permit;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::Bucket;
use crate::model::buckets::kv_store;
use crate::model::error::ApplyError;
use crate::model::fields::{authorized_path, check_entries};
use crate::model::levels;
use crate::model::mounts::lease;
use crate::model::names::inode;
use crate::model::names::tree::{self, PathLookup};

pub(crate) fn apply(at: ApplyContext<'_>, command: log::MakeDirectory) -> Result<log::Done, ApplyError> {
    let (path, Permit { bucket, .. }) = authorized_path(at, command.caller, &command.path, Rights::WRITE)?;
    create(at, &bucket, &path, command.metadata, command.wall_millis).map(|_| log::Done {})
}

/// The caller must be allowed to write at `path`.
pub(crate) fn create(
    at: ApplyContext<'_>,
    bucket: &Bucket,
    path: &RemotePath,
    mut entries: Vec<log::Metadata>,
    wall_millis: u64,
) -> Result<DirectoryId, ApplyError> {
    kv_store::require_file_bucket(at.tables, bucket)?;
    let expired = lease::check(at, path.as_str())?;
    let found = tree::lookup(at.tables, bucket, path)?;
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
                check_entries(at, bucket.owner, weight.saturating_sub(before) as usize)?;
            }
            (id, 0)
        }
        PathLookup::File { .. } => return Err(Refusal::not_a_directory(path.as_str()).into()),
        PathLookup::BelowFile(file) => return Err(Refusal::not_a_directory(&file).into()),
        PathLookup::Nothing { above, missing } => {
            check_entries(at, bucket.owner, missing.len() + weight as usize - 1)?;
            inode::touch(at, above, wall_millis)?;
            (tree::create_directories(at.tables, bucket.id, above, &missing, wall_millis)?, missing.len())
        }
    };
    if !metadata.entries.is_empty() {
        inode::touch_metadata(at, directory, wall_millis, inode::time_in(&metadata.entries))?;
        tree::set_metadata(at.tables, directory, metadata)?;
    }
    if level_of_tables(at.tables)? >= levels::STABLE_KEYS {
        (0..created.max(1)).try_fold(directory, |id, _| {
            tree::make_explicit(at.tables, id)?;
            tree::parent_of(at.tables, id)
        })?;
    }
    expired.end(at.tables)?;
    Ok(directory)
}
