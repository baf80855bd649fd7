//! Finds the stores on which the supernodes and the clusters disagree (P14).
//!
//! An *unregistered* store runs in a cluster, but the supernodes have no record of it, because they were rolled back.
//! Nothing deletes such a store until an administrator has adopted it. A store of a retired cluster is the opposite
//! case: only its record is left.

use common::error::Kind;
use proto::error::{ErrorCode, RpcError};
use proto::kv::v1::{ShardStatus, Store, StoreDefinition, StoreStatus};
use rusqlite::Connection;

use crate::context::Context;
use crate::model::buckets::dropped_store;
use crate::model::buckets::kv_store::{self, KvStore};
use crate::model::clusters::cluster;

/// The unregistered stores, in order of name. Only the leader has the reports that show them.
pub(crate) async fn unregistered(context: &Context) -> Result<Vec<Store>, RpcError> {
    // Read the reports first, so that the tables know every store that was created before a report.
    let policy = context.policy();
    let mut reports = context.reports.all(policy);
    reports.retain(|_, report| report.age <= policy.silence_max && !report.status.stores.is_empty());
    let query = move |tables: &Connection| {
        let (mut found, registered) = (Vec::new(), kv_store::all(tables)?);
        for cluster in cluster::all(tables)?.into_iter().filter(|cluster| !cluster.retired) {
            let Some(report) = reports.get(&cluster.id) else { continue };
            let mut known = kv_store::tombstones(tables, cluster.number, u32::MAX)?;
            known.extend(registered.iter().map(|store| store.id));
            known.extend(dropped_store::all(tables)?.iter().map(|store| store.id));
            let unknown = report.status.stores.iter().filter(|status| !known.contains(&status.store_id));
            found.extend(unknown.map(|status| describe_unregistered(&cluster.name, status)));
        }
        found.sort_by_cached_key(name_of);
        Ok(found)
    };
    context.read_local(query).await
}

fn describe_unregistered(cluster: &str, status: &StoreStatus) -> Store {
    let definition = StoreDefinition {
        id: status.store_id,
        name: status.name.clone(),
        shards: status.shards.len() as u32,
        replicas: status.replicas,
        quota_bytes: status.quota_bytes,
        dropped_millis: None,
    };
    let status = Some(StoreStatus { unregistered: true, ..status.clone() });
    Store { definition: Some(definition), cluster: cluster.to_owned(), status, ..Store::default() }
}

/// The status of a store whose cluster is retired.
pub(crate) fn lost_status(store: &KvStore) -> StoreStatus {
    let shards = vec![ShardStatus { founded: true, lost: true, ..ShardStatus::default() }; store.shards as usize];
    StoreStatus { store_id: store.id, name: store.name.clone(), replicas: store.replicas, shards, ..Default::default() }
}

/// The unregistered stores, and those of retired clusters.
pub(crate) async fn all(context: &Context) -> Result<Vec<Store>, RpcError> {
    let mut found = unregistered(context).await?;
    let query = move |tables: &Connection| {
        for store in kv_store::all(tables)?.iter().filter(|store| store.is_lost) {
            let cluster = cluster::by_number(tables, store.cluster)?.map(|it| it.name).unwrap_or_default();
            let (definition, status) = (Some(store.definition()), Some(lost_status(store)));
            found.push(Store { definition, cluster, status, ..Store::default() });
        }
        Ok(found)
    };
    context.read_local(query).await
}

pub(crate) fn name_of(store: &Store) -> String {
    store.definition.as_ref().map(|definition| definition.name.clone()).unwrap_or_default()
}

/// Refuses to drain a cluster that has an unregistered store, because the drain would leave the store behind.
pub(crate) async fn require_none_in(context: &Context, cluster: &str) -> Result<(), RpcError> {
    let Some(name) = unregistered(context).await?.iter().find(|store| store.cluster == cluster).map(name_of) else {
        return Ok(());
    };
    let message = format!("cluster {cluster} has the unregistered key-value store {name}, which cannot be moved");
    Err(RpcError::new(Kind::Conflict, ErrorCode::NotEmpty, message).hint(format!("run `dbfs kv adopt {name}` first")))
}
