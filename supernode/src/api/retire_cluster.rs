//! Retires a cluster that is permanently lost.

use common::error::Kind;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;

use super::serve::Call;
use super::session::LoginSession;

pub(super) async fn handle(
    call: Call,
    request: wire::RetireClusterRequest,
) -> Result<wire::RetireClusterReply, RpcError> {
    let context = &call.context;
    let session = LoginSession::of(&call).await?;
    session.require_admin(context, "retire clusters").await?;
    let policy = context.policy();
    let mut reports = context.reports.all(policy).into_values();
    if reports.any(|report| report.status.name == request.name && report.age <= policy.silence_max) {
        let message = format!("cluster {} still reports", request.name);
        return Err(RpcError::new(Kind::Conflict, ErrorCode::ClusterAlive, message)
            .hint("only a lost cluster can be retired; stop all its nodes first"));
    }
    let command = log::RetireCluster { caller: Some(session.claim()), name: request.name.clone() };
    session.propose(&call, Command::RetireCluster(command)).await?;
    tracing::warn!(cluster = request.name, "cluster retired");
    Ok(wire::RetireClusterReply {})
}
