//! Decides whether the whole installation encrypts at rest.

use proto::error::RpcError;
use server::admission::busy;

use crate::context::Context;

/// Whether all supernodes, and all nodes of the clusters that are not retired, have a master key. A build that does not
/// report whether it has a key counts as having none.
/// Errors: `NotLeader`. `Busy` if the result depends on a server that has not reported yet.
pub(crate) async fn all_servers_encrypt(context: &Context) -> Result<bool, RpcError> {
    let ours = context.require_leader()?;
    if context.group.master_keys().is_none() {
        return Ok(false);
    }
    let (group, known) = (context.group.status(), &context.encryption);
    let mut answers = Vec::new();
    for member in group.members.iter().filter(|member| member.node_id != group.node_id) {
        answers.push((format!("supernode {}", member.name), known.supernode_encrypts(member.node_id)));
    }
    for cluster in context.active_clusters().await? {
        // Require a report from this epoch, because an older report may omit nodes that have joined since.
        let answer =
            context.reports.registered_cluster(ours, cluster.id).and_then(|_| known.cluster_encrypts(cluster.id));
        answers.push((format!("a node of cluster {}", cluster.name), answer));
    }
    if answers.iter().any(|(_, answer)| *answer == Some(false)) {
        return Ok(false);
    }
    match answers.iter().find(|(_, answer)| answer.is_none()) {
        Some((server, _)) => Err(busy(&format!("{server} has not reported yet whether it encrypts its data"))),
        None => Ok(true),
    }
}
