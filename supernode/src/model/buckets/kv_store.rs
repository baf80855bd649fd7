//! Rows of key-value stores, and the tombstones of purged stores.

use common::error::Kind;
use common::ids::{BucketId, ClusterId, UserId};
use consensus::level_of_tables;
use proto::error::ErrorCode;
use proto::kv::v1::StoreDefinition;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::refusal::Refusal;
use crate::model::buckets::bucket::Bucket;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::error::ApplyError;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::KV_STORES);

raft_server::row! {
    /// A store, with columns from `buckets` and `clusters`.
    #[derive(Clone, Debug)]
    pub(crate) struct KvStore in kv_stores {
        pub(crate) id: u64 = store_id,
        pub(crate) name: String,
        pub(crate) owner: UserId,
        pub(crate) shards: u32,
        pub(crate) replicas: u32,
        pub(crate) quota_bytes: Option<u64>,
        pub(crate) cluster: ClusterNumber,
        pub(crate) cluster_id: ClusterId,
        /// Whether its cluster is retired. Such a store can only be dropped or replaced.
        pub(crate) is_lost: bool = retired,
    }
}

impl KvStore {
    pub(crate) fn definition(&self) -> StoreDefinition {
        let Self { id, shards, replicas, quota_bytes, .. } = *self;
        StoreDefinition { id, name: self.name.clone(), shards, replicas, quota_bytes, dropped_millis: None }
    }
}

/// All stores that are not dropped, in order of name; at most [`proto::kv::STORES_MAX`].
pub(crate) fn all(tables: &Connection) -> rusqlite::Result<Vec<KvStore>> {
    let query = "SELECT store_id, buckets.name, owner, shards, replicas, quota_bytes, cluster, cluster_id, retired
                 FROM kv_stores CROSS JOIN buckets USING (bucket_id) CROSS JOIN clusters USING (cluster)";
    let mut stores: Vec<KvStore> = TABLES.all(tables, query, [])?;
    stores.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    Ok(stores)
}

pub(crate) fn by_name(tables: &Connection, name: &str) -> rusqlite::Result<Option<KvStore>> {
    let query = "SELECT store_id, buckets.name, owner, shards, replicas, quota_bytes, cluster, cluster_id, retired
                 FROM buckets CROSS JOIN kv_stores USING (bucket_id) CROSS JOIN clusters USING (cluster)
                 WHERE buckets.name = ?1";
    row::first(tables, query, [name])
}

/// The stores of `cluster` in order of name.
pub(crate) fn of_cluster(tables: &Connection, cluster: ClusterNumber) -> rusqlite::Result<Vec<KvStore>> {
    Ok(all(tables)?.into_iter().filter(|store| store.cluster == cluster).collect())
}

/// The ids of up to `limit` purged stores whose purge `cluster` has not confirmed yet.
pub(crate) fn tombstones(tables: &Connection, cluster: ClusterNumber, limit: u32) -> rusqlite::Result<Vec<u64>> {
    let query = "SELECT store_id FROM kv_tombstones WHERE cluster = ?1 ORDER BY store_id LIMIT ?2";
    row::all(tables, query, (sql(cluster), limit))
}

/// Whether a store, a dropped store or a tombstone of `cluster` has this id.
pub(crate) fn is_id_used(tables: &Connection, cluster: ClusterNumber, id: u64) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM kv_stores WHERE store_id = ?2)
                 OR EXISTS (SELECT 1 FROM kv_tombstones WHERE cluster = ?1 AND store_id = ?2)";
    row::one(tables, query, (sql(cluster), sql(id)))
}

/// The ids of the stores of `cluster` that existed before a group was rebuilt. If the cluster has no placement for such
/// a store, the store has lost its keys (P14).
pub(crate) fn earlier(tables: &Connection, cluster: ClusterNumber) -> rusqlite::Result<Vec<u64>> {
    row::all(tables, "SELECT store_id FROM kv_stores WHERE cluster = ?1 AND earlier", [sql(cluster)])
}

/// Records that `cluster` was rebuilt, or the supernodes if it is `None`. Suspends all undo windows. Rebuilt
/// supernodes also forget their tombstones, which may be outdated: a store that still exists becomes unregistered.
pub(crate) fn mark_earlier(tables: &Connection, cluster: Option<ClusterNumber>) -> rusqlite::Result<()> {
    if level_of_tables(tables)? < old_levels::STORE_RECOVERY {
        return Ok(());
    }
    if level_of_tables(tables)? >= old_levels::SAFEGUARDS {
        row::execute(tables, "UPDATE kv_dropped SET window_start_millis = NULL", [])?;
        if cluster.is_none() {
            row::execute(tables, "DELETE FROM kv_tombstones WHERE cluster >= 0", [])?;
        }
    }
    row::execute(tables, "UPDATE kv_stores SET earlier = 1 WHERE ?1 IS NULL OR cluster = ?1", [sql(cluster)])
}

/// Whether `bucket` is the bucket of a store.
pub(crate) fn is_store(tables: &Connection, bucket: BucketId) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM kv_stores WHERE bucket_id = ?1)";
    TABLES.one(tables, query, [sql(bucket)])
}

/// Refuses the bucket of a store. Check the caller's rights first, because the refusal reveals the store (P9).
pub(crate) fn require_file_bucket(tables: &Connection, bucket: &Bucket) -> Result<(), ApplyError> {
    if is_store(tables, bucket.id)? { Err(Refusal::store_bucket(&bucket.name).into()) } else { Ok(()) }
}

/// Refuses to drain or retire a cluster that has stores, because stores cannot move to another cluster.
pub(crate) fn require_none_in(tables: &Connection, cluster: ClusterNumber, name: &str) -> Result<(), ApplyError> {
    let stores: Vec<String> = of_cluster(tables, cluster)?.into_iter().map(|store| store.name).collect();
    if stores.is_empty() {
        return Ok(());
    }
    let message = format!("cluster {name} has key-value stores, which cannot be moved: {}", stores.join(", "));
    let hint = "copy their keys to stores in another cluster, then delete them with `dbfs kv drop`";
    Err(Refusal::new(Kind::Conflict, ErrorCode::NotEmpty, message).hint(hint).into())
}

/// Records that the store `id` was created after the last rebuild, so that its cluster may found its shards.
pub(crate) fn mark_new(tables: &Connection, id: u64) -> rusqlite::Result<()> {
    AddedAt(old_levels::STORE_RECOVERY).execute(
        tables,
        "UPDATE kv_stores SET earlier = 0 WHERE store_id = ?1",
        [sql(id)],
    )
}
