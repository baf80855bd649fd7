//! Prepares rolled-back tables for a new timeline, and compares them with the contents of a cluster.

use common::ids::VersionId;
use common::lifecycle::Session;
use common::time::ClusterTime;
use consensus::{DivergenceContext, RebuildContext, level_of_tables};
use proto::backup::v1::StoredVersion;
use raft_server::counter::Counter;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::model::backups::origin;
use crate::model::buckets::kv_store;
use crate::model::changes::feed;
use crate::model::clusters::cluster::{self, ClusterNumber};
use crate::model::clusters::{cache_rule, held, location, scan};
use crate::model::counter::{
    self, AUDIT, BUCKET, LOCATIONS_IN_DOUBT, REVOCATION, SIGNING_KEY, TRASH, UPLOAD, UPLOADS_CLOSED, UPLOADS_IN_DOUBT,
    USER,
};
use crate::model::mounts::registration;
use crate::model::safeguard::grace;
use crate::model::upgrade::old_levels;
use crate::model::uploads::session::{self, End};
use crate::model::uploads::{lost, moves};
use crate::model::versions::{loss_check, version};

/// Rows that one page examines.
const PAGE_ROWS: u32 = 500;
pub(crate) const DIGEST_INDEX: &str = "CREATE INDEX IF NOT EXISTS versions_by_digest ON versions (digest)";
/// The counters whose values are known outside the group.
const IDS: [Counter; 10] = [
    UPLOAD.row(),
    UPLOADS_CLOSED.row(),
    USER,
    BUCKET,
    TRASH.row(),
    SIGNING_KEY,
    REVOCATION,
    AUDIT.row(),
    counter::TIER_POLICY,
    counter::TIER_VERIFY,
];

pub(crate) fn start_timeline(tables: &Connection, at: &RebuildContext) -> rusqlite::Result<()> {
    let first = at.timeline.get();
    let mut in_doubt = UPLOADS_CLOSED.get(tables)? + 1;
    if raft_server::recovery::is_unconfirmed(tables)? {
        in_doubt = in_doubt.min(UPLOADS_IN_DOUBT.get(tables)?);
    }
    // The lost history may have published and acknowledged a held upload, and its copies may be all that is left of it.
    // The confirmation adopts them (P6).
    held::forget_all(tables)?;
    UPLOADS_IN_DOUBT.set(tables, abort_open_uploads(tables, at.now)?.into_iter().fold(in_doubt, u64::min))?;
    counter::SNAPSHOTS_IN_DOUBT.set(tables, counter::SNAPSHOT.get(tables)?)?;
    row::execute(tables, "DELETE FROM adoptions WHERE stored_as >= 0", [])?;
    registration::remove_all(tables)?;
    // A mount may still use the number of a directory from the lost history.
    counter::DIRECTORY.raise(tables, first)?;
    counter::DELEGATION.raise(tables, first)?;
    feed::start_timeline(tables, first)?;
    lost::close(tables, u64::MAX, at.now)?;
    lost::add(tables, UPLOAD.get(tables)? + 1, first, at.now)?;
    raft_server::recovery::begin(tables, at, &IDS)?;
    // Likewise, a cluster may have sealed the last copy of a file without learning of its publication. These tables
    // refuse that upload, and the cluster keeps it for the confirmation only while it reclaims nothing.
    if cluster::all(tables)?.iter().filter(|known| !known.retired).count() > 1 {
        raft_server::recovery::pause_reclaim(tables)?;
    }
    realign_clusters(tables, first)?;
    // Only `adopt_copy` needs this index. Confirming the rebuild drops the index, so that it does not slow down later
    // publications.
    tables.execute_batch(DIGEST_INDEX)?;
    // Leave a gap in the sequence of name changes, which makes every member rebuild its search index.
    row::execute(tables, "DELETE FROM name_changes WHERE sequence BETWEEN 0 AND ?1", [sql(first)])?;
    row::execute(tables, "INSERT INTO name_changes (sequence, directory_id, name) VALUES (?1, 0, '')", [sql(first)])
}

/// Treats the running group like a restored one. A reused upload id would name the chunks of another file.
pub(crate) fn hold_content(tables: &Connection, at: &DivergenceContext) -> rusqlite::Result<()> {
    if raft_server::recovery::DIVERGENCE.get(tables)? == 0 {
        abort_open_uploads(tables, at.now)?;
    }
    let unassigned = UPLOAD.get(tables)? + 1;
    let releases_made = cluster::all(tables)?.into_iter().map(|known| known.releases_made);
    let first = releases_made.fold(at.first_id.max(unassigned), u64::max);
    feed::start_timeline(tables, first)?;
    lost::close(tables, u64::MAX, at.now)?;
    lost::add(tables, unassigned, first, at.now)?;
    counter::SNAPSHOTS_IN_DOUBT.set(tables, counter::SNAPSHOT.get(tables)?)?;
    counter::DIRECTORY.raise(tables, first)?;
    counter::DELEGATION.raise(tables, first)?;
    raft_server::recovery::begin_divergence(tables, first, &IDS)?;
    realign_clusters(tables, first)
}

/// Aborts all open uploads, because a lost history may already have decided their outcomes. If a cluster asks about
/// such an upload again, it gets a refusal. Returns their ids.
fn abort_open_uploads(tables: &Connection, now: ClusterTime) -> rusqlite::Result<Vec<u64>> {
    let mut ids = Vec::new();
    for open in session::idle(tables, ClusterTime::from_millis(row::NUMBER_MAX), u32::MAX)? {
        session::end(tables, &open, &End::Aborted { recorded: true }, now)?;
        ids.push(open.id.get());
    }
    Ok(ids)
}

/// The clusters may have followed a lost history, whose numbers are all below `first`.
fn realign_clusters(tables: &Connection, first: u64) -> rusqlite::Result<()> {
    LOCATIONS_IN_DOUBT.set(tables, 1)?;
    kv_store::mark_earlier(tables, None)?;
    cache_rule::record_lost_history(tables)?;
    for known in cluster::all(tables)? {
        loss_check::restart(tables, known.number)?;
        // Mark all outcomes as recorded, because clusters do not resend acknowledgements that the rebuild lost.
        for upload in session::ended_unrecorded(tables, known.number, u32::MAX)? {
            session::set_recorded(tables, upload)?;
        }
        // Renumber the pending releases, because the cluster would skip sequence numbers that it has already seen.
        let waiting = cluster::pending_releases(tables, known.number, 0, u32::MAX)?;
        cluster::acknowledge_releases(tables, known.number, first)?;
        row::execute(
            tables,
            "UPDATE clusters SET releases_made = ?2 WHERE cluster = ?1",
            (sql(known.number), sql(first)),
        )?;
        waiting.into_iter().try_for_each(|(_, version)| cluster::add_release(tables, known.number, version))?;
    }
    Ok(())
}

/// Stops relying on the content of `cluster`, whose tables may have been rolled back.
pub(crate) fn doubt_cluster(tables: &Connection, cluster: ClusterNumber) -> rusqlite::Result<()> {
    LOCATIONS_IN_DOUBT.set(tables, 1)?;
    kv_store::mark_earlier(tables, Some(cluster))?;
    loss_check::restart(tables, cluster)
}

/// Withdraws the confirmation of the last rebuild, so that more files can be adopted.
pub(crate) fn reopen(tables: &Connection) -> rusqlite::Result<()> {
    LOCATIONS_IN_DOUBT.set(tables, 1)?;
    tables.execute_batch(DIGEST_INDEX)?;
    raft_server::recovery::require_confirmation(tables)
}

pub(crate) fn confirm(tables: &Connection, now: ClusterTime) -> rusqlite::Result<()> {
    if raft_server::recovery::is_unconfirmed(tables)? {
        grace::begin(tables, now)?;
    }
    LOCATIONS_IN_DOUBT.set(tables, 0)?;
    tables.execute_batch("DROP INDEX IF EXISTS versions_by_digest")?;
    scan::restart(tables)?;
    raft_server::recovery::confirm(tables)
}

/// The latest timeline that `cluster` has reported.
pub(crate) fn cluster_timeline(tables: &Connection, cluster: ClusterNumber) -> rusqlite::Result<u64> {
    Ok(row::first(tables, "SELECT timeline FROM cluster_timelines WHERE cluster = ?1", [sql(cluster)])?.unwrap_or(0))
}

pub(crate) fn raise_cluster_timeline(
    tables: &Connection,
    cluster: ClusterNumber,
    timeline: u64,
) -> rusqlite::Result<()> {
    doubt_cluster(tables, cluster)?;
    let statement = "INSERT INTO cluster_timelines (cluster, timeline) VALUES (?1, ?2)
                     ON CONFLICT (cluster) DO UPDATE SET timeline = max(timeline, excluded.timeline)";
    row::execute(tables, statement, (sql(cluster), sql(timeline)))
}

/// The clusters that store `version`, each with the version's id in that cluster. Empty for inline and released
/// versions.
pub(crate) fn version_locations(
    tables: &Connection,
    version: VersionId,
) -> rusqlite::Result<Vec<(ClusterNumber, VersionId)>> {
    let Some(row) = version::by_id(tables, version)?.filter(|row| row.cluster != ClusterNumber::NONE) else {
        return Ok(Vec::new());
    };
    Ok(location::of(tables, version, row.cluster)?.into_iter().map(|place| (place.cluster, place.stored_as)).collect())
}

/// Whether a file, the trash or an open upload needs the data that `cluster` stores under `id`.
pub(crate) fn is_referenced(tables: &Connection, cluster: ClusterNumber, id: VersionId) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM locations WHERE cluster = ?1 AND stored_as = ?2)";
    let version = moves::version_of(tables, id.upload())?.unwrap_or(id);
    Ok(version_locations(tables, version)?.contains(&(cluster, id))
        || row::one(tables, query, (sql(cluster), sql(id)))?
        || session::by_id(tables, id.upload())?.is_some_and(|upload| upload.state == Session::Open))
}

pub(crate) fn is_being_released(tables: &Connection, cluster: ClusterNumber, id: VersionId) -> rusqlite::Result<bool> {
    let query = "SELECT sequence FROM outbox WHERE cluster = ?1 AND version_id = ?2 LIMIT 1";
    Ok(row::first::<u64>(tables, query, (sql(cluster), sql(id)))?.is_some())
}

/// Adds `stored` as a location of a file with the same content, if such a file exists. `stored` may be the file's only
/// copy. Commands that were lost in the rebuild may have copied the file to `cluster`, and then released the location
/// that these tables still list (P6).
pub(crate) fn adopt_copy(tables: &Connection, cluster: ClusterNumber, stored: &StoredVersion) -> rusqlite::Result<()> {
    if !stored.published || stored.id > row::NUMBER_MAX || !raft_server::recovery::is_unconfirmed(tables)? {
        return Ok(());
    }
    let stored_as = VersionId::new(stored.id);
    let same_content = "SELECT * FROM versions v WHERE digest = ?1 AND version_id < ?2 AND cluster NOT IN (0, ?3)
                        AND NOT EXISTS (SELECT 1 FROM locations l WHERE l.version_id = v.version_id AND l.cluster = ?3)
                        ORDER BY version_id DESC LIMIT 1";
    let found = match find_original(tables, cluster, stored)? {
        Some(file) => Some(file),
        None => row::first(tables, same_content, (stored.digest.as_ref(), sql(stored_as), sql(cluster)))?,
    };
    if let Some(file) = found
        && !is_referenced(tables, cluster, stored_as)?
        && !is_being_released(tables, cluster, stored_as)?
    {
        let mut locations = location::of(tables, file.id, file.cluster)?;
        locations.push(location::Location { version: file.id, cluster, stored_as, damaged: false });
        locations.into_iter().try_for_each(|one| location::set(tables, one))?;
    }
    Ok(())
}

/// The file that the origin of the copy `stored` names, unless it has a later copy in `cluster`. An earlier copy there
/// was replaced in the lost history, for example to repair it.
fn find_original(
    tables: &Connection,
    cluster: ClusterNumber,
    stored: &StoredVersion,
) -> rusqlite::Result<Option<version::Version>> {
    let id = VersionId::new(origin::of_stored(stored).version);
    if id.get() >= stored.id || level_of_tables(tables)? < old_levels::SAFEGUARDS {
        return Ok(None);
    }
    let places = version_locations(tables, id)?;
    let is_latest = places.iter().all(|(other, stored_as)| *other != cluster || stored_as.get() < stored.id);
    let file = version::by_id(tables, id)?.filter(|file| file.digest.bytes() == stored.digest.as_ref());
    Ok(file.filter(|_| is_latest && !places.is_empty()))
}

/// One page of the ids under which `cluster` stores replicated files.
pub(crate) fn locations_after(tables: &Connection, cluster: ClusterNumber, after: u64) -> rusqlite::Result<Vec<u64>> {
    let query = "SELECT stored_as FROM locations WHERE cluster = ?1 AND stored_as > ?2 ORDER BY stored_as LIMIT ?3";
    row::all(tables, query, (sql(cluster), sql(after), PAGE_ROWS))
}

/// Marks the copies that `cluster` stores under `ids` as damaged, so that replication replaces them.
pub(crate) fn mark_damaged(tables: &Connection, cluster: ClusterNumber, ids: &[u64]) -> rusqlite::Result<()> {
    let statement = "UPDATE locations SET damaged = 1 WHERE cluster = ?1 AND stored_as = ?2";
    ids.iter().try_for_each(|id| row::execute(tables, statement, (sql(cluster), sql(*id))))?;
    scan::restart(tables)
}

/// Whether an upload whose session is gone has become a copy of a file in `cluster`, or has moved a file there.
pub(crate) fn is_published_copy(tables: &Connection, cluster: ClusterNumber, id: VersionId) -> rusqlite::Result<bool> {
    Ok(level_of_tables(tables)? >= old_levels::REPLICATION && is_referenced(tables, cluster, id)?)
}
