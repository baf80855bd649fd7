//! The failure domains over which the copies of a bucket's files are spread.
//!
//! Invariant: neither an upgrade nor a new cluster moves a file that has all its copies. Such a file spans the domains
//! of the clusters that existed when an administrator last set its bucket's number of clusters or its place.

use std::collections::BTreeSet;

use common::ids::BucketId;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::place::Place;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::condition::ClusterCondition;
use crate::model::clusters::{place, site};
use crate::model::upgrade::added::AddedAt;
use crate::model::{counter, levels};

const TABLES: AddedAt = AddedAt(levels::SITES);

/// Whether copies must be in different sites, and files move. Below that level, another site is only preferred.
pub(crate) fn is_enforced(tables: &Connection) -> rusqlite::Result<bool> {
    TABLES.exist(tables)
}

/// The clusters in `place` that are not draining.
pub(crate) fn usable<'a>(clusters: &'a [ClusterCondition], place: &Place) -> Vec<&'a ClusterCondition> {
    clusters.iter().filter(|one| !one.draining && one.is_in(place)).collect()
}

pub(crate) fn count_domains(clusters: &[&ClusterCondition]) -> usize {
    BTreeSet::from_iter(clusters.iter().map(|one| one.domain())).len()
}

/// The newest cluster whose domain the files of `bucket` must span.
pub(crate) fn last_cluster(tables: &Connection, bucket: BucketId) -> rusqlite::Result<ClusterNumber> {
    let found = TABLES.first(tables, "SELECT last_cluster FROM bucket_spreads WHERE bucket_id = ?1", [sql(bucket)])?;
    Ok(found.unwrap_or(ClusterNumber::NONE))
}

/// Requires the files of `bucket` to span the present domains. Returns whether that needs a scan of the versions.
pub(crate) fn renew(tables: &Connection, bucket: BucketId) -> rusqlite::Result<bool> {
    let last = ClusterNumber::new(counter::CLUSTER.get(tables)?);
    if !is_enforced(tables)? || last == last_cluster(tables, bucket)? {
        return Ok(false);
    }
    let statement = "INSERT OR REPLACE INTO bucket_spreads (bucket_id, last_cluster) VALUES (?1, ?2)";
    row::execute(tables, statement, (sql(bucket), sql(last))).map(|()| true)
}

/// The number of domains that every file of `bucket` spans if it has that many copies.
pub(super) fn promised_domains(
    tables: &Connection,
    bucket: BucketId,
    usable: &[&ClusterCondition],
) -> rusqlite::Result<usize> {
    let last = last_cluster(tables, bucket)?;
    Ok(count_domains(&Vec::from_iter(usable.iter().copied().filter(|one| one.number <= last))))
}

/// Whether the `wanted` copies of a file in `bucket` may all be in one domain, although its place has several.
pub(super) fn may_be_in_one_domain(
    tables: &Connection,
    bucket: BucketId,
    wanted: u32,
    clusters: &[ClusterCondition],
) -> rusqlite::Result<bool> {
    let usable = usable(clusters, &place::of(tables, bucket)?);
    let in_domain = |name: &str| usable.iter().filter(|one| one.domain() == name).count();
    Ok(count_domains(&usable) > 1
        && usable.iter().any(|one| in_domain(one.domain()) >= wanted as usize)
        && promised_domains(tables, bucket, &usable)? < 2)
}

pub(crate) fn buckets_with_place(tables: &Connection) -> rusqlite::Result<Vec<BucketId>> {
    TABLES.all(tables, "SELECT DISTINCT bucket_id FROM bucket_places WHERE bucket_id > 0 ORDER BY bucket_id", [])
}

/// Whether old files may move from `source` to `target` without an order: an operator has given both the same site.
pub(super) fn are_partners(
    tables: &Connection,
    source: &ClusterCondition,
    target: &ClusterCondition,
) -> rusqlite::Result<bool> {
    Ok(source.number != target.number
        && !target.draining
        && !source.site.is_empty()
        && source.site == target.site
        && (site::is_assigned(tables, source.number)? || site::is_assigned(tables, target.number)?))
}
