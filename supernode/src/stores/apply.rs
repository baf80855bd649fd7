//! Creates, changes and drops key-value stores.
//!
//! Invariant (P6): a cluster deletes a store only because of its tombstone, never because the store is missing from the
//! list in a heartbeat reply. A tombstone stays until the cluster has committed the drop or is retired.

use common::error::Kind;
use consensus::level_of_tables;
use proto::account::check_name_of;
use proto::error::ErrorCode;
use proto::kv::{SHARDS_MAX, STORES_MAX};
use proto::names_log::v1 as log;
use service::row::{self, sql};

use super::kv_store;
use crate::access::core::permission::{Action, Caller, check};
use crate::access::user;
use crate::buckets;
use crate::buckets::restrictions::{self, Restrictions};
use crate::clusters::cluster::ClusterNumber;
use crate::core::refusal::Refusal;
use crate::machine::context::ApplyContext;
use crate::machine::error::ApplyError;
use crate::machine::{fields, levels};
use crate::replication::condition;

/// Checks the name, shard count and replica count of a new store.
pub(crate) fn validate(command: &log::CreateStore) -> Result<(), Refusal> {
    check_name_of("store", &command.name).map_err(|message| Refusal::invalid(ErrorCode::BucketName, message))?;
    let message = match (command.shards, command.replicas) {
        (1..=SHARDS_MAX, 1 | 3 | 5) => return Ok(()),
        (1..=SHARDS_MAX, replicas) => format!("a store must have 1, 3 or 5 replicas, not {replicas}"),
        (shards, _) => format!("a store must have 1 to {SHARDS_MAX} shards, not {shards}"),
    };
    Err(Refusal::invalid(ErrorCode::Invalid, message))
}

pub(crate) fn create(
    at: ApplyContext<'_>,
    caller: Caller,
    command: &log::CreateStore,
    wall_millis: u64,
) -> Result<(), ApplyError> {
    check(caller, Action::Administer("create key-value stores"))?;
    validate(command)?;
    let owner = user::account(at.tables, caller, &command.owner)?;
    buckets::apply::create_delete::check_new(at, caller, &command.name, &owner)?;
    let stores = kv_store::all(at.tables)?;
    if stores.len() as u64 >= STORES_MAX {
        let refusal = Refusal::access_limit(format!("the installation already has {STORES_MAX} key-value stores"));
        return Err(refusal.hint("delete unused stores with `dbfs kv drop`").into());
    }
    let cluster = accepting_cluster(at, &command.cluster_id)?;
    let id = command.store_id;
    require_unused(at, cluster, id)?;
    let bucket = buckets::apply::create_delete::insert(at, &command.name, owner.id, wall_millis)?;
    // Add a restrictions row. Uploads check whether a bucket belongs to a store only if the bucket has such a row.
    restrictions::set(at.tables, bucket, &Restrictions::default())?;
    row::execute(
        at.tables,
        "INSERT INTO kv_stores (store_id, bucket_id, cluster, shards, replicas, quota_bytes)
         VALUES (?1, ?2, ?3, ?4, ?5, ?6)",
        (sql(id), sql(bucket), sql(cluster), command.shards, command.replicas, sql(command.quota_bytes)),
    )?;
    if level_of_tables(at.tables)? >= levels::STORE_RECOVERY {
        row::execute(at.tables, "UPDATE kv_stores SET earlier = 0 WHERE store_id = ?1", [sql(id)])?;
    }
    Ok(())
}

/// Gives the bucket of a store, and so its name, owner, grants and access keys, to another store. The replaced store
/// gets no tombstone: its cluster keeps any shards that are left, as an unregistered store.
pub(crate) fn replace(at: ApplyContext<'_>, caller: Caller, command: &log::CreateStore) -> Result<(), ApplyError> {
    check(caller, Action::Administer("recover key-value stores"))?;
    validate(command)?;
    let old = kv_store::by_name(at.tables, &command.name)?.ok_or_else(|| Refusal::no_store(&command.name))?;
    let (id, cluster) = (command.store_id, accepting_cluster(at, &command.cluster_id)?);
    require_unused(at, cluster, id)?;
    Ok(row::execute(
        at.tables,
        "UPDATE kv_stores SET store_id = ?2, cluster = ?3, shards = ?4, replicas = ?5, quota_bytes = ?6, earlier = 0
         WHERE store_id = ?1",
        (sql(old.id), sql(id), sql(cluster), command.shards, command.replicas, sql(command.quota_bytes)),
    )?)
}

fn require_unused(at: ApplyContext<'_>, cluster: ClusterNumber, id: u64) -> Result<(), ApplyError> {
    let is_registered = kv_store::all(at.tables)?.iter().any(|store| store.id == id);
    if is_registered || kv_store::tombstones(at.tables, cluster, u32::MAX)?.contains(&id) {
        let refusal = Refusal::new(Kind::Conflict, ErrorCode::Exists, "the generated store id is in use");
        return Err(refusal.hint("try again").into());
    }
    Ok(())
}

/// Returns the cluster that the proposer chose. Fails if its drain or retirement was committed in the meantime.
fn accepting_cluster(at: ApplyContext<'_>, id: &[u8]) -> Result<ClusterNumber, ApplyError> {
    let found = condition::all(at.tables)?.into_iter().find(|cluster| cluster.id.bytes() == id && !cluster.draining);
    let refusal = || Refusal::new(Kind::Conflict, ErrorCode::NoCluster, "the chosen cluster no longer accepts stores");
    Ok(found.ok_or_else(|| refusal().hint("try again"))?.number)
}

pub(crate) fn update(at: ApplyContext<'_>, caller: Caller, command: &log::UpdateStore) -> Result<(), ApplyError> {
    check(caller, Action::Administer("change key-value stores"))?;
    let store = kv_store::by_name(at.tables, &command.name)?.ok_or_else(|| Refusal::no_store(&command.name))?;
    let statement = "UPDATE kv_stores SET quota_bytes = ?2 WHERE store_id = ?1";
    Ok(row::execute(at.tables, statement, (sql(store.id), sql(command.quota_bytes)))?)
}

pub(crate) fn delete(at: ApplyContext<'_>, caller: Caller, name: &str) -> Result<(), ApplyError> {
    let (found, missing) = (kv_store::by_name(at.tables, name)?, Refusal::no_store(name));
    check(caller, Action::Own { owner: found.as_ref().map(|store| store.owner), missing: &missing })?;
    let store = found.ok_or(missing)?;
    let (bucket, details) = buckets::apply::create_delete::find(at.tables, caller, name)?;
    buckets::apply::create_delete::remove(at, &bucket, details)?;
    row::execute(at.tables, "DELETE FROM kv_stores WHERE store_id = ?1", [sql(store.id)])?;
    if !store.is_lost {
        let statement = "INSERT INTO kv_tombstones (cluster, store_id) VALUES (?1, ?2)";
        row::execute(at.tables, statement, (sql(store.cluster), sql(store.id)))?;
    }
    Ok(())
}

/// Deletes tombstones of one cluster.
pub(crate) fn forget(at: ApplyContext<'_>, command: &log::ForgetStores) -> Result<log::Done, ApplyError> {
    let cluster = fields::cluster(at, &command.cluster_id)?.number;
    let statement = "DELETE FROM kv_tombstones WHERE cluster = ?1 AND store_id = ?2";
    command.store_ids.iter().try_for_each(|id| row::execute(at.tables, statement, (sql(cluster), sql(*id))))?;
    Ok(log::Done {})
}
