//! Registers gateways, and finds one for a user.

use proto::error::RpcError;
use proto::gateway::v1 as wire;

use crate::context::Context;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;

pub(crate) async fn heartbeat(call: Call, request: wire::HeartbeatRequest) -> Result<wire::HeartbeatReply, RpcError> {
    call.require_gateway()?;
    let context = &call.context;
    context.gateways.record(context.require_leader()?, context.clock.now(), request)?;
    Ok(wire::HeartbeatReply::default())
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
