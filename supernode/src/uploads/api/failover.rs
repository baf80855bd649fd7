//! Tells the client of an upload whether its cluster is down, and whether another cluster would take the file.

use common::ids::{ClusterId, Epoch};
use prost::bytes::Bytes;
use proto::error::RpcError;
use proto::names::v1 as wire;
use proto::no_space;

use crate::context::Context;
use crate::model::clusters::cluster;

/// Adds the advice to `session`. `avoided` has the clusters that the client cannot reach. `choice` finds the cluster
/// that a new upload would get, and runs only if that matters.
pub(super) async fn add_advice(
    context: &Context,
    epoch: Epoch,
    avoided: &[Bytes],
    choice: impl Future<Output = Option<ClusterId>>,
    session: wire::UploadSession,
) -> Result<wire::UploadSession, RpcError> {
    let id = session.cluster.as_ref().and_then(|cluster| ClusterId::try_from(cluster.cluster_id.as_ref()).ok());
    let Some(id) = id else { return Ok(session) };
    let Registration { is_retired, has_other_clusters } = Registration::read(context, id).await?;
    // An upload that only waits for its copies needs no nodes for new chunks.
    let needs_nodes = !session.status.as_ref().is_some_and(|status| status.replicating);
    let is_down = is_retired
        || context.reports.silence(epoch, id) > context.policy().silence_max
        || (needs_nodes && lacks_nodes(context, id));
    let is_leaving = is_down || avoided.iter().any(|one| one.as_ref() == id.bytes());
    let chosen = if is_leaving { choice.await } else { None };
    let other_cluster_id =
        chosen.filter(|it| *it != id).map(|it| Bytes::copy_from_slice(it.bytes())).unwrap_or_default();
    let failover = Some(wire::FailoverAdvice { has_other_clusters, is_retired, is_down, other_cluster_id });
    Ok(wire::UploadSession { failover, ..session })
}

/// The facts about an upload's cluster that come from the tables.
struct Registration {
    is_retired: bool,
    has_other_clusters: bool,
}

impl Registration {
    async fn read(context: &Context, id: ClusterId) -> Result<Self, RpcError> {
        // The overview lists the clusters that are not retired, and saves most uploads a query. It lags slightly.
        let listed =
            context.copies.overview.lock().as_ref().and_then(|overview| {
                overview.clusters.iter().any(|one| one.id == id).then_some(overview.clusters.len())
            });
        if let Some(count) = listed {
            return Ok(Self { is_retired: false, has_other_clusters: count > 1 });
        }
        let clusters = context.read_local(|tables| Ok(cluster::all(tables)?)).await?;
        Ok(Self {
            is_retired: clusters.iter().any(|one| one.id == id && one.retired),
            has_other_clusters: clusters.iter().any(|one| one.id != id && !one.retired),
        })
    }
}

/// Whether the cluster has refused files for longer than after an election, and not for lack of space.
fn lacks_nodes(context: &Context, id: ClusterId) -> bool {
    !context.reports.accepts_files(id, context.policy())
        && context.reports.all(context.policy()).get(&id).is_some_and(|report| {
            !report.status.accepts_files
                && !report.refuses_briefly
                && !no_space::is_reason(&report.status.refuses_because)
        })
}
