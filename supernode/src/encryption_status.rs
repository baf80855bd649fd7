//! Whether every server encrypts at rest: soft state from the clusters' reports and the other supernodes' answers.
//!
//! Invariant: a server counts as encrypting only after it has said so. Its last answer is kept while it is down, also
//! across elections, so that the failure of one server does not make the result unknown.

use std::collections::BTreeMap;

use common::ids::{ClusterId, NodeId};
use parking_lot::Mutex;
use proto::error::RpcError;
use proto::names::v1::NodeStatus;
use server::admission::busy;

use crate::context::Context;

/// For each member of a group: whether it has a master key. `None` if it has not said so yet.
type Answers = BTreeMap<NodeId, Option<bool>>;

#[derive(Default)]
pub(crate) struct EncryptionStatus {
    supernodes: Mutex<Answers>,
    clusters: Mutex<BTreeMap<ClusterId, Answers>>,
}

impl EncryptionStatus {
    pub(crate) fn record_supernodes(&self, answers: Answers) {
        update(&mut self.supernodes.lock(), answers);
    }

    /// `nodes` are all nodes of the cluster that are not gone.
    pub(crate) fn record_cluster(&self, id: ClusterId, nodes: &[NodeStatus]) {
        let answer = |node: &NodeStatus| {
            Some((NodeId::new(node.member.as_ref()?.node_id), node.heartbeat_age_millis.map(|_| node.encrypted)))
        };
        update(self.clusters.lock().entry(id).or_default(), nodes.iter().filter_map(answer).collect());
    }

    /// `None` if a node is unknown and all others encrypt.
    fn cluster_encrypts(&self, id: ClusterId) -> Option<bool> {
        let clusters = self.clusters.lock();
        let answers = clusters.get(&id)?;
        if answers.values().any(|answer| *answer == Some(false)) {
            return Some(false);
        }
        answers.values().all(Option::is_some).then_some(true)
    }
}

/// Replaces `known` with `answers`, but keeps the previous answer of a member that gave none.
fn update(known: &mut Answers, mut answers: Answers) {
    for (node, answer) in &mut answers {
        *answer = answer.or_else(|| *known.get(node)?);
    }
    *known = answers;
}

/// Whether all supernodes, and all nodes of the clusters that are not retired, have a master key. A build that does not
/// report its key counts as having none.
/// Errors: `NotLeader`. `Busy` if the result depends on a server that has not reported yet.
pub(crate) async fn all_servers_encrypt(context: &Context) -> Result<bool, RpcError> {
    let ours = context.leading()?;
    if context.group.master_keys().is_none() {
        return Ok(false);
    }
    let (group, status) = (context.group.status(), &context.encryption);
    let mut answers = Vec::new();
    for member in group.members.iter().filter(|member| member.node_id != group.node_id) {
        let answer = status.supernodes.lock().get(&member.node_id).copied().flatten();
        answers.push((format!("supernode {}", member.name), answer));
    }
    for cluster in context.active_clusters().await? {
        // Nodes may have joined since a report of an earlier epoch.
        let answer = context.reports.registered(ours, cluster.id).and_then(|_| status.cluster_encrypts(cluster.id));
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

#[cfg(test)]
mod tests {
    use proto::names::v1::GroupMember;

    use super::*;

    const CLUSTER: ClusterId = ClusterId::new([1; 16]);

    /// Records a report of the nodes 0, 1 and so on. `None` is a node that its leader has not heard from.
    fn report(status: &EncryptionStatus, nodes: &[Option<bool>]) -> Option<bool> {
        let node = |(answer, node_id): (&Option<bool>, u64)| NodeStatus {
            member: Some(GroupMember { node_id, ..GroupMember::default() }),
            heartbeat_age_millis: answer.map(|_| 0),
            encrypted: *answer == Some(true),
            ..NodeStatus::default()
        };
        status.record_cluster(CLUSTER, &Vec::from_iter(nodes.iter().zip(0..).map(node)));
        status.cluster_encrypts(CLUSTER)
    }

    #[test]
    fn cluster_encrypts_only_after_every_node_has_said_so() {
        let status = EncryptionStatus::default();
        assert_eq!(status.cluster_encrypts(CLUSTER), None);
        assert_eq!(report(&status, &[Some(true), None]), None);
        assert_eq!(report(&status, &[Some(false), None]), Some(false));
        assert_eq!(report(&status, &[Some(true), Some(true)]), Some(true));
        assert_eq!(report(&status, &[Some(true), Some(true), None]), None);
    }

    #[test]
    fn silent_node_keeps_its_last_answer_until_it_is_gone() {
        let status = EncryptionStatus::default();
        report(&status, &[Some(true), Some(false)]);
        assert_eq!(report(&status, &[Some(true), None]), Some(false));
        assert_eq!(report(&status, &[None]), Some(true));
    }
}
