//! Registers gateways, and finds one for a user.

use proto::error::RpcError;
use proto::gateway::v1 as wire;

use crate::context::Context;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::status::broken_links::{leader_of, recent_reports};

pub(crate) async fn heartbeat(call: Call, request: wire::HeartbeatRequest) -> Result<wire::HeartbeatReply, RpcError> {
    call.require_gateway()?;
    let context = &call.context;
    let is_broadcast = request.is_broadcast;
    let epoch = if is_broadcast { context.group.epoch() } else { Some(context.require_leader()?) };
    context.gateways.record(epoch, context.clock.now(), request)?;
    let cluster_leaders = if is_broadcast && epoch.is_some() { cluster_leaders(context) } else { Vec::new() };
    Ok(wire::HeartbeatReply { cluster_leaders })
}

fn cluster_leaders(context: &Context) -> Vec<wire::ClusterLeader> {
    let leaders = recent_reports(context).into_iter().filter_map(|cluster| {
        Some(wire::ClusterLeader { cluster: cluster.name.clone(), control: leader_of(&cluster)?.control.clone() })
    });
    leaders.collect()
}

pub(crate) async fn locate(call: Call, _: wire::LocateRequest) -> Result<wire::LocateReply, RpcError> {
    let context = &call.context;
    LoginSession::authenticate(&call).await?.check(context).await?;
    Ok(wire::LocateReply { url: context.gateways.locate(context.require_leader()?, context.clock.now())? })
}

/// The gateways in the installation's status. Their load is included only if `sees_load` is set, because it reveals the
/// activity of other users (P9).
pub(crate) fn status(context: &Context, sees_load: bool) -> Vec<wire::GatewayStatus> {
    let all = context.group.epoch().into_iter().flat_map(|ours| context.gateways.list(ours, context.clock.now()));
    all.map(|gateway| wire::GatewayStatus { load: gateway.load.filter(|_| sees_load), ..gateway }).collect()
}
