//! Retires a cluster that is permanently lost, or drained.

use proto::error::RpcError;
use proto::names::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_replication::Change;
use proto::names_log::v1::command::Body as Command;

use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::replication;

pub(crate) async fn handle(
    call: Call,
    request: wire::RetireClusterRequest,
) -> Result<wire::RetireClusterReply, RpcError> {
    let call = call.with_reply(&wire::RetireClusterReply {});
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    session.require_admin(context, "retire clusters").await?;
    let policy = context.policy();
    let mut reports = context.reports.all(policy).into_values();
    if !reports.any(|report| report.status.name == request.name && report.age <= policy.silence_max) {
        let command = log::RetireCluster { caller: Some(session.to_log_caller()), name: request.name.clone() };
        session.propose(&call, Command::RetireCluster(command)).await?;
        context.losses.check_due.notify_one();
    } else {
        replication::api::admin::commit(&call, Change::RetireDrained(request.name.clone()), false).await?;
    }
    tracing::warn!(cluster = request.name, "cluster retired");
    Ok(wire::RetireClusterReply {})
}
