//! Determines whether the cluster still depends on a node, according to the leader.

use common::ids::NodeId;
use consensus::{Condition, Member};

use super::core::drain::NodeDependencies;
use super::handle::Cluster;
use super::store::topology::ClusterTopology;

pub(crate) fn of_node(cluster: &Cluster, topology: &ClusterTopology, node: NodeId) -> NodeDependencies {
    let (group, reach) = (cluster.group.status(), cluster.group.reach());
    let is_up = |member: &&Member| {
        let condition = reach.get(&member.node_id).map(|reach| reach.condition);
        matches!(condition, Some(Condition::UpToDate | Condition::CatchingUp))
    };
    let others = || group.members.iter().filter(|member| member.node_id != node);
    let other_voters = || others().filter(|member| member.voter);
    let can_vote = |member: &Member| !member.voter && topology.accepts_copies(member.node_id);
    NodeDependencies {
        copies: topology.assigned_replicas(node),
        stores: topology.stores_needing(node).count(),
        leads: cluster.node_id() == node,
        votes: group.member(node).is_some_and(|member| member.voter),
        has_substitute: others().filter(is_up).any(can_vote),
        other_voters: other_voters().count(),
        other_voters_up: other_voters().filter(is_up).count(),
    }
}
