//! Sends an administrator's order to a cluster, and waits until the cluster has executed or refused it.

use std::time::Duration;

use common::error::Kind;
use prost::Message;
use proto::audit::v1::Record;
use proto::error::{ErrorCode, RpcError};
use proto::registry::v1::ClusterOrder;
use proto::registry::v1::cluster_order::Order;
use proto::trace::TraceParent;

use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::model::clusters::cluster;

/// How long the cluster may take: a few of its heartbeats. It asks for a further order without a pause.
const EXECUTION_TIMEOUT: Duration = Duration::from_secs(8);

/// Makes the cluster `name` execute `order`. `what` names the action in the error that non-administrators get. Returns
/// a description of the resulting changes to voters and leadership. `record` is announced first; a dry run has none.
pub(super) async fn execute(
    call: &Call,
    name: &str,
    order: Order,
    what: &'static str,
    record: Option<&Record>,
) -> Result<String, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(call).await?;
    session.require_admin(context, what).await?;
    context.require_leader()?;
    let wanted = name.to_owned();
    let cluster = context.read_local(move |tables| Ok(cluster::by_name(tables, &wanted)?)).await?;
    let unknown = || RpcError::new(Kind::NotFound, ErrorCode::ClusterNotFound, format!("there is no cluster {name}"));
    let id = cluster.filter(|cluster| !cluster.retired).ok_or_else(unknown)?.id;
    if let Some(record) = record {
        call.trail.announce(record).await?;
    }
    let trace_parent = TraceParent::handled().map(|trace| trace.to_string()).unwrap_or_default();
    let order = ClusterOrder { number: order_number(call, session, &order), order: Some(order), trace_parent };
    let execution = context.clock.timeout(EXECUTION_TIMEOUT, context.cluster_orders.push(id, order)?);
    let ended = tokio::select! {
        ended = execution => ended,
        // The cluster now reports to the next leader of the supernodes. The client retries the order there.
        error = context.leadership_lost() => return Err(error),
    };
    let Some(Ok(outcome)) = ended else {
        let message = format!("cluster {name} does not answer");
        let silent = RpcError::new(Kind::Retry, ErrorCode::ClusterSilent, message);
        return Err(silent.hint("`dbfs status` shows its state"));
    };
    outcome.refused.map_or(Ok(outcome.plan), |refused| Err(refused.into()))
}

/// All attempts of a request give their order the same number, by which the cluster recognizes a retry (P4).
fn order_number(call: &Call, session: LoginSession, order: &Order) -> u64 {
    let Some(key) = call.key else { return call.context.random.number() };
    let mut identity = key.dedupe_request(session.principal).encode_to_vec();
    order.encode(&mut identity);
    let mut number = [0; 8];
    blake3::Hasher::new().update(&identity).finalize_xof().fill(&mut number);
    u64::from_be_bytes(number)
}
