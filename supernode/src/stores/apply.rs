//! Creates and changes key-value stores.

use common::error::Kind;
use common::ids::{BucketId, UserId};
use proto::account::check_name_of;
use proto::error::ErrorCode;
use proto::kv::{SHARDS_MAX, STORES_MAX};
use proto::names_log::v1 as log;
use raft_server::row::{self, sql};

use crate::core::permission::{Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::access::revoke_keys::BucketKeys;
use crate::model::access::user::User;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::restrictions::{self, Restrictions};
use crate::model::buckets::{create_delete, kv_store, owner};
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::condition;
use crate::model::error::ApplyError;

/// Checks the name, shard count and replica count of a new store.
pub(crate) fn validate(command: &log::CreateStore) -> Result<(), Refusal> {
    validate_name(&command.name)?;
    let message = match (command.shards, command.replicas) {
        (1..=SHARDS_MAX, 1 | 3 | 5) => return Ok(()),
        (1..=SHARDS_MAX, replicas) => format!("a store must have 1, 3 or 5 replicas, not {replicas}"),
        (shards, _) => format!("a store must have 1 to {SHARDS_MAX} shards, not {shards}"),
    };
    Err(Refusal::invalid(ErrorCode::Invalid, message))
}

pub(super) fn validate_name(name: &str) -> Result<(), Refusal> {
    check_name_of("store", name).map_err(|message| Refusal::invalid(ErrorCode::BucketName, message))
}

/// Checks that `name` is free, and that the installation and `owner` may have another store.
pub(super) fn check_new(at: ApplyContext<'_>, caller: Caller, name: &str, owner: &User) -> Result<(), ApplyError> {
    create_delete::check_new(at, caller, name, owner)?;
    if kv_store::all(at.tables)?.len() as u64 >= STORES_MAX {
        let refusal = Refusal::access_limit(format!("the installation already has {STORES_MAX} key-value stores"));
        return Err(refusal.hint("delete unused stores with `dbfs kv drop`").into());
    }
    Ok(())
}

pub(super) fn insert_bucket(
    at: ApplyContext<'_>,
    name: &str,
    owner: UserId,
    wall_millis: u64,
    keys: BucketKeys,
) -> rusqlite::Result<BucketId> {
    let bucket = create_delete::insert(at, name, owner, wall_millis, keys)?;
    // Add a restrictions row. Uploads check whether a bucket belongs to a store only if the bucket has such a row.
    restrictions::set(at.tables, bucket, &Restrictions::default())?;
    Ok(bucket)
}

pub(crate) fn create(
    at: ApplyContext<'_>,
    caller: Caller,
    command: &log::CreateStore,
    wall_millis: u64,
) -> Result<(), ApplyError> {
    check(caller, Action::Administer("create key-value stores"))?;
    validate(command)?;
    let owner = owner::of_new(at.tables, caller, &command.owner)?;
    check_new(at, caller, &command.name, &owner)?;
    let cluster = accepting_cluster(at, &command.cluster_id)?;
    let id = command.store_id;
    require_unused(at, cluster, id)?;
    let bucket = insert_bucket(at, &command.name, owner.id, wall_millis, BucketKeys::Revoked)?;
    row::execute(
        at.tables,
        "INSERT INTO kv_stores (store_id, bucket_id, cluster, shards, replicas, quota_bytes)
         VALUES (?1, ?2, ?3, ?4, ?5, ?6)",
        (sql(id), sql(bucket), sql(cluster), command.shards, command.replicas, sql(command.quota_bytes)),
    )?;
    Ok(kv_store::mark_new(at.tables, id)?)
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
    if kv_store::is_id_used(at.tables, cluster, id)? {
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
