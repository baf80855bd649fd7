//! Rows of sealed uploads whose publication waits for copies in other clusters.

use common::ids::{BucketId, Digest, UploadId, VersionId};
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::model::clusters::backlog;
use crate::model::clusters::location::{self, Location};
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::REPLICATION);

raft_server::row! {
    #[derive(Clone, Copy, Debug)]
    pub(crate) struct HeldUpload in held_uploads {
        pub(crate) id: VersionId = version_id,
        pub(crate) bucket: BucketId = bucket_id,
        pub(crate) size_bytes: u64,
        pub(crate) digest: Digest,
    }
}

pub(crate) fn find(tables: &Connection, upload: UploadId) -> rusqlite::Result<Option<HeldUpload>> {
    TABLES.first(tables, "SELECT * FROM held_uploads WHERE version_id = ?1", [sql(upload)])
}

/// Up to 10,000 held uploads.
pub(crate) fn all(tables: &Connection) -> rusqlite::Result<Vec<UploadId>> {
    let query = "SELECT version_id FROM held_uploads WHERE version_id > 0 ORDER BY version_id LIMIT 10000";
    TABLES.all(tables, query, [])
}

/// Transfers the locations of a held upload to the published `version`. `upload` and `version` differ if the upload
/// moved an inline file to a cluster.
pub(crate) fn publish(tables: &Connection, upload: UploadId, version: VersionId) -> rusqlite::Result<()> {
    take(tables, upload)?.into_iter().try_for_each(|found| location::set(tables, Location { version, ..found }))
}

/// Releases the copies of a held upload that has failed (P8). The upload's own cluster reclaims the original when it
/// learns the outcome.
pub(crate) fn discard(tables: &Connection, upload: UploadId) -> rusqlite::Result<()> {
    let mut copies = take(tables, upload)?.into_iter().filter(|found| found.stored_as != upload.version());
    copies.try_for_each(|copy| location::release(tables, copy))
}

/// Deletes the rows of all held uploads, and releases none of their copies.
pub(crate) fn forget_all(tables: &Connection) -> rusqlite::Result<()> {
    loop {
        let page = all(tables)?;
        if page.is_empty() {
            return Ok(());
        }
        page.into_iter().try_for_each(|upload| take(tables, upload).map(drop))?;
    }
}

/// Deletes all rows of `upload` if it is held, and returns its locations.
fn take(tables: &Connection, upload: UploadId) -> rusqlite::Result<Vec<Location>> {
    let Some(held) = find(tables, upload)? else {
        return Ok(Vec::new());
    };
    row::execute(tables, "DELETE FROM held_uploads WHERE version_id = ?1", [sql(held.id)])?;
    backlog::remove(tables, held.id)?;
    let locations = location::rows(tables, held.id)?;
    locations.iter().try_for_each(|found| location::remove(tables, *found))?;
    Ok(locations)
}
