//! Gives an administrator's order to a cluster, and waits until it was carried out or refused.

use std::time::Duration;

use common::error::Kind;
use proto::error::{ErrorCode, RpcError};
use proto::registry::v1::ClusterOrder;
use proto::registry::v1::cluster_order::Order;
use proto::trace::TraceParent;

use super::serve::Call;
use super::session::LoginSession;
use crate::store::cluster;

/// How long the cluster may take: a few of its heartbeats.
const CARRIED_OUT_WITHIN: Duration = Duration::from_secs(8);

/// Has the cluster `name` carry out `order`. `what` says for whom it is refused who is no administrator. Returns how votes and
/// leadership change by it.
pub(super) async fn give(call: &Call, name: &str, order: Order, what: &'static str) -> Result<String, RpcError> {
    let context = &call.context;
    let session = LoginSession::of(call).await?;
    session.require_admin(context, what).await?;
    context.leading()?;
    let wanted = name.to_owned();
    let cluster = context.read_local(move |tables| Ok(cluster::by_name(tables, &wanted)?)).await?;
    let unknown = || RpcError::new(Kind::NotFound, ErrorCode::ClusterNotFound, format!("there is no cluster {name}"));
    let id = cluster.filter(|cluster| !cluster.retired).ok_or_else(unknown)?.id;
    let trace_parent = TraceParent::handled().map(|trace| trace.to_string()).unwrap_or_default();
    let order = ClusterOrder { number: context.random.number(), order: Some(order), trace_parent };
    let execution = context.clock.timeout(CARRIED_OUT_WITHIN, context.cluster_orders.execute(id, order));
    let ended = tokio::select! {
        ended = execution => ended,
        // The cluster reports to the next leader from now on. The client gives the order again there.
        error = context.leadership_lost() => return Err(error),
    };
    let Some(ended) = ended else {
        let message = format!("cluster {name} does not answer");
        let silent = RpcError::new(Kind::Retry, ErrorCode::ClusterSilent, message);
        return Err(silent.hint("`dbfs status` shows its state"));
    };
    let Some(outcome) = ended else {
        let message = "another administrator has given another order meanwhile";
        return Err(RpcError::new(Kind::Conflict, ErrorCode::OrderReplaced, message));
    };
    outcome.refused.map_or(Ok(outcome.plan), |refused| Err(refused.into()))
}
