//! Rows of dropped stores. The queries work at every feature level.

use std::cmp::Reverse;

use common::error::Kind;
use common::ids::{ClusterId, UserId};
use common::time::ClusterTime;
use proto::error::ErrorCode;
use proto::kv::v1::StoreDefinition;
use proto::rights::Rights;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::group;
use crate::model::buckets::kv_store::KvStore;
use crate::model::buckets::owner;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::error::ApplyError;
use crate::model::safeguard::{self, Target};
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::SAFEGUARDS);

raft_server::row! {
    /// A dropped store, with columns from `kv_stores` and `clusters`.
    #[derive(Clone, Debug)]
    pub(crate) struct DroppedStore in kv_dropped {
        pub(crate) id: u64 = store_id,
        pub(crate) name: String,
        /// The user or group may have been removed.
        pub(crate) owner: UserId,
        pub(crate) dropped_millis: u64,
        /// `None` while a recovery suspends the undo window.
        pub(crate) window_start_millis: Option<u64>,
        pub(crate) shards: u32,
        pub(crate) replicas: u32,
        pub(crate) quota_bytes: Option<u64>,
        pub(crate) cluster: ClusterNumber,
        pub(crate) cluster_id: ClusterId,
    }
}

impl DroppedStore {
    pub(crate) fn definition(&self) -> StoreDefinition {
        let Self { id, shards, replicas, quota_bytes, .. } = *self;
        let dropped_millis = Some(self.dropped_millis);
        StoreDefinition { id, name: self.name.clone(), shards, replicas, quota_bytes, dropped_millis }
    }

    /// Like [`owner::acting`], by the grants that the store had.
    pub(crate) fn acting_owner(&self, tables: &Connection, caller: Caller) -> rusqlite::Result<UserId> {
        if !owner::is_member(tables, self.owner, caller)? {
            return Ok(self.owner);
        }
        for (grantee, rights) in grants(tables, self.id)? {
            if rights.contains(Rights::MANAGE)
                && (grantee == caller.id || group::has_member(tables, grantee, caller.id)?)
            {
                return Ok(caller.id);
            }
        }
        Ok(self.owner)
    }

    /// The rest of the undo window, unless it is suspended.
    pub(crate) fn due_in_millis(&self, now: ClusterTime, window_millis: u64) -> Option<u64> {
        Some(self.window_start_millis?.saturating_add(window_millis).saturating_sub(now.as_millis()))
    }
}

/// All dropped stores, latest first.
pub(crate) fn all(tables: &Connection) -> rusqlite::Result<Vec<DroppedStore>> {
    let query = "SELECT store_id, kv_dropped.name, owner, dropped_millis, window_start_millis, shards, replicas,
                 quota_bytes, cluster, cluster_id
                 FROM kv_dropped CROSS JOIN kv_stores USING (store_id) CROSS JOIN clusters USING (cluster)";
    let mut stores: Vec<DroppedStore> = TABLES.all(tables, query, [])?;
    stores.sort_unstable_by_key(|store| (Reverse(store.dropped_millis), store.id));
    Ok(stores)
}

/// The grants that the dropped store `id` had. Their users and groups may have been removed.
pub(crate) fn grants(tables: &Connection, id: u64) -> rusqlite::Result<Vec<(UserId, Rights)>> {
    row::all(tables, "SELECT grantee, rights FROM kv_dropped_grants WHERE store_id = ?1 ORDER BY grantee", [sql(id)])
}

/// Gives the dropped stores of `from` to `to`.
pub(crate) fn change_owner(tables: &Connection, from: UserId, to: UserId) -> rusqlite::Result<()> {
    TABLES.execute(tables, "UPDATE kv_dropped SET owner = ?2 WHERE owner = ?1", [sql(from), sql(to)])
}

/// Whether the end of an undo window may purge a store (P6). Not until the recovery of any group is confirmed.
pub(crate) fn may_expire(tables: &Connection) -> rusqlite::Result<bool> {
    safeguard::allows(tables, Target::DroppedStore)
}

/// Refuses to retire a running cluster whose dropped stores can still be restored.
pub(crate) fn require_none_in(tables: &Connection, cluster: ClusterNumber, name: &str) -> Result<(), ApplyError> {
    let stores: Vec<String> = all(tables)?.into_iter().filter(|it| it.cluster == cluster).map(|it| it.name).collect();
    if stores.is_empty() {
        return Ok(());
    }
    let message = format!("cluster {name} has dropped key-value stores that can be restored: {}", stores.join(", "));
    Err(Refusal::new(Kind::Conflict, ErrorCode::NotEmpty, message).hint("delete them with `dbfs kv purge`").into())
}

/// Whether `store` can be restored after it is dropped.
pub(crate) fn has_undo_window(tables: &Connection, store: &KvStore) -> rusqlite::Result<bool> {
    Ok(TABLES.exist(tables)? && !store.is_lost)
}
