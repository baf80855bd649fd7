//! Issues the ticket for a store. Any supernode can answer, and it uses only committed state. A store can therefore be
//! opened while its cluster has no leader.

use std::time::Duration;

use common::error::Kind;
use proto::error::{ErrorCode, RpcError};
use proto::kv::{TICKET_LIFETIME, v1 as wire};
use proto::ticket::{self, Purpose};
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::{access_key, expiry, rules};
use crate::model::clusters::cluster;
use crate::model::error::ApplyError;

pub(crate) async fn handle(call: Call, request: wire::OpenStoreRequest) -> Result<wire::OpenStoreReply, RpcError> {
    let (session, context) = (LoginSession::authenticate(&call).await?, &call.context);
    let query = move |tables: &Connection| {
        let caller = session.caller(tables)?;
        let name = if request.name.is_empty() { store_of_key(tables, caller)? } else { request.name };
        let (store, rights) = super::find(tables, caller, &name)?;
        let cluster = cluster::by_number(tables, store.cluster)?.filter(|cluster| !cluster.retired);
        let key = caller.key.map(|id| access_key::by_id(tables, id)).transpose()?.flatten();
        let deadline = key.map_or(Ok(None), |key| expiry::deadline(tables, &key))?;
        Ok((store, rights, cluster.ok_or_else(|| store_lost_error(&name))?, deadline))
    };
    let (store, rights, cluster, deadline) = call.read(query).await?;
    let epoch = Some(context.group.applied_epoch());
    let now = context.moment();
    let key_lifetime = deadline.map(|deadline| Duration::from_millis(now.millis_until(deadline)));
    let lifetime = key_lifetime.map_or(TICKET_LIFETIME, |left| left.min(TICKET_LIFETIME));
    let purpose = Purpose::Store(ticket::v1::Store { store_id: store.id, rights: rights.bits() });
    let definition = store.definition();
    let load_key = Some(session.load_key.with_bucket(&definition.name));
    Ok(wire::OpenStoreReply {
        definition: Some(definition),
        ticket: context
            .keyring
            .sign_charged(epoch, now.cluster, lifetime, session.principal, purpose, load_key)?
            .into(),
        issued_millis: now.cluster.as_millis(),
        expires_in_millis: u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX),
        cluster: cluster.name,
        nodes: cluster.members.0.members.into_iter().map(|member| member.control).collect(),
    })
}

/// The name of the bucket to which the caller's access key is limited.
fn store_of_key(tables: &Connection, caller: Caller) -> Result<String, ApplyError> {
    let (scope, _) = rules::key_scope(tables, caller)?;
    let unlimited = || {
        Refusal::new(Kind::NotFound, ErrorCode::KvStoreNotFound, "the login is not limited to a key-value store")
            .hint("use an access key from `dbfs key create --kv STORE`")
    };
    Ok(scope.bucket().ok_or_else(unlimited)?.to_owned())
}

pub(super) fn store_lost_error(name: &str) -> Refusal {
    Refusal::new(Kind::Conflict, ErrorCode::ClusterRetired, format!("store '{name}' is lost: its cluster was retired"))
        .hint(format!("an administrator restores it with `dbfs backup restore DIR --kv {name}`"))
}
