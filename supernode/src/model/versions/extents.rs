//! Versions that consist of the content of other versions: server-side copies, multipart uploads and patches.
//!
//! An extent refers to the whole content of a *blob*, an ordinary version. Clusters, replication and tiers therefore
//! see only ordinary versions.
//!
//! Invariant (P6): a blob is not released while an extent refers to it. A blob referenced only by extents is
//! *retained*. Quotas count the size of every version except retained ones, so shared bytes count once for each file.

use common::ids::VersionId;
use common::lifecycle::Version as State;
use proto::objects::PARTS_MAX;
use raft_server::row::{self, TableRow, amount, sql};
use rusqlite::Connection;

use crate::core::attributes::origin_of_copy;
use crate::model::buckets::bucket;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::patches::member::{self, Member};
use crate::model::patches::ranges::Span;
use crate::model::patches::{base, blob};
use crate::model::snapshots::held;
use crate::model::trash::trash_item;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;
use crate::model::versions::version::{self, Version};

const TABLES: AddedAt = AddedAt(old_levels::OBJECTS);

raft_server::row! {
    #[derive(Clone, Copy, Debug)]
    pub(crate) struct Extent in extents {
        /// The version or multipart upload that this extent belongs to.
        pub(crate) version: VersionId = version_id,
        pub(crate) number: u32,
        pub(crate) blob: VersionId = blob_id,
        pub(crate) start_bytes: u64,
    }
}

/// Up to `limit` extents of `version` after the number `after`.
pub(crate) fn after(tables: &Connection, version: VersionId, after: u32, limit: u32) -> rusqlite::Result<Vec<Extent>> {
    let query = "SELECT * FROM extents WHERE version_id = ?1 AND number > ?2 ORDER BY number LIMIT ?3";
    TABLES.all(tables, query, (sql(version), after, limit))
}

/// Up to `limit` extents of `version` before the number `before`, nearest first.
pub(crate) fn before(
    tables: &Connection,
    version: VersionId,
    before: u32,
    limit: u32,
) -> rusqlite::Result<Vec<Extent>> {
    let query = "SELECT * FROM extents WHERE version_id = ?1 AND number < ?2 ORDER BY number DESC LIMIT ?3";
    row::all(tables, query, (sql(version), before, limit))
}

/// The extent that refers to `blob` in the oldest version or multipart upload that has one.
pub(crate) fn oldest_of_blob(tables: &Connection, blob: VersionId) -> rusqlite::Result<Option<Extent>> {
    row::first(tables, "SELECT * FROM extents WHERE blob_id = ?1 ORDER BY version_id LIMIT 1", [sql(blob)])
}

pub(crate) fn all(tables: &Connection, version: VersionId) -> rusqlite::Result<Vec<Extent>> {
    after(tables, version, 0, u32::MAX)
}

/// The extent of `version` that contains `offset`.
pub(crate) fn at(tables: &Connection, version: VersionId, offset: u64) -> rusqlite::Result<Extent> {
    let query = "SELECT * FROM extents WHERE version_id = ?1 AND start_bytes <= ?2
                 ORDER BY start_bytes DESC, number DESC LIMIT 1";
    row::one(tables, query, (sql(version), sql(offset)))
}

/// Makes the new version `copy` share the content of `source`. Returns the row to insert for `copy`.
pub(crate) fn share(tables: &Connection, source: &Version, mut copy: Version) -> rusqlite::Result<Version> {
    let mut base = None;
    let mut patches = Span::EMPTY;
    if let Some(member) = member::of_version(tables, source)? {
        let below = Member { version: copy.id, is_released: false, ..member }.add(tables)?;
        base = Some(version::referenced(tables, below.version)?);
        patches = Span { chain: member.chain, after: below.sequence, last: member.sequence };
    }
    let stored = base.as_ref().unwrap_or(source);
    let shared = match stored.extent_count() {
        0 => vec![Extent { version: copy.id, number: 1, blob: stored.id, start_bytes: 0 }],
        _ => all(tables, stored.id)?,
    };
    if stored.extent_count() == 0 {
        held::review(tables, stored.id)?;
    }
    shared.into_iter().try_for_each(|extent| Extent { version: copy.id, ..extent }.insert(tables))?;
    let of_source = source.attributes();
    let attributes = copy.metadata.0.attributes.get_or_insert_default();
    attributes.origin = origin_of_copy(&of_source).filter(|_| attributes.digests == of_source.digests);
    attributes.parts = of_source.parts;
    attributes.patch_digest = of_source.patch_digest;
    attributes.extents = stored.extent_count().max(1) + add_appended(tables, copy.id, patches)?;
    Ok(Version { state: State::Published, cluster: ClusterNumber::NONE, trash_id: 0, ..copy })
}

/// Gives `version` an extent for each blob that `patches` append, and returns their number. Readers find these blobs
/// through the patches, so the extents may overlap others.
pub(in crate::model) fn add_appended(tables: &Connection, version: VersionId, patches: Span) -> rusqlite::Result<u32> {
    let appended = blob::of_span(tables, patches)?;
    for (number, it) in (PARTS_MAX + 1..).zip(&appended) {
        Extent { version, number, blob: it.blob, start_bytes: it.range.start }.insert(tables)?;
    }
    Ok(appended.len() as u32)
}

/// Replaces the extents of `version` with the whole of `blob`, and the blobs of the `patches` on top of it.
pub(in crate::model) fn replace(
    tables: &Connection,
    version: VersionId,
    blob: VersionId,
    patches: Span,
) -> rusqlite::Result<()> {
    release(tables, version)?;
    Extent { version, number: 1, blob, start_bytes: 0 }.insert(tables)?;
    let count = 1 + add_appended(tables, version, patches)?;
    let row = version::referenced(tables, version)?;
    if row.extent_count() == count {
        return Ok(());
    }
    let mut metadata = row.metadata.0.clone();
    metadata.attributes.get_or_insert_default().extents = count;
    version::set_metadata(tables, &row, metadata)
}

/// Deletes one extent, and returns its blob.
pub(crate) fn take(tables: &Connection, version: VersionId, number: u32) -> rusqlite::Result<Option<VersionId>> {
    let statement = "DELETE FROM extents WHERE version_id = ?1 AND number = ?2 RETURNING blob_id";
    row::first(tables, statement, (sql(version), number))
}

/// Deletes the extents of `version`, and returns them.
pub(crate) fn take_all(tables: &Connection, version: VersionId) -> rusqlite::Result<Vec<Extent>> {
    let extents = all(tables, version)?;
    row::execute(tables, "DELETE FROM extents WHERE version_id = ?1", [sql(version)])?;
    Ok(extents)
}

/// Whether an extent or a chain of patches refers to `blob`.
pub(crate) fn is_shared(tables: &Connection, blob: VersionId) -> rusqlite::Result<bool> {
    Ok(TABLES.one(tables, "SELECT EXISTS (SELECT 1 FROM extents WHERE blob_id = ?1)", [sql(blob)])?
        || base::of_version(tables, blob)?.is_some()
        || blob::is_appended(tables, blob)?)
}

/// Keeps `blob`, which must be in the trashed state, for the extents that refer to it.
pub(crate) fn retain(tables: &Connection, blob: &Version) -> rusqlite::Result<()> {
    version::set_trash_id(tables, blob.id, 0)?;
    row::execute(tables, "INSERT INTO retained_versions (version_id) VALUES (?1)", [sql(blob.id)])?;
    bucket::charge(tables, blob.bucket, -amount(blob.size_bytes)?, 0)
}

/// Deletes the extents of a released version. Retained blobs that lose their last extent become due for release.
pub(crate) fn release(tables: &Connection, version: VersionId) -> rusqlite::Result<()> {
    take_all(tables, version)?.into_iter().try_for_each(|extent| review_retained(tables, extent.blob))
}

/// Makes `blob` due for release, if it is retained and nothing refers to it.
pub(in crate::model) fn review_retained(tables: &Connection, blob: VersionId) -> rusqlite::Result<()> {
    let statement = "DELETE FROM retained_versions WHERE version_id = ?1";
    if !is_shared(tables, blob)? && tables.prepare_cached(statement)?.execute([sql(blob)])? > 0 {
        let row = version::referenced(tables, blob)?;
        bucket::charge(tables, row.bucket, amount(row.size_bytes)?, 0)?;
        trash_item::schedule_release(tables, row.bucket, blob)?;
    }
    Ok(())
}
