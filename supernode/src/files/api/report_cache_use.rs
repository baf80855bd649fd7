//! Adds a client's shared-cache lookups to this supernode's metrics, because clients have no metrics port.

use proto::error::RpcError;
use proto::names::v1 as wire;

use crate::context::call::Call;
use crate::context::login_session::LoginSession;

pub(crate) async fn handle(
    call: Call,
    request: wire::ReportCacheUseRequest,
) -> Result<wire::ReportCacheUseReply, RpcError> {
    LoginSession::authenticate(&call).await?.check(&call.context).await?;
    let wire::ReportCacheUseRequest { hits, misses, wrong, unavailable } = request;
    for (outcome, count) in [("hit", hits), ("miss", misses), ("wrong", wrong), ("unavailable", unavailable)] {
        call.context.metrics.shared_cache_lookups.with_label_values(&[outcome]).inc_by(count.into());
    }
    Ok(wire::ReportCacheUseReply {})
}
