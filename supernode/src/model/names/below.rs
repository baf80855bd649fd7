//! Finds the keys below a directory that a move or a deletion must handle one by one. The work is bounded (P10), so
//! each function returns `None` for a tree that needs more.

use common::ids::VersionId;
use common::path::RemotePath;
use proto::objects::{key_of_path, split_key};
use rusqlite::Connection;

use crate::model::buckets::bucket::Bucket;
use crate::model::names::history;
use crate::model::names::keys::Keys;
use crate::model::names::slot::Slot;
use crate::model::versions::version;

pub(crate) const KEYS_MAX: usize = if cfg!(test) { 20 } else { 10_000 };

/// The files below `directory` whose keys have a history. Each step skips ahead in both the files and the history, so
/// the limit applies to the shorter of the two lists.
pub(crate) fn with_history(
    tables: &Connection,
    bucket: &Bucket,
    directory: &RemotePath,
) -> rusqlite::Result<Option<Vec<Slot>>> {
    let prefix = key_of_path(directory) + "/";
    let (mut keys, mut from, mut slots) = (Keys::new(tables, bucket), prefix.clone(), Vec::new());
    for _ in 0..=KEYS_MAX {
        let Some(earlier) = history::first_key(tables, bucket.id, &from)? else { return Ok(Some(slots)) };
        let Some(file) = keys.seek(&earlier)?.filter(|file| file.key.starts_with(&prefix)) else {
            return Ok(Some(slots));
        };
        if history::newest(tables, bucket.id, &file.key)?.is_some() {
            slots.push(Slot::of_key(tables, bucket, &file.key)?);
        }
        from = format!("{}\0", file.key);
    }
    Ok(None)
}

/// The keys of the directory markers at and below `directory`.
pub(crate) fn markers(
    tables: &Connection,
    bucket: &Bucket,
    directory: &RemotePath,
) -> rusqlite::Result<Option<Vec<String>>> {
    let prefix = key_of_path(directory) + "/";
    let (mut keys, mut from, mut markers) = (Keys::new(tables, bucket), prefix.clone(), Vec::new());
    for _ in 0..=KEYS_MAX {
        let Some(file) = keys.seek(&from)?.filter(|file| file.key.starts_with(&prefix)) else {
            return Ok(Some(markers));
        };
        if is_marker(tables, &file.key, file.version)? {
            markers.push(file.key.clone());
        }
        from = format!("{}\0", file.key);
    }
    Ok(None)
}

/// Whether the version `id` of `key` is a directory marker.
pub(crate) fn is_marker(tables: &Connection, key: &str, id: VersionId) -> rusqlite::Result<bool> {
    Ok(split_key(key).1.is_empty() && version::referenced(tables, id)?.size_bytes == 0)
}
