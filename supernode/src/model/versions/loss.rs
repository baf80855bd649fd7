//! Rows of the blobs that no location can deliver. All functions work at every feature level, except [`set`], [`page`]
//! and the totals.

use common::ids::VersionId;
use consensus::level_of_tables;
use proto::loss::v1 as wire;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::refusal::Refusal;
use crate::model::counter::LOSS_CHANGES;
use crate::model::error::ApplyError;
use crate::model::levels;
use crate::model::snapshots::lost;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::LOST_CONTENT);

const EXAMINED_MAX: u32 = 10_000;

/// Why no location can deliver a blob, worst first. `loss.proto` describes the variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    Retired,
    Missing,
    Damaged,
    Offline,
}
raft_server::coded_column!(Cause { Retired = 1, Missing = 2, Damaged = 3, Offline = 4 });

impl Cause {
    /// False if the content may return by itself. Only reports show such a blob.
    pub(crate) const fn is_loss(self) -> bool {
        !matches!(self, Self::Offline)
    }

    /// The value of [`proto::metadata::LOST`], which audit records contain too.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Retired => "retired",
            Self::Missing => "missing",
            Self::Damaged => "damaged",
            Self::Offline => "offline",
        }
    }

    pub(crate) const fn from_wire(cause: wire::Cause) -> Option<Self> {
        match cause {
            wire::Cause::Unspecified => None,
            wire::Cause::Retired => Some(Self::Retired),
            wire::Cause::Missing => Some(Self::Missing),
            wire::Cause::Damaged => Some(Self::Damaged),
            wire::Cause::Offline => Some(Self::Offline),
        }
    }

    pub(crate) const fn to_wire(cause: Option<Self>) -> wire::Cause {
        match cause {
            None => wire::Cause::Unspecified,
            Some(Self::Retired) => wire::Cause::Retired,
            Some(Self::Missing) => wire::Cause::Missing,
            Some(Self::Damaged) => wire::Cause::Damaged,
            Some(Self::Offline) => wire::Cause::Offline,
        }
    }

    /// The state of a blob after a finding. A loss lasts until the content is readable: after a restore onto other
    /// machines, the former disks look merely offline.
    pub(crate) fn next(recorded: Option<Self>, found: Option<Self>) -> Option<Self> {
        if found == Some(Self::Offline) { recorded.or(found) } else { found }
    }
}

/// Whether any blob is lost or offline.
pub(crate) fn exists(tables: &Connection) -> rusqlite::Result<bool> {
    Ok(!page(tables, VersionId::new(0), 1)?.is_empty())
}

pub(crate) fn of_blob(tables: &Connection, blob: VersionId) -> rusqlite::Result<Option<Cause>> {
    let query = "SELECT cause FROM losses WHERE version_id = ?1";
    TABLES.first(tables, query, [sql(blob)])
}

/// The worst loss among the blobs of a version or of a multipart upload. Ignores offline blobs.
pub(crate) fn of_version(tables: &Connection, id: VersionId) -> rusqlite::Result<Option<Cause>> {
    if !exists(tables)? {
        return Ok(None);
    }
    let query = "SELECT min(cause) FROM extents e CROSS JOIN losses l ON l.version_id = e.blob_id
                 WHERE e.version_id = ?1";
    let shared: Option<Cause> = row::one(tables, query, [sql(id)])?;
    Ok(of_blob(tables, id)?.or(shared).filter(|cause| cause.is_loss()))
}

/// Errors: `Corrupt`: the content of the version `id`, which is at `path`, is lost.
pub(crate) fn require_content(tables: &Connection, id: VersionId, path: &str) -> Result<(), ApplyError> {
    if of_version(tables, id)?.is_some() { Err(Refusal::content_lost(path).into()) } else { Ok(()) }
}

/// Makes all mounts check the files that they have cached.
pub(crate) fn announce_change(tables: &Connection) -> rusqlite::Result<()> {
    if level_of_tables(tables)? >= levels::ANNOUNCED_LOSSES { LOSS_CHANGES.add(tables, 1) } else { Ok(()) }
}

pub(crate) fn clear(tables: &Connection, blob: VersionId) -> rusqlite::Result<()> {
    let statement = "DELETE FROM losses WHERE version_id = ?1";
    TABLES.execute(tables, statement, [sql(blob)])
}

pub(crate) fn set(tables: &Connection, blob: VersionId, size_bytes: u64, cause: Cause) -> rusqlite::Result<()> {
    clear(tables, blob)?;
    let statement = "INSERT INTO losses (version_id, cause, size_bytes) VALUES (?1, ?2, ?3)";
    row::execute(tables, statement, (sql(blob), sql(cause), sql(size_bytes)))
}

pub(crate) fn page(tables: &Connection, after: VersionId, limit: u32) -> rusqlite::Result<Vec<VersionId>> {
    let query = "SELECT version_id FROM losses WHERE version_id > ?1 ORDER BY version_id LIMIT ?2";
    TABLES.all(tables, query, (sql(after), limit))
}

/// Like [`totals`], without the blobs whose files were all replaced or deleted, because someone has dealt with those.
/// A file inside a deleted directory or a snapshot still counts, and so do all blobs beyond the first [`EXAMINED_MAX`].
pub(crate) fn open_totals(tables: &Connection) -> rusqlite::Result<(u64, u64)> {
    let query = "SELECT l.version_id, l.size_bytes, l.cause < ?1
                     AND (v.trash_id != 0 OR EXISTS (SELECT 1 FROM retained_versions WHERE version_id = l.version_id))
                     AND NOT EXISTS (SELECT 1 FROM extents e LEFT JOIN versions r ON r.version_id = e.version_id
                                     WHERE e.blob_id = l.version_id AND coalesce(r.trash_id, 0) = 0
                                     AND NOT EXISTS (SELECT 1 FROM retained_versions WHERE version_id = e.version_id))
                 FROM losses l CROSS JOIN versions v USING (version_id) WHERE l.version_id > 0
                 ORDER BY l.version_id LIMIT ?2";
    let (mut blobs, mut bytes) = totals(tables)?;
    for (blob, size, is_deleted) in
        row::all::<(VersionId, u64, bool)>(tables, query, (sql(Cause::Offline), EXAMINED_MAX))?
    {
        if is_deleted && !lost::is_needed(tables, blob)? {
            (blobs, bytes) = (blobs.saturating_sub(1), bytes.saturating_sub(size));
        }
    }
    Ok((blobs, bytes))
}

/// The number and the bytes of the lost blobs.
pub(crate) fn totals(tables: &Connection) -> rusqlite::Result<(u64, u64)> {
    let query = "SELECT coalesce(sum(versions), 0), coalesce(sum(bytes), 0) FROM loss_totals WHERE cause < ?1";
    row::one(tables, query, [sql(Cause::Offline)])
}
