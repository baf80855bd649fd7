//! Keeps the key of a file when a command names the file by its path.
//!
//! Invariant (P13): an alias never becomes a key. These functions need feature level `STABLE_KEYS`.

use common::ids::VersionId;
use common::path::RemotePath;
use consensus::level_of_tables;
use proto::objects::v1::VersioningState;
use proto::objects::{key_of_path, path_of_key, remainder_of_alias};
use proto::rights::Rights;
use raft_server::row::unreadable;
use rusqlite::Connection;

use crate::core::node::Content;
use crate::core::permission::Caller;
use crate::model::access::rules;
use crate::model::buckets::bucket::Bucket;
use crate::model::buckets::settings;
use crate::model::names::history;
use crate::model::names::slot::Slot;
use crate::model::names::tree::{self, PathLookup};
use crate::model::trash::trashed_keys;
use crate::model::upgrade::old_levels;
use crate::model::versions::version::{self, Version};

/// The key of `row`, which is the file at `path`, or went from there to the history or the trash.
pub(crate) fn of_version(
    tables: &Connection,
    bucket: &Bucket,
    path: &RemotePath,
    row: &Version,
) -> rusqlite::Result<String> {
    if bucket.view.is_live() && row.trash_id != 0 {
        return Ok(with_rest(path, trashed_keys::rest(tables, row.trash_id)?));
    }
    if bucket.view.is_live()
        && let Some(record) = history::by_version(tables, row.id)?
    {
        return Ok(record.key);
    }
    let slot = Slot::of_path_in(tables, bucket.view, path, tree::lookup(tables, bucket, path)?)?;
    Ok(slot.map_or_else(|| key_of_path(path), |slot| slot.key))
}

/// The key of the file at `path`. `rest` is set if the file's name is an alias.
pub(crate) fn with_rest(path: &RemotePath, rest: Option<String>) -> String {
    let (key, name) = (key_of_path(path), path.name().unwrap_or_default());
    match rest {
        Some(rest) => format!("{}{rest}", key.strip_suffix(name).unwrap_or_default()),
        None => key,
    }
}

/// The key for which the unused name `path` would be the alias, if `caller` has `right` to that key (P9).
pub(crate) fn of_former_alias(
    tables: &Connection,
    caller: Caller,
    path: &RemotePath,
    right: Rights,
) -> rusqlite::Result<Option<String>> {
    let Some(rest) = path.name().and_then(remainder_of_alias) else { return Ok(None) };
    let key = with_rest(path, Some(rest));
    let Ok(of_key) = path_of_key(path.bucket().unwrap_or_default(), &key) else { return Ok(None) };
    let is_allowed = level_of_tables(tables)? >= old_levels::SAFEGUARDS
        && rules::rights(tables, caller.with_public(false), &of_key)?.contains(right);
    Ok(is_allowed.then_some(key))
}

/// Whether a restore to `path` makes a file and a directory collide, and an alias may resolve that. A file gets an
/// alias if it was written through S3, or its bucket keeps a history by key. Other files are known only by their paths.
/// `restored` is `None` for a directory.
pub(crate) fn collides_with_object(
    tables: &Connection,
    bucket: &Bucket,
    path: &RemotePath,
    restored: Option<VersionId>,
) -> rusqlite::Result<bool> {
    let file = match tree::lookup(tables, bucket, path)? {
        PathLookup::Directory(id) => restored.filter(|_| id != bucket.directory),
        PathLookup::File { version, .. } => restored.is_none().then_some(version),
        PathLookup::BelowFile(file) => {
            return collides_with_object(tables, bucket, &file.parse().map_err(unreadable)?, None);
        }
        PathLookup::Nothing { .. } => None,
    };
    let Some(id) = file else { return Ok(false) };
    let has_history = level_of_tables(tables)? >= old_levels::SAFEGUARDS
        && settings::of_bucket(tables, bucket.id)?.versioning() != VersioningState::Off;
    Ok(has_history || version::referenced(tables, id)?.is_object())
}

/// Whether `content` of a snapshot may return to `path`, which is now below a file.
pub(crate) fn may_return_below_file(
    tables: &Connection,
    bucket: &Bucket,
    path: &RemotePath,
    content: Content,
) -> rusqlite::Result<bool> {
    Ok(content.version().is_some()
        && level_of_tables(tables)? >= old_levels::SAFEGUARDS
        && collides_with_object(tables, bucket, path, content.version())?)
}
