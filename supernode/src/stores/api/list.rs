//! Lists stores with their status. Only the leader answers, because only it has the reports of the clusters.

use proto::error::RpcError;
use proto::kv::v1 as wire;
use proto::rights::Rights;
use rusqlite::Connection;

use crate::access::api::session::LoginSession;
use crate::access::core::permission::Caller;
use crate::access::user;
use crate::api::serve::Call;
use crate::clusters::cluster;
use crate::machine::error::ApplyError;
use crate::stores::kv_store::{self, KvStore};
use crate::stores::stranded;

pub(crate) async fn handle(call: Call, request: wire::ListStoresRequest) -> Result<wire::ListStoresReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    call.context.require_leader()?;
    let is_admin = move |tables: &Connection| {
        let caller = session.caller(tables)?;
        Ok(caller.admin && caller.key.is_none())
    };
    let sees_all = request.name.is_empty() && call.context.read_local(is_admin).await?;
    let unregistered = if sees_all { stranded::unregistered(&call.context).await? } else { Vec::new() };
    Ok(wire::ListStoresReply { stores: read(&call, session, request.name).await?, unregistered })
}

/// The store `name`, or all visible stores if the name is empty.
pub(crate) async fn read(call: &Call, session: LoginSession, name: String) -> Result<Vec<wire::Store>, RpcError> {
    let policy = call.context.policy();
    let mut reports = call.context.reports.all(policy);
    reports.retain(|_, report| report.age <= policy.silence_max);
    let query = move |tables: &Connection| {
        let caller = session.caller(tables)?;
        let show = |(store, rights): (KvStore, Rights)| {
            let reported = reports.get(&store.cluster_id).into_iter().flat_map(|report| &report.status.stores);
            let mut status = reported.filter(|status| status.store_id == store.id).cloned();
            let status = if store.is_lost { Some(stranded::lost_status(&store)) } else { status.next() };
            Ok(wire::Store {
                definition: Some(store.definition()),
                owner: user::by_id(tables, store.owner)?.map(|owner| owner.name).unwrap_or_default(),
                cluster: cluster::by_number(tables, store.cluster)?.map(|cluster| cluster.name).unwrap_or_default(),
                status: status.map(|status| redact(status, caller, rights)),
            })
        };
        visible_stores(tables, caller, &name)?.into_iter().map(show).collect()
    };
    call.read(query).await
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
        if !caller.admin || caller.key.is_some() {
            shard.replicas.iter_mut().for_each(|replica| replica.error.clear());
        }
    }
    status
}
