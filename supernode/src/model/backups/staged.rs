//! Decides which unreferenced versions are recoverable files, and holds them until all clusters have listed theirs.

use common::ids::{Digest, VersionId};
use proto::backup::v1::{Origin, StoredVersion};
use raft_server::recovery::{DIVERGENCE, TIMELINE, is_unconfirmed};
use raft_server::row::{self, Encoded, NUMBER_MAX, TableRow, sql, unreadable};
use rusqlite::Connection;

use crate::core::limits::VERSION_BYTES_MAX;
use crate::model::backups::{origin, recovery};
use crate::model::clusters::cluster::{self, ClusterNumber};
use crate::model::clusters::location::{self, Location};
use crate::model::counter::UPLOADS_IN_DOUBT;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;
use crate::model::versions::{loss_check, version};

raft_server::row! {
    pub(crate) struct Row in adoptions {
        stored_as: VersionId,
        cluster: ClusterNumber,
        file: VersionId = file_id,
        multipart_id: u64,
        wall_millis: u64,
        path: String,
        stored: Encoded<StoredVersion>,
    }
}

/// A version with all its copies.
pub(crate) struct Found {
    pub(crate) id: VersionId,
    pub(crate) origin: Origin,
    pub(crate) stored: StoredVersion,
    pub(crate) digest: Digest,
    /// At least one, and one per cluster. Readable ones come first.
    pub(crate) locations: Vec<Location>,
}

impl Found {
    pub(crate) fn is_readable(&self) -> bool {
        self.locations.iter().any(|location| !location.damaged)
    }

    /// The cluster for the row of the version.
    pub(crate) fn cluster(&self) -> ClusterNumber {
        self.locations.first().map_or(ClusterNumber::NONE, |first| first.cluster)
    }

    /// Runs after the row of the version is inserted.
    pub(crate) fn record_locations(&self, tables: &Connection) -> rusqlite::Result<()> {
        if !matches!(self.locations.as_slice(), [only] if only.stored_as == self.id && !only.damaged) {
            self.locations.iter().try_for_each(|place| location::set(tables, *place))?;
        }
        // The check records the file as lost if no location is readable.
        self.locations.iter().filter(|it| it.damaged).try_for_each(|it| loss_check::restart(tables, it.cluster))
    }
}

/// Whether the history that the rebuild lost may have published the version `id`. Any other version without a row was
/// deleted, and must not reappear.
pub(crate) fn is_in_doubt(tables: &Connection, id: u64) -> rusqlite::Result<bool> {
    Ok(is_unconfirmed(tables)? && is_from_lost_history(tables, id)?)
}

/// Like [`is_in_doubt`], but also after the confirmation.
pub(crate) fn is_from_lost_history(tables: &Connection, id: u64) -> rusqlite::Result<bool> {
    // The point at which diverged histories have parted is unknown, so all earlier ids count until the confirmation.
    let is_lost = id < DIVERGENCE.get(tables)? || (UPLOADS_IN_DOUBT.get(tables)?..TIMELINE.get(tables)?).contains(&id);
    Ok(is_lost && version::by_id(tables, VersionId::new(id))?.is_none())
}

/// Whether `stored` is the content of a file that the rebuild lost.
pub(crate) fn is_recoverable(
    tables: &Connection,
    cluster: ClusterNumber,
    stored: &StoredVersion,
) -> rusqlite::Result<bool> {
    let (origin, id) = (origin::of_stored(stored), VersionId::new(stored.id));
    let numbers = [stored.id, stored.modified_wall_millis, origin.bucket_id, origin.user_id, origin.multipart_id];
    let is_valid = numbers.iter().all(|number| *number <= NUMBER_MAX)
        && stored.size <= VERSION_BYTES_MAX
        && Digest::try_from(stored.digest.as_ref()).is_ok();
    // Content without a path may be that of an inline file, which was moved to the cluster.
    let inline = "SELECT EXISTS (SELECT 1 FROM versions WHERE digest = ?1 AND cluster = 0)";
    Ok(is_valid
        && stored.published
        && is_in_doubt(tables, origin.version)?
        && !recovery::is_referenced(tables, cluster, id)?
        && !recovery::is_being_released(tables, cluster, id)?
        && !(origin.path.is_empty() && row::one::<bool>(tables, inline, [stored.digest.as_ref()])?))
}

pub(crate) fn add(tables: &Connection, cluster: ClusterNumber, mut stored: StoredVersion) -> rusqlite::Result<()> {
    if !is_recoverable(tables, cluster, &stored)? {
        return Ok(());
    }
    let Origin { version, multipart_id, path, fold, .. } = origin::of_staged(tables, &stored)?;
    let stored_as = VersionId::new(stored.id);
    // Other files may have replaced the content between its last patch and its fold.
    if let Some(fold) = fold.filter(|fold| fold.modified_wall_millis > 0) {
        stored.modified_wall_millis = fold.modified_wall_millis;
    }
    remove(tables, stored_as)?;
    let wall_millis = stored.modified_wall_millis;
    Row { stored_as, cluster, file: VersionId::new(version), multipart_id, wall_millis, path, stored: Encoded(stored) }
        .insert(tables)
}

pub(crate) fn remove(tables: &Connection, stored_as: VersionId) -> rusqlite::Result<()> {
    AddedAt(old_levels::ADOPTION).execute(tables, "DELETE FROM adoptions WHERE stored_as = ?1", [sql(stored_as)])
}

pub(crate) fn oldest(tables: &Connection) -> rusqlite::Result<Option<VersionId>> {
    row::first(tables, "SELECT file_id FROM adoptions WHERE wall_millis >= 0 ORDER BY wall_millis, file_id LIMIT 1", [])
}

pub(crate) fn parts_of(tables: &Connection, multipart_id: u64) -> rusqlite::Result<Vec<VersionId>> {
    let query = "SELECT DISTINCT file_id FROM adoptions WHERE multipart_id = ?1 ORDER BY file_id";
    row::all(tables, query, [sql(multipart_id)])
}

pub(crate) fn has_path(tables: &Connection, path: &str) -> rusqlite::Result<bool> {
    row::one(tables, "SELECT EXISTS (SELECT 1 FROM adoptions WHERE path = ?1)", [path])
}

/// Removes the rows of the version `id`, and releases its redundant copies. Returns `None` if none is recoverable any
/// more.
pub(crate) fn take(tables: &Connection, id: VersionId) -> rusqlite::Result<Option<Found>> {
    let mut rows: Vec<Row> =
        row::all(tables, "SELECT * FROM adoptions WHERE file_id = ?1 ORDER BY stored_as", [sql(id)])?;
    rows.sort_by_key(|row| row.stored.0.unreadable);
    let mut found: Option<Found> = None;
    for Row { stored_as, cluster, stored: Encoded(stored), .. } in rows {
        remove(tables, stored_as)?;
        let is_active = cluster::by_number(tables, cluster)?.is_some_and(|cluster| !cluster.retired);
        if !is_active || !is_recoverable(tables, cluster, &stored)? {
            continue;
        }
        let origin = origin::of_staged(tables, &stored)?;
        let damaged = stored.unreadable;
        let digest = Digest::try_from(stored.digest.as_ref()).map_err(unreadable)?;
        let file = found.get_or_insert(Found { id, origin: origin.clone(), stored, digest, locations: Vec::new() });
        if file.origin.bucket_id == 0 && !origin.path.is_empty() {
            file.origin = origin;
        }
        if file.digest != digest || file.locations.iter().any(|other| other.cluster == cluster) {
            cluster::add_release(tables, cluster, stored_as)?;
        } else {
            file.locations.push(Location { version: id, cluster, stored_as, damaged });
        }
    }
    Ok(found)
}
