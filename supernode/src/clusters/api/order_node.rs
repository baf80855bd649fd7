//! Drains, undrains or retires a member of a cluster or of the names group, or changes voters and leadership.

use common::error::Kind;
use common::ids::NodeId;
use consensus::MemberOrder;
use proto::SUPERNODES;
use proto::audit::v1::Record;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;
use proto::names::v1::NodeVerb;
use proto::registry::v1::NodeOrder;
use proto::registry::v1::cluster_order::Order;

use super::cluster_order;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::context::names_group::group_error;
use crate::enrollment::api::revoke;

/// How the action is described in the error that non-administrators get.
const ACTION: &str = "drain and retire nodes";

pub(crate) async fn handle(call: Call, request: wire::OrderNodeRequest) -> Result<wire::OrderNodeReply, RpcError> {
    let record = audit_record(&request);
    let revoked = revoke::find_keys(&call.context, &request).await?;
    if !revoked.is_empty() {
        // A retry would not find the keys of a retired member, so they are recorded first. A revocation is permanent,
        // so the dry run must show that the order is acceptable.
        execute(&call, wire::OrderNodeRequest { dry_run: true, ..request.clone() }).await?;
        revoke::record_keys(&call, revoked).await?;
    }
    let reply = execute(&call, request).await?;
    if let Some(record) = record {
        call.trail.record(record);
    }
    Ok(reply)
}

/// `None` for a dry run.
fn audit_record(request: &wire::OrderNodeRequest) -> Option<Record> {
    let target = format!("cluster:{}", request.cluster);
    let detail = format!("{:?} node={}", request.verb(), request.node_id).to_lowercase();
    (!request.dry_run).then(|| Record { target, detail, ..Record::default() })
}

async fn execute(call: &Call, request: wire::OrderNodeRequest) -> Result<wire::OrderNodeReply, RpcError> {
    match request.cluster == SUPERNODES {
        true => order_supernode(call, &request).await,
        false => order_chunkserver(call, request).await,
    }
}

async fn order_chunkserver(call: &Call, request: wire::OrderNodeRequest) -> Result<wire::OrderNodeReply, RpcError> {
    let record = audit_record(&request);
    let order = NodeOrder {
        node_id: request.node_id,
        verb: request.verb,
        dry_run: request.dry_run,
        accept_loss: request.accept_loss,
        disk_id: request.disk_id,
        revoke: request.revoke,
        public_key: request.public_key,
    };
    let plan = cluster_order::execute(call, &request.cluster, Order::Node(order), ACTION, record.as_ref()).await?;
    Ok(wire::OrderNodeReply { plan })
}

async fn order_supernode(call: &Call, request: &wire::OrderNodeRequest) -> Result<wire::OrderNodeReply, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(call).await?;
    session.require_admin(context, ACTION).await?;
    let order = match request.verb() {
        _ if !request.disk_id.is_empty() => None,
        NodeVerb::Drain => Some(MemberOrder::Drain),
        NodeVerb::Undrain => Some(MemberOrder::Undrain),
        NodeVerb::Decommission => {
            Some(MemberOrder::Retire { accept_loss: request.accept_loss, revoke: request.revoke })
        }
        NodeVerb::AddVoter => Some(MemberOrder::AddVoter),
        NodeVerb::RemoveVoter => Some(MemberOrder::RemoveVoter),
        NodeVerb::Lead => Some(MemberOrder::Lead),
        // A supernode that lost its directory has no data to recover, so it joins as a new node.
        NodeVerb::AcceptKey | NodeVerb::Unspecified => None,
    };
    let unknown = || RpcError::new(Kind::Invalid, ErrorCode::Invalid, "this operation is not supported for supernodes");
    let order = order.ok_or_else(unknown)?;
    if let Some(record) = audit_record(request) {
        call.trail.announce(&record).await?;
    }
    let node = NodeId::new(request.node_id);
    let plan = context.group.order_member(node, order, request.dry_run).await.map_err(group_error)?;
    if !request.dry_run {
        tracing::info!(%node, ?order, plan, "executed an administrator's order for a supernode");
    }
    Ok(wire::OrderNodeReply { plan })
}
