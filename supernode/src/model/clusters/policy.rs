//! The cluster policies of buckets.

use std::collections::BTreeSet;

use common::ids::BucketId;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::next_step::ClusterPolicy;
use crate::core::room::Redundancy;
use crate::model::buckets::bucket::Bucket;
use crate::model::clusters::{condition, place, spread};
use crate::model::command_cache;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::REPLICATION);

pub(crate) const TOO_FEW_CLUSTERS: &str = "too few clusters accept files";
const TOO_FEW_SITES: &str = "they must be in different sites, and too few sites accept files";

pub(crate) fn of(tables: &Connection, bucket: BucketId) -> rusqlite::Result<ClusterPolicy> {
    let query = "SELECT clusters, sync FROM bucket_policies WHERE bucket_id = ?1";
    let read = || {
        let found = TABLES.first(tables, query, [sql(bucket)])?;
        Ok(found.map(|(clusters, sync)| ClusterPolicy { clusters, sync }).unwrap_or_default())
    };
    command_cache::get_or_read(tables, |cache| &mut cache.buckets.policies, &bucket, read)
}

/// The copies that a new file in `bucket` gets.
pub(crate) fn redundancy(tables: &Connection, bucket: &Bucket) -> rusqlite::Result<Redundancy> {
    Ok(Redundancy { copies: bucket.copies, clusters: of(tables, bucket.id)?.clusters })
}

/// Why an upload to `bucket` cannot be published under `policy` now, if it cannot.
pub(crate) fn find_obstacle(
    tables: &Connection,
    bucket: BucketId,
    policy: ClusterPolicy,
) -> rusqlite::Result<Option<&'static str>> {
    if !policy.waits_for_copies() {
        return Ok(None);
    }
    let wanted = policy.clusters as usize;
    let clusters = condition::all(tables)?;
    let usable = spread::usable(&clusters, &place::of(tables, bucket)?);
    let accepting = Vec::from_iter(usable.iter().copied().filter(|cluster| cluster.accepts_copies()));
    if accepting.len() < wanted {
        return Ok(Some(TOO_FEW_CLUSTERS));
    }
    let lacks_domain = spread::count_domains(&accepting) < spread::count_domains(&usable).min(wanted);
    Ok((lacks_domain && spread::is_enforced(tables)?).then_some(TOO_FEW_SITES))
}

/// Whether the bucket's files give up their replicas once they are in a tier.
pub(super) fn moves_to_tier(tables: &Connection, bucket: BucketId) -> rusqlite::Result<bool> {
    let query = "SELECT moves FROM bucket_tiers WHERE bucket_id = ?1";
    Ok(AddedAt(old_levels::TIERS).first(tables, query, [sql(bucket)])?.unwrap_or(false))
}

pub(crate) fn set(tables: &Connection, bucket: BucketId, policy: ClusterPolicy) -> rusqlite::Result<()> {
    let statement = "INSERT OR REPLACE INTO bucket_policies (bucket_id, clusters, sync) VALUES (?1, ?2, ?3)";
    row::execute(tables, statement, (sql(bucket), policy.clusters, policy.sync))
}

/// Whether the uploads to any bucket wait for copies.
pub(crate) fn any_synchronous(tables: &Connection) -> rusqlite::Result<bool> {
    row::one(tables, "SELECT EXISTS (SELECT 1 FROM bucket_policies WHERE clusters > 1 AND sync)", [])
}

/// Returns the name of the replicated bucket that needs the most clusters, and how many it needs.
pub(crate) fn max_required_clusters(tables: &Connection) -> rusqlite::Result<Option<(String, u32)>> {
    let query = "SELECT name, clusters FROM bucket_policies CROSS JOIN buckets USING (bucket_id)
                 WHERE clusters > 1 ORDER BY clusters DESC, bucket_policies.bucket_id DESC LIMIT 1";
    row::first(tables, query, [])
}

pub(crate) fn count_replicated(tables: &Connection) -> rusqlite::Result<u64> {
    row::one(tables, "SELECT count(*) FROM bucket_policies WHERE clusters > 1", [])
}

pub(crate) fn replicated_buckets(tables: &Connection) -> rusqlite::Result<BTreeSet<BucketId>> {
    row::all(tables, "SELECT bucket_id FROM bucket_policies WHERE clusters > 1", []).map(BTreeSet::from_iter)
}
