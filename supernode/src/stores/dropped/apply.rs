//! Drops, restores and purges key-value stores.
//!
//! Invariant (P6): a cluster deletes a store only because of its tombstone, never because the store is missing from the
//! list in a heartbeat reply. A tombstone stays until the cluster has committed the purge or is retired.
//!
//! Invariant (P9): access keys name a path, not a store. They outlast a drop only if no other dropped store has that
//! name, so a restore under the old name never finds the keys of another store.

use common::error::Kind;
use consensus::{FeatureLevel, SpaceUse};
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::permission::{Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::access::grant::{self, Grant};
use crate::model::access::revoke_keys::BucketKeys;
use crate::model::access::{group, user};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::dropped_store::{self, DroppedStore};
use crate::model::buckets::kv_store::{self, KvStore};
use crate::model::buckets::{create_delete, owner};
use crate::model::clusters::cluster::{self, ClusterNumber};
use crate::model::command::{ApplyResult, DONE, Declaration, Effects, LogCommand};
use crate::model::error::ApplyError;
use crate::model::{counter, fields};
use crate::stores::apply::{check_new, insert_bucket, validate_name};

/// Removes the bucket of a store, and begins the undo window if there is one.
pub(crate) fn delete(at: ApplyContext<'_>, caller: Caller, name: &str) -> Result<(), ApplyError> {
    remove_bucket(at, caller, name, true)
}

pub(crate) fn purge(at: ApplyContext<'_>, caller: Caller, command: &log::PurgeStore) -> Result<(), ApplyError> {
    match command.dropped_id {
        Some(id) => Ok(purge_dropped(at.tables, &find(at.tables, caller, &command.name, id)?)?),
        None => remove_bucket(at, caller, &command.name, false),
    }
}

fn remove_bucket(at: ApplyContext<'_>, caller: Caller, name: &str, keeps_store: bool) -> Result<(), ApplyError> {
    let found = kv_store::by_name(at.tables, name)?;
    let missing = Refusal::no_store(name);
    let owner = found.as_ref().map(|store| owner::acting(at.tables, caller, name, store.owner)).transpose()?;
    check(caller, Action::Own { owner, missing: &missing })?;
    let store = found.ok_or(missing)?;
    let (bucket, details) = create_delete::find(at.tables, caller, name)?;
    let is_restorable = keeps_store && dropped_store::has_undo_window(at.tables, &store)?;
    let keeps_keys = is_restorable && dropped_store::all(at.tables)?.iter().all(|dropped| dropped.name != name);
    let keys = if keeps_keys { BucketKeys::Kept } else { BucketKeys::Revoked };
    if is_restorable {
        begin_window(at, &store, store.id)?;
        let statement = "INSERT INTO kv_dropped_grants (store_id, grantee, rights)
                         SELECT ?1, grantee, rights FROM grants WHERE prefix = ?2";
        row::execute(at.tables, statement, (sql(store.id), format!("/{name}/")))?;
    } else {
        replace_with_tombstone(at.tables, store.cluster, store.id)?;
    }
    Ok(create_delete::remove(at, &bucket, details, keys)?)
}

/// Adds the dropped store for the survivors of a reset, unless an earlier attempt has added it.
pub(crate) fn keep_survivors(
    at: ApplyContext<'_>,
    caller: Caller,
    command: &log::KeepSurvivors,
) -> Result<(), ApplyError> {
    check(caller, Action::Administer("recover key-value stores"))?;
    let store = kv_store::by_name(at.tables, &command.name)?.ok_or_else(|| Refusal::no_store(&command.name))?;
    if kv_store::is_id_used(at.tables, store.cluster, command.dropped_id)? {
        return Ok(());
    }
    let unused_bucket = counter::BUCKET.next(at.tables)?;
    // `earlier` keeps the cluster from founding empty shards.
    let statement = "INSERT INTO kv_stores (store_id, bucket_id, cluster, shards, replicas, quota_bytes, earlier)
                     SELECT ?2, ?3, cluster, shards, replicas, quota_bytes, 1 FROM kv_stores WHERE store_id = ?1";
    row::execute(at.tables, statement, (sql(store.id), sql(command.dropped_id), sql(unused_bucket)))?;
    Ok(begin_window(at, &store, command.dropped_id)?)
}

/// Gives a dropped store a new bucket with its former grants. If its owner was removed, the caller becomes the owner.
pub(crate) fn restore(
    at: ApplyContext<'_>,
    caller: Caller,
    command: &log::RestoreStore,
    wall_millis: u64,
) -> Result<(), ApplyError> {
    let store = find(at.tables, caller, &command.name, command.store_id)?;
    let owner = match user::by_id(at.tables, store.owner)? {
        Some(owner) => owner,
        None => user::account(at.tables, caller, "")?,
    };
    validate_name(&command.new_name)?;
    check_new(at, caller, &command.new_name, &owner)?;
    let keys = if command.new_name == store.name { BucketKeys::Kept } else { BucketKeys::Revoked };
    let bucket = insert_bucket(at, &command.new_name, owner.id, wall_millis, keys)?;
    row::execute(at.tables, "UPDATE kv_stores SET bucket_id = ?2 WHERE store_id = ?1", (sql(store.id), sql(bucket)))?;
    for (grantee, rights) in dropped_store::grants(at.tables, store.id)? {
        if user::by_id(at.tables, grantee)?.is_some() || group::by_id(at.tables, grantee)?.is_some() {
            grant::set(at.tables, &Grant { prefix: format!("/{}/", command.new_name), grantee, bucket, rights })?;
        }
    }
    Ok(end_window(at.tables, store.id)?)
}

/// Purges the stores that are due. A window that a recovery has suspended starts again in full, because the lost
/// history may have restored the store.
impl LogCommand for log::ExpireStores {
    fn declare(&self) -> Declaration<'_> {
        let Self { window_millis: _ } = self;
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, [], Effects::WATCHED)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        if !dropped_store::may_expire(at.tables)? {
            return Ok(DONE);
        }
        for store in dropped_store::all(at.tables)? {
            if store.due_in_millis(at.now, self.window_millis) == Some(0) {
                purge_dropped(at.tables, &store)?;
            }
        }
        let statement = "UPDATE kv_dropped SET window_start_millis = ?1 WHERE window_start_millis IS NULL";
        row::execute(at.tables, statement, [sql(at.now)])?;
        Ok(DONE)
    }
}

/// Deletes tombstones of one cluster.
impl LogCommand for log::ForgetStores {
    fn declare(&self) -> Declaration<'_> {
        let Self { cluster_id: _, store_ids } = self;
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, store_ids.iter().copied(), Effects::WATCHED)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let cluster = fields::cluster(at, &self.cluster_id)?.number;
        let statement = "DELETE FROM kv_tombstones WHERE cluster = ?1 AND store_id = ?2";
        self.store_ids.iter().try_for_each(|id| row::execute(at.tables, statement, (sql(cluster), sql(*id))))?;
        Ok(DONE)
    }
}

/// The store of another user is reported as missing (P9).
fn find(tables: &Connection, caller: Caller, name: &str, id: u64) -> Result<DroppedStore, ApplyError> {
    let found = dropped_store::all(tables)?.into_iter().find(|store| store.id == id && store.name == name);
    let message = format!("there is no dropped key-value store '{name}' with this id");
    let missing = Refusal::new(Kind::NotFound, ErrorCode::KvStoreNotFound, message);
    let owner = found.as_ref().map(|store| store.acting_owner(tables, caller)).transpose()?;
    check(caller, Action::Own { owner, missing: &missing })?;
    Ok(found.ok_or(missing)?)
}

fn begin_window(at: ApplyContext<'_>, store: &KvStore, id: u64) -> rusqlite::Result<()> {
    let start = dropped_store::may_expire(at.tables)?.then_some(at.now);
    let statement = "INSERT INTO kv_dropped (store_id, name, owner, dropped_millis, window_start_millis)
                     VALUES (?1, ?2, ?3, ?4, ?5)";
    row::execute(at.tables, statement, (sql(id), &store.name, sql(store.owner), sql(at.now), sql(start)))
}

fn end_window(tables: &Connection, id: u64) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM kv_dropped_grants WHERE store_id = ?1", [sql(id)])?;
    row::execute(tables, "DELETE FROM kv_dropped WHERE store_id = ?1", [sql(id)])
}

fn purge_dropped(tables: &Connection, store: &DroppedStore) -> rusqlite::Result<()> {
    end_window(tables, store.id)?;
    replace_with_tombstone(tables, store.cluster, store.id)
}

/// A retired cluster gets no tombstone, because it would never confirm it.
fn replace_with_tombstone(tables: &Connection, cluster: ClusterNumber, id: u64) -> rusqlite::Result<()> {
    if cluster::by_number(tables, cluster)?.is_some_and(|cluster| !cluster.retired) {
        row::execute(tables, "INSERT INTO kv_tombstones (cluster, store_id) VALUES (?1, ?2)", (sql(cluster), sql(id)))?;
    }
    row::execute(tables, "DELETE FROM kv_stores WHERE store_id = ?1", [sql(id)])
}
