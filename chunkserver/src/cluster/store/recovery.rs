//! Realigns the tables with the disks and with the supernodes after one of the groups was rebuilt or has diverged.

use common::ids::VersionId;
use common::lifecycle::{Replica, ReplicaEvent, Version};
use consensus::{DivergenceContext, RebuildContext};
use proto::backup::v1::{HistoryMark, StoredVersion};
use proto::cluster_log::v1 as log;
use raft_server::recovery;
use raft_server::row::{self, NUMBER_MAX, sql};
use rusqlite::Connection;

use super::replica::{self};
use super::tiering::objects::{self, ObjectState};
use super::{chunk, counter, origin, safeguard, tiering, version};
use crate::id_list;

pub(super) fn start_timeline(tables: &Connection, at: &RebuildContext) -> rusqlite::Result<()> {
    recovery::begin(tables, at, &[counter::UPLOAD_NUMBER, counter::GENERATION, counter::KEY])?;
    safeguard::forget_examined(tables)?;
    // Delete all keys, to invalidate every grant and receipt issued before the rebuild. The first leader creates a new
    // key.
    row::execute(tables, "DELETE FROM keys", [])?;
    if at.from_backup {
        super::kv_placement::forget_purges(tables)?;
    }
    // Mark the unfinished replicas as stored: they may have been completed, and their sources dropped. Inventories will
    // report any of these replicas that do not exist.
    for attempt in replica::attempts_being_written(tables, u32::MAX)? {
        for copy in replica::of_attempt(tables, attempt)?.iter().filter(|copy| copy.state == Replica::Writing) {
            chunk::transition_replica(tables, copy, ReplicaEvent::Store)?;
        }
    }
    counter::TIER_OBJECT_AT_REBUILD.set(tables, counter::TIER_OBJECT.get(tables)?)?;
    counter::TIER_OBJECT_ADOPTED_LATE.set(tables, 0)?;
    // Likewise, an unfinished tier object may have been completed, and may hold the only copies of its chunks. Delete
    // its row, so that the audit of the tier finds the object and records it again.
    for tier in tiering::summary::Summary::read(tables)?.tiers {
        for object in
            objects::unreferenced(tables, tier.id, u32::MAX)?.iter().filter(|it| it.state == ObjectState::Writing)
        {
            objects::delete(tables, object.number)?;
        }
    }
    Ok(())
}

/// Treats the running group like a restored one: unrecorded chunks and tier objects may belong to lost seals.
pub(super) fn hold_content(tables: &Connection, at: &DivergenceContext) -> rusqlite::Result<()> {
    if !recovery::is_unconfirmed(tables)? {
        counter::TIER_OBJECT_AT_REBUILD.set(tables, counter::TIER_OBJECT.get(tables)?)?;
    }
    let ids = [counter::UPLOAD_NUMBER, counter::GENERATION, counter::TIER_OBJECT];
    recovery::begin_divergence(tables, at.first_id.max(counter::UPLOAD_NUMBER.get(tables)?), &ids)?;
    safeguard::forget_examined(tables)
}

pub(super) fn confirm(tables: &Connection, command: &log::ConfirmRecovery) -> rusqlite::Result<()> {
    for disk in id_list::decode(&command.examined_disks) {
        safeguard::record_examined(tables, disk)?;
    }
    recovery::confirm(tables)
}

/// The first `limit` versions above `after` that rebuilt supernodes have refused, and that are still whole. A backup
/// may have caught them between their seal and their publication.
pub(crate) fn refused_after(
    tables: &Connection,
    after: VersionId,
    limit: u32,
) -> rusqlite::Result<Vec<(VersionId, u64)>> {
    let query = "SELECT version, size FROM versions WHERE marking = 1 AND version > ?1 AND version < ?2
                 AND state = 3 AND marked_to = 0 ORDER BY version LIMIT ?3";
    let end = counter::NAMES_TIMELINE.get(tables)?.max(counter::NAMES_DIVERGENCE.get(tables)?);
    row::all(tables, query, (sql(after), sql(end), limit))
}

/// Records the supernodes' timeline, and skips the releases that the supernodes can no longer send. The affected
/// versions are released again when an administrator confirms the rebuild.
pub(super) fn follow_names_timeline(tables: &Connection, command: &log::FollowNames) -> rusqlite::Result<()> {
    let known = counter::NAMES_TIMELINE.get(tables)?;
    let numbers = [command.names_timeline, command.releases_forgotten, command.names_divergence, command.names_proof];
    if command.names_timeline < known || numbers.iter().any(|number| *number > NUMBER_MAX) {
        return Ok(());
    }
    if command.names_timeline > known && command.reclaim_paused {
        recovery::pause_reclaim(tables)?;
    }
    if command.names_divergence > counter::NAMES_DIVERGENCE.get(tables)? {
        counter::NAMES_DIVERGENCE.set(tables, command.names_divergence)?;
        recovery::pause_reclaim(tables)?;
    }
    match command.names_mark.filter(|mark| mark.timeline == command.names_timeline && mark.index <= NUMBER_MAX) {
        Some(mark) => {
            counter::NAMES_MARK_INDEX.set(tables, mark.index)?;
            counter::NAMES_MARK_FINGERPRINT.set(tables, mark.fingerprint.into())?;
            counter::NAMES_MARK_ERA.set(tables, mark.era.into())?;
        }
        None if command.names_timeline > known && names_mark(tables)?.is_some() => {
            counter::NAMES_MARK_INDEX.set(tables, 0)?;
        }
        None => {}
    }
    if command.names_proof != 0 {
        counter::NAMES_PROOF.set(tables, command.names_proof)?;
    }
    counter::NAMES_TIMELINE.set(tables, command.names_timeline)?;
    counter::RELEASES_RECORDED.raise(tables, command.releases_forgotten)
}

/// A mark of the supernodes' history that covers this cluster's publications.
pub(super) fn names_mark(tables: &Connection) -> rusqlite::Result<Option<HistoryMark>> {
    let mark = HistoryMark {
        timeline: counter::NAMES_TIMELINE.get(tables)?,
        index: counter::NAMES_MARK_INDEX.get(tables)?,
        fingerprint: counter::NAMES_MARK_FINGERPRINT.get(tables)? as u32,
        era: counter::NAMES_MARK_ERA.get(tables)? as u32,
    };
    Ok((mark.index > 0).then_some(mark))
}

/// The first `limit` sealed or published versions above `after`.
pub(crate) fn versions_after(tables: &Connection, after: u64, limit: u32) -> rusqlite::Result<Vec<StoredVersion>> {
    let query = "SELECT * FROM versions WHERE version > ?1 AND state <= 2 ORDER BY version LIMIT ?2";
    let describe = |row: version::VersionRow| {
        Ok(StoredVersion {
            id: row.version.get(),
            size: row.size,
            published: row.state == Version::Published,
            digest: row.digest.bytes().to_vec().into(),
            modified_wall_millis: row.modified.as_millis(),
            origin: origin::of(tables, row.version)?.into(),
            ..StoredVersion::default()
        })
    };
    row::all(tables, query, (sql(after), limit))?.into_iter().map(describe).collect()
}
