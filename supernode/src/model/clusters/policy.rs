//! The cluster policies of buckets.

use common::ids::BucketId;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::next_step::ClusterPolicy;
use crate::model::clusters::condition;
use crate::model::command_cache;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::REPLICATION);

pub(crate) fn of(tables: &Connection, bucket: BucketId) -> rusqlite::Result<ClusterPolicy> {
    let query = "SELECT clusters, sync FROM bucket_policies WHERE bucket_id = ?1";
    let read = || {
        let found = TABLES.first(tables, query, [sql(bucket)])?;
        Ok(found.map(|(clusters, sync)| ClusterPolicy { clusters, sync }).unwrap_or_default())
    };
    command_cache::get_or_read(tables, |cache| &mut cache.buckets.policies, &bucket, read)
}

/// Whether enough clusters accept files to publish an upload under `policy`.
pub(crate) fn is_attainable(tables: &Connection, policy: ClusterPolicy) -> rusqlite::Result<bool> {
    Ok(!policy.waits_for_copies()
        || condition::all(tables)?.iter().filter(|cluster| cluster.accepts_copies()).count()
            >= policy.clusters as usize)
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
