//! Appends whose bytes a cluster stores, so that only their commits pass through the supernodes.
//!
//! The writer uploads a *blob*, which waits in the trash without a path. A patch then takes it from there. In
//! `patches`, that patch is a range of zeros, so it overrides earlier patches like any other.
//!
//! Invariant (P6, P8): a blob is in the trash, from which it soon expires, or it is retained while a patch has it.

use std::ops::Range;
use std::time::Duration;

use common::ids::{BucketId, DirectoryId, UserId, VersionId};
use common::time::ClusterTime;
use proto::mounts::v1::AppendedBlob;
use rusqlite::{Connection, Row};
use service::row::{self, Column, FromRow, NUMBER_MAX, sql};

use super::chain::{PENDING_BYTES_MAX, Position};
use super::ranges::Span;
use crate::model::added::AddedAt;
use crate::model::levels;
use crate::model::trash::trash_item::{self, Origin, TrashRetention};
use crate::model::versions::version::{self, Version};

const TABLES: AddedAt = AddedAt(levels::APPENDED_BLOBS);

/// The share of [`PENDING_BYTES_MAX`] that a blob counts. Every later version has an extent for it until the fold.
pub(crate) const BLOB_BYTES: u64 = PENDING_BYTES_MAX / 512;
/// How long a blob waits for its patch. It exceeds the time for which a client retries a busy file.
const WAIT_MAX: Duration = Duration::from_secs(15 * 60);
/// The name of a waiting blob in the trash. No file can have it.
const WAITING: &str = "/append";

/// A patch that appends a blob.
#[derive(Clone, Debug)]
pub(crate) struct Appended {
    /// The id of its row in `patches`.
    pub(crate) patch: u64,
    pub(crate) blob: VersionId,
    /// The position of the blob in the file.
    pub(crate) range: Range<u64>,
}

impl FromRow for Appended {
    fn from_row(row: &Row<'_>) -> rusqlite::Result<Self> {
        let range = u64::read(row, 2)?..u64::read(row, 3)?;
        Ok(Self { patch: u64::read(row, 0)?, blob: VersionId::read(row, 1)?, range })
    }
}

/// Lets the new version `blob` wait for its patch.
pub(crate) fn await_patch(tables: &Connection, blob: &Version, now: ClusterTime) -> rusqlite::Result<()> {
    let origin = Origin { bucket: blob.bucket, directory: DirectoryId::new(0), name: WAITING, path: "" };
    trash_item::put_version(tables, blob.id, &origin, TrashRetention { now, keep: WAIT_MAX })
}

/// The blob that `user` has uploaded to `bucket`, if it still waits. The digest proves that the caller knows its
/// content: another access key of the same user may have uploaded it (P9).
pub(crate) fn find_waiting(
    tables: &Connection,
    asked: &AppendedBlob,
    user: UserId,
    bucket: BucketId,
) -> rusqlite::Result<Option<Version>> {
    let Some(blob) = version::by_id(tables, VersionId::new(asked.version.min(NUMBER_MAX)))? else { return Ok(None) };
    let item = trash_item::by_id(tables, blob.trash_id)?;
    let is_waiting = item.is_some_and(|item| item.path.is_empty() && item.name == WAITING);
    let is_own = blob.user == user && blob.bucket == bucket && blob.has_digest(&asked.digest);
    Ok((is_waiting && is_own && blob.size_bytes > 0).then_some(blob))
}

/// Makes the blobs that wait in `bucket` due for release.
pub(crate) fn discard_waiting(tables: &Connection, bucket: BucketId, now: ClusterTime) -> rusqlite::Result<()> {
    let statement = "UPDATE trash SET due_millis = ?2 WHERE bucket_id = ?1 AND due_millis > ?2 AND name = ?3";
    TABLES.execute(tables, statement, (sql(bucket), sql(now), WAITING))
}

pub(crate) fn insert(tables: &Connection, position: Position, blob: VersionId) -> rusqlite::Result<()> {
    let statement = "INSERT INTO patch_blobs (chain_id, sequence, version_id) VALUES (?1, ?2, ?3)";
    row::execute(tables, statement, (sql(position.chain), sql(position.sequence), sql(blob)))
}

pub(crate) fn is_appended(tables: &Connection, blob: VersionId) -> rusqlite::Result<bool> {
    TABLES.one(tables, "SELECT EXISTS (SELECT 1 FROM patch_blobs WHERE version_id = ?1)", [sql(blob)])
}

/// The blobs of `span`, oldest first.
pub(crate) fn of_span(tables: &Connection, span: Span) -> rusqlite::Result<Vec<Appended>> {
    if span.is_empty() {
        return Ok(Vec::new());
    }
    let query = "SELECT patch_id, version_id, start_bytes, end_bytes
                 FROM patch_blobs b CROSS JOIN patches USING (chain_id, sequence)
                 WHERE b.chain_id = ?1 AND b.sequence > ?2 AND b.sequence <= ?3 ORDER BY b.sequence";
    TABLES.all(tables, query, (sql(span.chain), sql(span.after), sql(span.last)))
}

/// Gives the chain `target`, which has a copy of the patches of `span`, their blobs too.
pub(crate) fn copy(tables: &Connection, span: Span, target: u64) -> rusqlite::Result<()> {
    let statement = "INSERT INTO patch_blobs (chain_id, sequence, version_id)
                     SELECT ?4, sequence, version_id FROM patch_blobs
                     WHERE chain_id = ?1 AND sequence > ?2 AND sequence <= ?3 ORDER BY sequence";
    if span.is_empty() {
        return Ok(());
    }
    TABLES.execute(tables, statement, (sql(span.chain), sql(span.after), sql(span.last), sql(target)))
}

/// Deletes the rows of `span`, and returns their blobs. Call this before the patches are removed.
pub(super) fn take(tables: &Connection, span: Span) -> rusqlite::Result<Vec<Appended>> {
    let appended = of_span(tables, span)?;
    if !appended.is_empty() {
        let statement = "DELETE FROM patch_blobs WHERE chain_id = ?1 AND sequence > ?2 AND sequence <= ?3";
        row::execute(tables, statement, (sql(span.chain), sql(span.after), sql(span.last)))?;
    }
    Ok(appended)
}

/// The space that the patches of `span` count against [`PENDING_BYTES_MAX`].
pub(crate) fn pending_bytes(tables: &Connection, span: Span) -> rusqlite::Result<u64> {
    Ok(span.bytes(tables)? + of_span(tables, span)?.len() as u64 * BLOB_BYTES)
}
