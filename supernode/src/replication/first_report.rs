//! Lets a new leader find a failed cluster before `cluster_silence_max` has passed.
//!
//! Each leader measures silence from its own start, and a third voter hands over before that time is up. A running
//! cluster may need seconds to find the new leader, but its nodes answer a ping at once.

use std::time::Duration;

use common::ids::{ClusterId, Epoch};
use common::tls::Role;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use proto::error::RpcError;

use crate::context::Context;
use crate::model::clusters::cluster::Cluster;
use crate::model::clusters::condition::ClusterCondition;

const PING_WAIT_MAX: Duration = Duration::from_millis(1500);

/// The clusters that are recorded as reporting, but have sent this leader no report in half of `cluster_silence_max`,
/// and none of whose nodes answers.
pub(super) async fn find_failed(
    context: &Context,
    epoch: Epoch,
    recorded: &[ClusterCondition],
) -> Result<Vec<ClusterId>, RpcError> {
    let is_overdue = |id: ClusterId, ahead: Duration| {
        context.reports.registered_cluster(epoch, id).is_none()
            && context.reports.silence(epoch, id) + ahead >= context.policy().silence_max / 2
    };
    let is_suspect = |known: &&ClusterCondition| known.reports && is_overdue(known.id, PING_WAIT_MAX);
    let suspects = Vec::from_iter(recorded.iter().filter(is_suspect).map(|known| known.id));
    if suspects.is_empty() {
        return Ok(suspects);
    }
    let mut clusters = context.active_clusters().await?;
    clusters.retain(|cluster| suspects.contains(&cluster.id) && !cluster.members.0.members.is_empty());
    let mut pings = Vec::new();
    for cluster in &clusters {
        pings.push(any_node_answers(context, cluster));
    }
    let answers = join_all(pings).await;
    let unanswered = clusters.iter().zip(answers).filter(|(_, answers)| !answers).map(|(cluster, _)| cluster.id);
    Ok(unanswered.filter(|id| is_overdue(*id, Duration::ZERO)).collect())
}

async fn any_node_answers(context: &Context, cluster: &Cluster) -> bool {
    let role = Role::Chunkserver(cluster.name.clone());
    let mut pings = FuturesUnordered::new();
    for member in &cluster.members.0.members {
        pings.push(context.peers.find_unreachable(&role, std::slice::from_ref(&member.control), PING_WAIT_MAX));
    }
    while let Some(unreachable) = pings.next().await {
        if unreachable.is_empty() {
            return true;
        }
    }
    false
}
