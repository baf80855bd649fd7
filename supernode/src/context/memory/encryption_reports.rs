//! Which servers have a master key: soft state from the clusters' reports and the other supernodes' answers.
//!
//! Invariant: a server counts as encrypting only after it has reported a master key. Its last answer is kept while it
//! is down, even across elections, so that the failure of one server does not make the result unknown.

use std::collections::BTreeMap;

use common::ids::{ClusterId, NodeId};
use parking_lot::Mutex;
use proto::names::v1::NodeStatus;

/// For each member of a group: whether it has a master key. `None` if the member has not answered yet.
type Answers = BTreeMap<NodeId, Option<bool>>;

#[derive(Default)]
pub(crate) struct EncryptionReports {
    supernodes: Mutex<Answers>,
    clusters: Mutex<BTreeMap<ClusterId, Answers>>,
}

impl EncryptionReports {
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

    /// `None` if the supernode has never answered.
    pub(crate) fn supernode_encrypts(&self, node: NodeId) -> Option<bool> {
        *self.supernodes.lock().get(&node)?
    }

    /// Whether all nodes of the cluster encrypt. `None` if the result depends on a node that has not answered yet.
    pub(crate) fn cluster_encrypts(&self, id: ClusterId) -> Option<bool> {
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

#[cfg(test)]
mod tests {
    use proto::names::v1::GroupMember;

    use super::*;

    const CLUSTER: ClusterId = ClusterId::new([1; 16]);

    /// Records a report of the nodes 0, 1 and so on. `None` is a node that its leader has not heard from.
    fn report(reports: &EncryptionReports, nodes: &[Option<bool>]) -> Option<bool> {
        let node = |(answer, node_id): (&Option<bool>, u64)| NodeStatus {
            member: Some(GroupMember { node_id, ..GroupMember::default() }),
            heartbeat_age_millis: answer.map(|_| 0),
            encrypted: *answer == Some(true),
            ..NodeStatus::default()
        };
        reports.record_cluster(CLUSTER, &Vec::from_iter(nodes.iter().zip(0..).map(node)));
        reports.cluster_encrypts(CLUSTER)
    }

    #[test]
    fn cluster_encrypts_only_after_every_node_has_said_so() {
        let reports = EncryptionReports::default();
        assert_eq!(reports.cluster_encrypts(CLUSTER), None);
        assert_eq!(report(&reports, &[Some(true), None]), None);
        assert_eq!(report(&reports, &[Some(false), None]), Some(false));
        assert_eq!(report(&reports, &[Some(true), Some(true)]), Some(true));
        assert_eq!(report(&reports, &[Some(true), Some(true), None]), None);
    }

    #[test]
    fn silent_node_keeps_its_last_answer_until_it_is_gone() {
        let reports = EncryptionReports::default();
        report(&reports, &[Some(true), Some(false)]);
        assert_eq!(report(&reports, &[Some(true), None]), Some(false));
        assert_eq!(report(&reports, &[None]), Some(true));
    }
}
