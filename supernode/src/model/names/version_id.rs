//! Translates the version ids of S3 into version numbers.
//!
//! Invariant: an id selects only the version that shows it. An imported id may look like a version number, so the
//! number of a version with an imported id selects nothing. Otherwise a repeated deletion could hit a second version.

use common::ids::VersionId;
use proto::objects::UNKNOWN_VERSION;
use rusqlite::Connection;

use crate::model::buckets::bucket::Bucket;
use crate::model::names::slot::Slot;
use crate::model::names::{history, imported};

/// The version or delete marker of `slot` that has the imported `id`.
pub(crate) fn find_imported(
    tables: &Connection,
    bucket: &Bucket,
    slot: &Slot,
    id: &str,
) -> rusqlite::Result<Option<VersionId>> {
    if bucket.view.is_live()
        && let Some(found) = imported::find(tables, bucket.id, &slot.key, id)?
    {
        return Ok(Some(found));
    }
    let current = slot.current.map(|current| bucket.view.version(tables, current)).transpose()?;
    Ok(current.filter(|row| row.origin().is_some_and(|origin| origin.version_id == id)).map(|row| row.id))
}

/// The version number that a request means by its fields `version` and `version_id`.
pub(crate) fn resolve(
    tables: &Connection,
    bucket: &Bucket,
    slot: &Slot,
    version: Option<u64>,
    id: &str,
) -> rusqlite::Result<Option<u64>> {
    if id.is_empty() {
        return Ok(version);
    }
    if let Some(found) = find_imported(tables, bucket, slot, id)? {
        return Ok(Some(found.get()));
    }
    let number = version.unwrap_or(UNKNOWN_VERSION);
    let shows_other_id = bucket.view.is_live()
        && match history::select(tables, bucket.id, slot, Some(number))? {
            Some(selected) => !selected.imported_id(tables, slot)?.is_empty(),
            None => false,
        };
    Ok(Some(if shows_other_id { UNKNOWN_VERSION } else { number }))
}
