//! Reconciles existing versions in bounded steps, newest first, after a policy or a cluster has changed.

use std::collections::BTreeSet;

use common::ids::{BucketId, VersionId};
use consensus::level_of_tables;
use raft_server::counter::Counter;
use raft_server::row::{self, NUMBER_MAX, sql};
use rusqlite::Connection;

use crate::model::clusters::location::Location;
use crate::model::clusters::reconcile::Reconciler;
use crate::model::clusters::{backlog, place, policy, spread};
use crate::model::counter::{BACKLOG_SCAN, VERSION_SCAN};
use crate::model::upgrade::old_levels;

/// The position of each scan, and the query for its next page.
const SCANS: [(Counter, &str); 2] = [
    (BACKLOG_SCAN, "SELECT version_id FROM backlog WHERE version_id < ?1 ORDER BY version_id DESC LIMIT ?2"),
    (VERSION_SCAN, "SELECT version_id FROM versions WHERE version_id < ?1 ORDER BY version_id DESC LIMIT ?2"),
];

/// The limits of one [`TieredPage`]: the versions that are read, and the locations after which it ends.
const TIERED_PAGE_VERSIONS: u32 = 10_000;
const TIERED_PAGE_LOCATIONS: usize = 500;

/// Locations that stay outside their bucket's place, because a survey has found them in a tier.
#[derive(Default)]
pub(crate) struct TieredPage {
    pub(crate) locations: Vec<Location>,
    /// The next page begins after this version. It is 0 after the last page.
    pub(crate) next: VersionId,
}

/// Begins a scan of all versions. Does nothing below level `REPLICATION`.
pub(crate) fn restart(tables: &Connection) -> rusqlite::Result<()> {
    if level_of_tables(tables)? >= old_levels::REPLICATION { VERSION_SCAN.set(tables, NUMBER_MAX) } else { Ok(()) }
}

/// Begins a scan of the backlog, whose copies may have a better source or target now.
pub(crate) fn restart_backlog(tables: &Connection) -> rusqlite::Result<()> {
    let any = "SELECT version_id FROM backlog WHERE version_id > 0 LIMIT 1";
    if level_of_tables(tables)? >= old_levels::REPLICATION && row::first::<VersionId>(tables, any, [])?.is_some() {
        BACKLOG_SCAN.set(tables, NUMBER_MAX)?;
    }
    Ok(())
}

pub(crate) fn is_running(tables: &Connection) -> rusqlite::Result<bool> {
    Ok(VERSION_SCAN.get(tables)? > 0 || BACKLOG_SCAN.get(tables)? > 0)
}

/// Advances each scan by up to `limit` versions. `limit` must not be 0.
pub(crate) fn advance(tables: &Connection, reconciler: &Reconciler<'_>, limit: u32) -> rusqlite::Result<()> {
    for (position, query) in SCANS {
        let page: Vec<VersionId> = row::all(tables, query, (sql(position.get(tables)?), limit))?;
        page.iter().try_for_each(|id| reconciler.reconcile(*id).map(drop))?;
        position.set(tables, page.last().filter(|_| page.len() == limit as usize).map_or(0, |last| last.get()))?;
    }
    if VERSION_SCAN.get(tables)? == 0 {
        place::mark_all_scanned(tables)?;
    }
    Ok(())
}

/// Whether [`advance`] would release a location before the others were read, because of the feature level.
pub(crate) fn releases_unread(tables: &Connection, reconciler: &Reconciler<'_>, limit: u32) -> rusqlite::Result<bool> {
    for (position, query) in SCANS {
        for id in row::all(tables, query, (sql(position.get(tables)?), limit))? {
            if reconciler.releases_unread(id)? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// The page that begins after the version `after`. Writes nothing.
pub(crate) fn tiered_outside_place(
    tables: &Connection,
    reconciler: &Reconciler<'_>,
    after: VersionId,
) -> rusqlite::Result<TieredPage> {
    let mut buckets = BTreeSet::new();
    for bucket in spread::buckets_with_place(tables)? {
        if policy::moves_to_tier(tables, bucket)? {
            buckets.insert(bucket);
        }
    }
    let mut page = TieredPage::default();
    if buckets.is_empty() {
        return Ok(page);
    }
    let query = "SELECT version_id, bucket_id FROM versions WHERE version_id > ?1 ORDER BY version_id LIMIT ?2";
    let versions: Vec<(VersionId, BucketId)> = row::all(tables, query, (sql(after), TIERED_PAGE_VERSIONS))?;
    for (at, (id, bucket)) in (1_u32..).zip(versions) {
        if buckets.contains(&bucket) && backlog::find(tables, id)?.is_none() {
            page.locations.extend(reconciler.misplaced_locations(id)?);
        }
        if at == TIERED_PAGE_VERSIONS || page.locations.len() >= TIERED_PAGE_LOCATIONS {
            page.next = id;
            break;
        }
    }
    Ok(page)
}
