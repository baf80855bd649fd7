//! Lists stores with their status. Only the leader answers, because only it has the reports of the clusters.

use std::collections::BTreeMap;

use common::ids::{ClusterId, UserId};
use proto::error::RpcError;
use proto::kv::v1 as wire;
use proto::names::v1::ClusterStatus;
use proto::rights::Rights;
use rusqlite::Connection;

use crate::context::Context;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::user;
use crate::model::buckets::dropped_store::{self, DroppedStore};
use crate::model::buckets::kv_store::{self, KvStore};
use crate::model::clusters::cluster::{self, ClusterNumber};
use crate::model::error::ApplyError;
use crate::stores::stranded;

pub(crate) async fn handle(call: Call, request: wire::ListStoresRequest) -> Result<wire::ListStoresReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    call.context.require_leader()?;
    let is_admin = move |tables: &Connection| {
        let caller = session.caller(tables)?;
        Ok(caller.is_unrestricted_admin())
    };
    let sees_all = request.name.is_empty() && call.context.read_local(is_admin).await?;
    let unregistered = if sees_all { stranded::unregistered(&call.context).await? } else { Vec::new() };
    let dropped = if request.name.is_empty() { read_dropped(&call, session).await? } else { Vec::new() };
    Ok(wire::ListStoresReply { stores: read(&call, session, request.name).await?, unregistered, dropped })
}

/// The store `name`, or all visible stores if the name is empty.
pub(crate) async fn read(call: &Call, session: LoginSession, name: String) -> Result<Vec<wire::Store>, RpcError> {
    call.read(query(&call.context, session, name)).await
}

pub(super) fn query(
    context: &Context,
    session: LoginSession,
    name: String,
) -> impl FnOnce(&Connection) -> Result<Vec<wire::Store>, ApplyError> + use<> {
    let reported = recent_statuses(context);
    let window_millis = context.config.timings.trash_keep.as_millis();
    move |tables: &Connection| {
        let caller = session.caller(tables)?;
        let show = |(store, rights): (KvStore, Rights)| {
            // The state of a restored store is unknown until its cluster has learned of the restore.
            let status = reported.get(&(store.cluster_id, store.id)).filter(|status| !status.dropped).cloned();
            let status = if store.is_lost { Some(stranded::lost_status(&store)) } else { status };
            Ok(wire::Store {
                status: status.map(|status| redact(status, caller, rights)),
                undo_window_millis: if dropped_store::has_undo_window(tables, &store)? { window_millis } else { 0 },
                ..describe(tables, store.definition(), store.owner, store.cluster)?
            })
        };
        visible_stores(tables, caller, &name)?.into_iter().map(show).collect()
    }
}

/// The store `name`, without the fields that depend on the leader's reports and configuration.
pub(crate) fn describe_by_name(tables: &Connection, name: &str) -> Result<wire::Store, ApplyError> {
    let store = kv_store::by_name(tables, name)?.ok_or_else(|| Refusal::no_store(name))?;
    Ok(describe(tables, store.definition(), store.owner, store.cluster)?)
}

/// The dropped stores that the caller may restore.
async fn read_dropped(call: &Call, session: LoginSession) -> Result<Vec<wire::DroppedStore>, RpcError> {
    let reported = recent_statuses(&call.context);
    let now = call.context.now();
    let window_millis = call.context.config.timings.trash_keep.as_millis();
    let query = move |tables: &Connection| {
        let caller = session.caller(tables)?;
        let show = |store: &DroppedStore| {
            let status = reported.get(&(store.cluster_id, store.id)).map(|it| redact(it.clone(), caller, Rights::ALL));
            let described = describe(tables, store.definition(), store.owner, store.cluster)?;
            Ok(wire::DroppedStore {
                store: Some(wire::Store { status, ..described }),
                dropped_ago_millis: now.as_millis().saturating_sub(store.dropped_millis),
                due_in_millis: store.due_in_millis(now, window_millis),
            })
        };
        let mut restorable = Vec::new();
        for store in dropped_store::all(tables)? {
            if caller.controls(store.acting_owner(tables, caller)?) {
                restorable.push(store);
            }
        }
        restorable.iter().map(show).collect()
    };
    call.read(query).await
}

/// Removes the dropped and purged stores from the statuses of `clusters`. Returns the number of dropped stores.
pub(crate) async fn hide_dropped(context: &Context, clusters: &mut [ClusterStatus]) -> Result<u64, RpcError> {
    let dropped = context.read_local(|tables| Ok(dropped_store::all(tables)?)).await?;
    for cluster in clusters {
        cluster.stores.retain(|status| !status.dropped && dropped.iter().all(|store| store.id != status.store_id));
    }
    Ok(dropped.len() as u64)
}

/// The statuses in recent reports, by cluster and store id.
fn recent_statuses(context: &Context) -> BTreeMap<(ClusterId, u64), wire::StoreStatus> {
    let policy = context.policy();
    let mut statuses = BTreeMap::new();
    for (cluster, report) in context.reports.all(policy).into_iter().filter(|(_, it)| it.age <= policy.silence_max) {
        statuses.extend(report.status.stores.iter().map(|status| ((cluster, status.store_id), status.clone())));
    }
    statuses
}

fn describe(
    tables: &Connection,
    definition: wire::StoreDefinition,
    owner: UserId,
    cluster: ClusterNumber,
) -> rusqlite::Result<wire::Store> {
    Ok(wire::Store {
        definition: Some(definition),
        owner: user::by_id(tables, owner)?.map(|owner| owner.name).unwrap_or_default(),
        cluster: cluster::by_number(tables, cluster)?.map(|cluster| cluster.name).unwrap_or_default(),
        ..wire::Store::default()
    })
}

fn visible_stores(tables: &Connection, caller: Caller, name: &str) -> Result<Vec<(KvStore, Rights)>, ApplyError> {
    if !name.is_empty() {
        return Ok(vec![super::find(tables, caller, name)?]);
    }
    let mut found = Vec::new();
    for store in kv_store::all(tables)? {
        let rights = super::rights(tables, caller, &store)?;
        found.extend((!rights.is_empty()).then_some((store, rights)));
    }
    Ok(found)
}

/// Hides the usage from callers who may not list the keys. Hides node errors from non-administrators.
fn redact(mut status: wire::StoreStatus, caller: Caller, rights: Rights) -> wire::StoreStatus {
    for shard in &mut status.shards {
        if !rights.contains(Rights::LIST) {
            (shard.keys, shard.bytes) = (0, 0);
        }
        if !caller.is_unrestricted_admin() {
            shard.replicas.iter_mut().for_each(|replica| replica.error.clear());
        }
    }
    status
}
