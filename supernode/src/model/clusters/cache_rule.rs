//! Keeps the chunks of a bucket out of the read caches outside its place.
//!
//! Invariant: a read ticket has the revision of the places at which it was issued. A cluster that leaves a place
//! empties its caches, and stores nothing for the tickets of earlier revisions (`docs/internals/decisions.md#places`).

use common::ids::BucketId;
use raft_server::recovery;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::place::Place;
use crate::model::clusters::allowed::AllowedClusters;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::{condition, place, spread};
use crate::model::counter::PLACE_REVISION;
use crate::model::levels;
use crate::model::upgrade::added::AddedAt;

const TABLES: AddedAt = AddedAt(levels::SITES);

/// The clusters that may cache a bucket's chunks, as of one revision of the places.
#[derive(Clone, Debug, Default)]
pub(crate) struct CacheRule {
    pub(crate) revision: u64,
    pub(crate) allowed: AllowedClusters,
}

impl CacheRule {
    pub(crate) fn of(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Self> {
        match PLACE_REVISION.get(tables)? {
            0 => Ok(Self::default()),
            revision => Ok(Self { revision, allowed: AllowedClusters::of(tables, bucket)? }),
        }
    }
}

/// Begins a revision, and resets the caches of the clusters that `old` allows and `new` does not.
pub(crate) fn record_change(tables: &Connection, old: &Place, new: &Place) -> rusqlite::Result<()> {
    // A node skips a reset whose revision it has seen, even in a history that a rebuild has lost.
    PLACE_REVISION.raise(tables, recovery::end_of_lost_ids(tables)?)?;
    let revision = PLACE_REVISION.next(tables)?;
    for cluster in condition::all(tables)? {
        if cluster.is_in(old) && !cluster.is_in(new) {
            let statement = "INSERT OR REPLACE INTO cache_resets (cluster, revision) VALUES (?1, ?2)";
            row::execute(tables, statement, (sql(cluster.number), sql(revision)))?;
        }
    }
    Ok(())
}

/// Resets the caches outside every place, which may have been wider in a lost history.
pub(crate) fn record_lost_history(tables: &Connection) -> rusqlite::Result<()> {
    for bucket in spread::buckets_with_place(tables)? {
        record_change(tables, &Place::default(), &place::of(tables, bucket)?)?;
    }
    Ok(())
}

/// The revision at which `cluster` last left a place; 0 if it never has.
pub(crate) fn last_reset(tables: &Connection, cluster: ClusterNumber) -> rusqlite::Result<u64> {
    let query = "SELECT revision FROM cache_resets WHERE cluster = ?1";
    Ok(TABLES.first(tables, query, [sql(cluster)])?.unwrap_or(0))
}
