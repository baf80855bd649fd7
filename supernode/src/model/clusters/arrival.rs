//! Tells whether the files of a bucket have arrived in its place.

use common::ids::{BucketId, VersionId};
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::model::clusters::allowed::AllowedClusters;
use crate::model::clusters::backlog::{self, Position, TaskKind};
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::{location, place, policy};

/// A bucket with more misplaced versions is not examined, and counts as still moving.
const EXAMINED_VERSIONS_MAX: u32 = 1000;

/// Whether every version of `bucket` that is on disks has a copy in the `allowed` clusters, which are its place.
pub(crate) fn is_complete(tables: &Connection, bucket: BucketId, allowed: &AllowedClusters) -> rusqlite::Result<bool> {
    if allowed.place.is_anywhere() {
        return Ok(true);
    }
    // A version that may be in a tier counts as misplaced only after its survey.
    let awaits_survey = policy::moves_to_tier(tables, bucket)?
        && !backlog::of_kind(tables, TaskKind::Survey, Position::default(), 1)?.is_empty();
    if awaits_survey || place::is_unscanned(tables, bucket)? {
        return Ok(false);
    }
    let query = "SELECT version_id, cluster FROM misplaced_versions m CROSS JOIN versions USING (version_id)
                 WHERE m.bucket_id = ?1 LIMIT ?2";
    let misplaced: Vec<(VersionId, ClusterNumber)> = row::all(tables, query, (sql(bucket), EXAMINED_VERSIONS_MAX + 1))?;
    if misplaced.len() > EXAMINED_VERSIONS_MAX as usize {
        return Ok(false);
    }
    for (version, first) in misplaced {
        if !location::of(tables, version, first)?.iter().any(|it| allowed.contains_number(it.cluster)) {
            return Ok(false);
        }
    }
    Ok(true)
}
