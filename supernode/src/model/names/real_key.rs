//! Keeps the key of a file when a command names the file by its path.
//!
//! Invariant (P13): an alias never becomes a key. These functions need feature level `STABLE_KEYS`.

use common::ids::VersionId;
use common::path::RemotePath;
use proto::objects::key_of_path;
use rusqlite::Connection;
use service::row::unreadable;

use crate::model::buckets::bucket::Bucket;
use crate::model::names::history;
use crate::model::names::slot::Slot;
use crate::model::names::tree::{self, PathLookup};
use crate::model::trash::trashed_keys;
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

/// Whether a restore to `path` makes a file and a directory collide, and an alias may resolve that. Only a file that
/// was written through S3 gets an alias, because other files are known by their paths. `restored` is `None` for a
/// directory.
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
    file.map_or(Ok(false), |id| Ok(version::referenced(tables, id)?.is_object()))
}
