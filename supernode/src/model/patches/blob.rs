//! Appends whose bytes a cluster stores, so that only their commits pass through the supernodes.
//!
//! The writer uploads a *blob*, which waits in the trash without a path. A patch then takes it from there. In
//! `patches`, that patch is a range of zeros, so it overrides earlier patches like any other.
//!
//! Once a fold has copied a blob, its patch names the result of the fold instead. The blob is then released, and the
//! readers of superseded versions find its bytes at the same offsets in that result.
//!
//! Invariant (P6, P8): a blob is in the trash, from which it soon expires, or it is retained while a patch has it.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use common::ids::{BucketId, DirectoryId, UserId, VersionId};
use common::time::ClusterTime;
use proto::mounts::v1::AppendedBlob;
use raft_server::row::{self, Column, FromRow, NUMBER_MAX, sql};
use rangemap::RangeMap;
use rusqlite::{Connection, Row};

use super::chain::{PENDING_BYTES_MAX, Position};
use super::ranges::Span;
use crate::model::trash::trash_item::{self, Origin, TrashRetention};
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;
use crate::model::versions::version::{self, Version};

const TABLES: AddedAt = AddedAt(old_levels::APPENDED_BLOBS);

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
    pub(crate) sequence: u64,
    pub(crate) blob: VersionId,
    /// The position of the appended bytes in the file.
    pub(crate) range: Range<u64>,
    /// `blob` is the result of a later fold. It begins at the start of the file, and has other bytes too.
    pub(crate) is_folded: bool,
}

impl Appended {
    pub(crate) const fn length(&self) -> u64 {
        self.range.end - self.range.start
    }

    /// Whether no later patch has changed the appended bytes. `written` is a result of [`Span::written`].
    pub(super) fn is_intact(&self, written: &RangeMap<u64, u64>) -> bool {
        written.get_key_value(&self.range.start) == Some((&self.range, &self.patch))
    }
}

impl FromRow for Appended {
    fn from_row(row: &Row<'_>) -> rusqlite::Result<Self> {
        Ok(Self {
            patch: u64::read(row, 0)?,
            sequence: u64::read(row, 1)?,
            blob: VersionId::read(row, 2)?,
            range: u64::read(row, 3)?..u64::read(row, 4)?,
            is_folded: bool::read(row, 5)?,
        })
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

pub(crate) fn any_waiting(tables: &Connection, bucket: BucketId, now: ClusterTime) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM trash WHERE bucket_id = ?1 AND due_millis > ?2 AND name = ?3)";
    row::one(tables, query, (sql(bucket), sql(now), WAITING))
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
    let query = "SELECT patch_id, b.sequence, version_id, start_bytes, end_bytes,
                        EXISTS (SELECT 1 FROM versions v
                                WHERE v.version_id = b.version_id AND size_bytes > end_bytes - start_bytes)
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

/// Replaces the blobs of `span` with `folded`, which has the content at the end of `span`, and returns them. A blob
/// stays if a later patch has changed its bytes.
pub(super) fn replace_with_fold(
    tables: &Connection,
    span: Span,
    folded: VersionId,
) -> rusqlite::Result<BTreeSet<VersionId>> {
    let mut appended = of_span(tables, span)?;
    let end = appended.iter().map(|it| it.range.end).max().unwrap_or(0);
    let written = span.written(tables, 0..end)?;
    appended.retain(|it| it.is_intact(&written));
    for copied in &appended {
        let statement = "UPDATE patch_blobs SET version_id = ?3 WHERE chain_id = ?1 AND sequence = ?2";
        row::execute(tables, statement, (sql(span.chain), sql(copied.sequence), sql(folded)))?;
    }
    Ok(appended.iter().map(|it| it.blob).collect())
}

/// The bytes that the blobs of `span` append.
pub(crate) fn appended_bytes(tables: &Connection, span: Span) -> rusqlite::Result<u64> {
    Ok(of_span(tables, span)?.iter().map(Appended::length).sum())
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
