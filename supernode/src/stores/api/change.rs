//! Creates, changes, drops, restores and purges stores.

use proto::error::RpcError;
use proto::kv::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use raft_server::row::NUMBER_MAX;

use super::{list, placement};
use crate::context::access_change::commit;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::context::names_group::unexpected_reply;
use crate::model::buckets::bucket;
use crate::stores::apply::validate as validate_store;

pub(crate) async fn create(call: Call, request: wire::CreateStoreRequest) -> Result<wire::Store, RpcError> {
    let (session, context) = (LoginSession::authenticate(&call).await?, &call.context);
    session.require_admin(context, "create key-value stores").await?;
    let wire::CreateStoreRequest { name, owner, cluster, shards, replicas, quota_bytes } = request;
    let store_id = (context.random.number() & NUMBER_MAX).max(1);
    let mut command =
        log::CreateStore { name: name.clone(), owner, store_id, shards, replicas, quota_bytes, ..Default::default() };
    validate_store(&command)?;
    // Skip placement if the name is in use: the command is then a retry, or will be refused. A retry must get its
    // stored reply even if no cluster has room for another store.
    let wanted = name.clone();
    if context.read_local(move |tables| Ok(bucket::by_name(tables, &wanted)?)).await?.is_none() {
        command.cluster_id = placement::choose(context, cluster, shards, replicas).await?.bytes().to_vec().into();
    }
    commit_and_describe(call, session, Change::CreateStore(command), name).await
}

pub(crate) async fn update(call: Call, request: wire::UpdateStoreRequest) -> Result<wire::Store, RpcError> {
    let (session, wire::UpdateStoreRequest { name, quota_bytes }) = (LoginSession::authenticate(&call).await?, request);
    commit_and_describe(call, session, Change::UpdateStore(log::UpdateStore { name: name.clone(), quota_bytes }), name)
        .await
}

pub(crate) async fn delete(call: Call, request: wire::DropStoreRequest) -> Result<wire::DropStoreReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let change = match request.permanent {
        true => Change::PurgeStore(log::PurgeStore { name: request.name, dropped_id: None }),
        false => Change::DropStore(request.name),
    };
    commit(&call, session, change).await?;
    Ok(wire::DropStoreReply {})
}

pub(crate) async fn restore(call: Call, request: wire::RestoreStoreRequest) -> Result<wire::Store, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let wire::RestoreStoreRequest { name, store_id, new_name } = request;
    let command = log::RestoreStore { name, store_id, new_name: new_name.clone() };
    commit_and_describe(call, session, Change::RestoreStore(command), new_name).await
}

pub(crate) async fn purge(call: Call, request: wire::PurgeStoreRequest) -> Result<wire::DropStoreReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let command = log::PurgeStore { name: request.name, dropped_id: Some(request.store_id) };
    commit(&call, session, Change::PurgeStore(command)).await?;
    Ok(wire::DropStoreReply {})
}

/// Commits `change`, and returns the store `name`. The command completes and stores the reply.
async fn commit_and_describe(
    call: Call,
    session: LoginSession,
    change: Change,
    name: String,
) -> Result<wire::Store, RpcError> {
    let context = &call.context;
    context.require_leader()?;
    // The store is absent before its creation or restore. In all other cases, the command repeats the refusal.
    let present = context.read_local(list::query(context, session, name.clone())).await.unwrap_or_default().pop();
    let known = match present {
        Some(wire::Store { status, undo_window_millis, .. }) => {
            wire::Store { status, undo_window_millis, ..Default::default() }
        }
        None => wire::Store { undo_window_millis: context.config.timings.trash_keep.as_millis(), ..Default::default() },
    };
    let call = call.with_reply(&known);
    commit(&call, session, change).await?;
    match call.stored_reply()? {
        Some(store) => Ok(store),
        None => list::read(&call, session, name).await?.pop().ok_or_else(unexpected_reply),
    }
}
