//! Restores one item from the trash, or a part of a deleted directory. The target is the original path or another path
//! in the same bucket. Creates missing parents.

use common::error::Kind;
use common::ids::DirectoryId;
use common::lifecycle::VersionEvent;
use common::path::RemotePath;
use consensus::level_of_tables;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::objects::key_of_copy;
use proto::rights::Rights;

use crate::core::node::Content;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::{by_key, rules};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::Bucket;
use crate::model::buckets::{kv_store, restrictions};
use crate::model::error::ApplyError;
use crate::model::fields::{caller, check_entries, parse_path};
use crate::model::levels;
use crate::model::mounts::lease;
use crate::model::names::slot::{self, Slot};
use crate::model::names::tree::{self, PathLookup};
use crate::model::names::{inode, real_key, subtree_totals};
use crate::model::trash::trash_merge::{self, Merge};
use crate::model::trash::trash_part::{self, Part};
use crate::model::trash::{deadline, purge, trash_item, trashed_keys};
use crate::model::versions::version;

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::RestoreTrash) -> Result<log::Restored, ApplyError> {
    let caller = caller(at, command.caller)?;
    let item = visible_item(at, caller, command)?;
    let from = if command.part.is_empty() { &item.path } else { &command.part };
    let part = match command.part.is_empty() {
        true => None,
        false => {
            let from = parse_path(from)?;
            Some(trash_part::find(at.tables, &item, &from)?.ok_or_else(|| Refusal::no_path(&from))?)
        }
    };
    let to = parse_path(if command.to.is_empty() { from } else { &command.to })?;
    let bucket = rules::authorize(at.tables, caller, &to, Rights::WRITE)?.bucket;
    if to.as_str() != from {
        // Restoring to another path needs the same rights as a move.
        rules::authorize(at.tables, caller, &parse_path(from)?, Rights::READ.union(Rights::DELETE))?;
    }
    if bucket.id != item.bucket {
        kv_store::require_file_bucket(at.tables, &bucket)?;
        let message = format!("{} was in another bucket than {to}", item.path);
        return Err(Refusal::invalid(ErrorCode::OtherBucket, message).into());
    }
    let expired = lease::check_tree(at, to.as_str())?;
    let content = part.as_ref().map_or_else(|| item.content(), |part| Ok(part.content))?;
    purge::admit_restore(at, &bucket, content)?;
    match content {
        Content::Directory(id) => subtree_totals::check_move(at.tables, id, &to)??,
        Content::Version(_) => restrictions::of(at.tables, bucket.id)?.check_name(&to)?,
    }
    let key = target_key(at, &bucket, (&parse_path(from)?, &to), content, part.as_ref())?;
    let slot = match (&key, tree::lookup(at.tables, &bucket, &to)?) {
        (Some(key), _) => by_key::authorize_key(at.tables, caller, &bucket, key)?,
        (None, PathLookup::BelowFile(file)) => return Err(Refusal::not_a_directory(&file).into()),
        (None, PathLookup::File { .. }) => return Err(already_exists(&to)),
        (None, mut found) => {
            if let PathLookup::Directory(existing) = found {
                merge(at, content, existing, &to, command.wall_millis)?;
                found = tree::lookup(at.tables, &bucket, &to)?;
            }
            Slot::of_path(at.tables, &to, found)?.ok_or_else(|| already_exists(&to))?
        }
    };
    if matches!(content, Content::Version(_)) && slot.current.is_some() {
        return Err(already_exists(&parse_path(&slot.path())?));
    }
    check_entries(at, bucket.owner, slot.parents.len())?;
    expired.end(at.tables)?;
    for directory in part.iter().map(|part| part.parent).chain([slot.above]) {
        inode::touch(at, directory, command.wall_millis)?;
    }
    let parent = slot.make_parents(at.tables, &bucket, command.wall_millis)?;
    let path = match content {
        Content::Version(id) => {
            match &part {
                // A file inside a deleted directory is still in the published state.
                Some(part) => tree::unlink(at.tables, part.parent, &part.name)?,
                None => version::transition(at.tables, id, VersionEvent::Restore, 0)?,
            }
            inode::revive(at, id, None, command.wall_millis)?;
            slot.link(at.tables, parent, id).map(|()| slot.path())?
        }
        Content::Directory(id) => {
            let name = to.name().unwrap_or_default();
            slot::free_for_directory(at.tables, parent, name)?;
            tree::move_directory(at.tables, id, parent, name).map(|()| to.to_string())?
        }
    };
    match part {
        None => trash_item::remove(at.tables, item.id)?,
        Some(part) if to.as_str() == from => trash_merge::record(at.tables, part.parent, parent, slot.parents.len())?,
        Some(_) => {}
    }
    Ok(log::Restored { path })
}

/// The key to restore `content` to, if the path `to` is an alias, or collides with an S3 object.
fn target_key(
    at: ApplyContext<'_>,
    bucket: &Bucket,
    (from, to): (&RemotePath, &RemotePath),
    content: Content,
    part: Option<&Part>,
) -> rusqlite::Result<Option<String>> {
    if level_of_tables(at.tables)? < levels::STABLE_KEYS {
        return Ok(None);
    }
    let (file, rest) = match (content, part) {
        (Content::Directory(_), _) => (None, None),
        (Content::Version(id), Some(part)) => (Some(id), slot::key_of_alias(at.tables, part.parent, &part.name)?),
        (Content::Version(id), None) => {
            (Some(id), trashed_keys::rest(at.tables, version::referenced(at.tables, id)?.trash_id)?)
        }
    };
    let key = real_key::with_rest(from, rest);
    if from == to && real_key::collides_with_object(at.tables, bucket, to, file)? {
        return Ok(Some(key));
    }
    let is_below_file = matches!(tree::lookup(at.tables, bucket, to)?, PathLookup::BelowFile(_));
    Ok(key_of_copy(&key, from, to).filter(|_| !is_below_file))
}

/// The trash item that `command` names, if `caller` may list the item or the requested part of it.
fn visible_item(
    at: ApplyContext<'_>,
    caller: Caller,
    command: &log::RestoreTrash,
) -> Result<trash_item::Item, ApplyError> {
    let missing = || Refusal::no_trash(command.trash_id);
    let item = deadline::restorable(at.tables, command.trash_id, at.now)?.ok_or_else(missing)?;
    let wanted = match parse_path(&command.part) {
        Ok(part) if trash_part::find(at.tables, &item, &part)?.is_some() => part,
        _ => item.original_path()?,
    };
    match rules::rights(at.tables, caller, &wanted)?.contains(Rights::LIST) {
        true => Ok(item),
        false => Err(missing().mark_denied(wanted.as_str()).into()),
    }
}

/// Moves the entries of the directory `existing` into the restored directory `content`, and removes `existing`. This is
/// allowed only if an earlier partial restore created `existing` as a substitute for `content`.
fn merge(
    at: ApplyContext<'_>,
    content: Content,
    existing: DirectoryId,
    to: &RemotePath,
    wall_millis: u64,
) -> Result<(), ApplyError> {
    match content {
        Content::Directory(id)
            if level_of_tables(at.tables)? >= levels::TRASH_PARTS
                && trash_merge::recreated(at.tables, id)? == Some(existing) =>
        {
            Ok(Merge::plan(at.tables, id, existing, to)??.run(at, wall_millis)?)
        }
        Content::Directory(_) | Content::Version(_) => Err(already_exists(to)),
    }
}

fn already_exists(path: &RemotePath) -> ApplyError {
    let refusal = Refusal::new(Kind::Conflict, ErrorCode::Exists, format!("{path} exists already"));
    refusal.hint("restore it under another path").into()
}
