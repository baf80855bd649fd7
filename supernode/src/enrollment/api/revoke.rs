//! Records the keys of a revoked member, so that they get no further certificate.

use common::ids::NodeId;
use prost::bytes::Bytes;
use proto::SUPERNODES;
use proto::error::RpcError;
use proto::names::v1::{NodeVerb, OrderNodeRequest};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_machines::Change;

use super::request::command;
use crate::context::Context;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::enrollment::tables;
use crate::model::clusters::cluster;

/// The digests of the keys that `order` revokes; none without a stored CA. Call this before the order is executed,
/// because a group stops reporting a retired member.
pub(crate) async fn find_keys(context: &Context, order: &OrderNodeRequest) -> Result<Vec<Bytes>, RpcError> {
    let revokes = order.revoke && !order.dry_run && order.verb() == NodeVerb::Decommission && order.disk_id.is_empty();
    if !revokes || !context.read_local(|db| Ok(tables::exist(db)?)).await? {
        return Ok(Vec::new());
    }
    if order.cluster == SUPERNODES {
        let status = context.group.status();
        let keys = status.member(NodeId::new(order.node_id)).into_iter().flat_map(|member| &member.public_keys);
        return Ok(keys.map(|key| Bytes::copy_from_slice(key.bytes())).collect());
    }
    let name = order.cluster.clone();
    let cluster = context.read_local(move |db| Ok(cluster::by_name(db, &name)?)).await?;
    let mut members = cluster.into_iter().flat_map(|cluster| cluster.members.0.members);
    Ok(members.find(|member| member.node_id == order.node_id).map(|member| member.public_keys).unwrap_or_default())
}

pub(crate) async fn record_keys(call: &Call, digests: Vec<Bytes>) -> Result<(), RpcError> {
    let session = LoginSession::authenticate(call).await?;
    let command = command(&call.context, Some(session), Change::RevokeKeys(log::RevokeServerKeys { digests }));
    call.context.propose(command, None).await.map(drop)
}
