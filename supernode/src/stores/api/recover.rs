//! Rebuilds or replaces the lost shards of a store, or adopts an unregistered store. A repeated request changes
//! nothing.

use common::error::Kind;
use proto::audit::v1::Record;
use proto::backup::v1::ResetShards;
use proto::backup::v1::cluster_request::Question;
use proto::error::{ErrorCode, RpcError};
use proto::kv::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use raft_server::row::NUMBER_MAX;

use super::{list, placement};
use crate::context::access_change::commit;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::context::names_group::unexpected_reply;
use crate::core::refusal::Refusal;
use crate::model::buckets::kv_store::KvStore;
use crate::stores::stranded;

pub(crate) async fn handle(call: Call, request: wire::RecoverStoreRequest) -> Result<wire::Store, RpcError> {
    let (session, context) = (LoginSession::authenticate(&call).await?, &call.context);
    session.require_admin(context, "recover key-value stores").await?;
    context.require_leader()?;
    let wire::RecoverStoreRequest { name, adopt, shards, rebuild } = request;
    match (context.kv_stores().await?.into_iter().find(|store| store.name == name), adopt) {
        (Some(store), Some(id)) if store.id == id => {}
        (present, Some(id)) => adopt_store(&call, session, &name, id, present.is_some()).await?,
        (Some(_), None) if shards.is_empty() && rebuild.is_empty() => {}
        (Some(store), None) if shards.is_empty() => rebuild_shards(&call, &store, &rebuild).await?,
        (Some(store), None) => reset(&call, session, store, shards).await?,
        (None, None) => return Err(Refusal::no_store(&name).into()),
    }
    list::read(&call, session, name).await?.pop().ok_or_else(unexpected_reply)
}

async fn reset(call: &Call, session: LoginSession, store: KvStore, shards: Vec<u32>) -> Result<(), RpcError> {
    let context = &call.context;
    let Some(cluster) = context.active_clusters().await?.into_iter().find(|it| it.id == store.cluster_id) else {
        // The store's cluster is retired, so another cluster gets the empty store.
        let cluster = placement::choose(context, String::new(), store.shards, store.replicas).await?;
        let id = (context.random.number() & NUMBER_MAX).max(1);
        let command = to_command(wire::StoreDefinition { id, ..store.definition() }, cluster);
        return commit(call, session, Change::ReplaceStore(command)).await.map(drop);
    };
    let shards = validate_shards(&store, &shards)?;
    let record = audit_record(&store, "shards", &shards);
    call.trail.announce(&record).await?;
    let keep_in = keep_survivors(call, session, &store, &shards).await?;
    let order = ResetShards { store_id: store.id, shards, keep_in, rebuild: Vec::new() };
    context.ask_cluster(&cluster, Question::ResetShards(order)).await?;
    call.trail.record(record);
    Ok(())
}

/// Adds a dropped store for the surviving replicas of `shards`, if there are any, and returns its id (P6).
async fn keep_survivors(
    call: &Call,
    session: LoginSession,
    store: &KvStore,
    shards: &[u32],
) -> Result<Option<u64>, RpcError> {
    let status = list::read(call, session, store.name.clone()).await?.pop().and_then(|store| store.status);
    let status = status.ok_or_else(|| no_report_error(store))?;
    let mut selected = shards.iter().filter_map(|index| status.shards.get(*index as usize));
    let Some(shard) = selected.find(|shard| !shard.survivor.is_empty() || !shard.unchecked.is_empty()) else {
        return Ok(None);
    };
    // The founder's id is random. Deriving the id from it makes a repeated request use the same dropped store.
    let dropped_id = store.id.wrapping_add(shard.founder) & NUMBER_MAX;
    commit(call, session, Change::KeepSurvivors(log::KeepSurvivors { name: store.name.clone(), dropped_id })).await?;
    Ok(Some(dropped_id))
}

async fn rebuild_shards(call: &Call, store: &KvStore, shards: &[u32]) -> Result<(), RpcError> {
    let context = &call.context;
    let rebuild = validate_shards(store, shards)?;
    let cluster = context.active_clusters().await?.into_iter().find(|cluster| cluster.id == store.cluster_id);
    let cluster = cluster.ok_or_else(|| super::open::store_lost_error(&store.name))?;
    if !context.reports.all(context.policy()).contains_key(&store.cluster_id) {
        return Err(no_report_error(store));
    }
    let record = audit_record(store, "rebuild", &rebuild);
    call.trail.announce(&record).await?;
    let order = ResetShards { store_id: store.id, rebuild, ..ResetShards::default() };
    context.ask_cluster(&cluster, Question::ResetShards(order)).await?;
    call.trail.record(record);
    Ok(())
}

fn no_report_error(store: &KvStore) -> RpcError {
    let message = format!("the cluster of store '{}' has not reported on it recently", store.name);
    RpcError::new(Kind::Retry, ErrorCode::KvNotReady, message)
}

/// Returns `shards` in order and without duplicates.
fn validate_shards(store: &KvStore, shards: &[u32]) -> Result<Vec<u32>, Refusal> {
    if let Some(shard) = shards.iter().find(|shard| **shard >= store.shards) {
        return Err(Refusal::invalid(ErrorCode::Invalid, format!("store '{}' has no shard {shard}", store.name)));
    }
    Ok((0..store.shards).filter(|shard| shards.contains(shard)).collect())
}

fn audit_record(store: &KvStore, label: &str, shards: &[u32]) -> Record {
    let detail = format!("{label}={}", Vec::from_iter(shards.iter().map(u32::to_string)).join(","));
    Record { target: format!("/{}", store.name), detail, ..Record::default() }
}

async fn adopt_store(call: &Call, session: LoginSession, name: &str, id: u64, is_taken: bool) -> Result<(), RpcError> {
    let mut all = stranded::unregistered(&call.context).await?.into_iter();
    let found = all.find_map(|store| Some((store.definition.filter(|it| it.id == id)?, store.cluster)));
    let (definition, cluster) = found.ok_or_else(|| Refusal::no_store(name))?;
    let cluster = call.context.active_cluster(&cluster).await?.id;
    let command = to_command(wire::StoreDefinition { name: name.to_owned(), ..definition }, cluster);
    if is_taken {
        let status = list::read(call, session, name.to_owned()).await?.pop().and_then(|store| store.status);
        if !status.is_some_and(|status| status.shards.iter().any(|shard| shard.lost)) {
            let message = format!("another store has the name '{name}', and it is not lost");
            return Err(RpcError::new(Kind::Conflict, ErrorCode::BucketExists, message));
        }
    }
    let change = if is_taken { Change::ReplaceStore(command) } else { Change::CreateStore(command) };
    commit(call, session, change).await.map(drop)
}

fn to_command(definition: wire::StoreDefinition, cluster: common::ids::ClusterId) -> log::CreateStore {
    let wire::StoreDefinition { id, name, shards, replicas, quota_bytes, .. } = definition;
    let cluster_id = cluster.bytes().to_vec().into();
    log::CreateStore { name, owner: String::new(), store_id: id, cluster_id, shards, replicas, quota_bytes }
}
