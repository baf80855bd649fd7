//! The servers that a status lists.

use common::tls::Role;

use super::report::Report;
use crate::model::{Member, NodeState};

/// The servers of an installation, each with the role expected in its certificate.
pub fn members(installation: &Report) -> impl Iterator<Item = (&Member, Role)> {
    let supernodes = installation.names.members.iter().map(|member| (member, Role::Supernode));
    let nodes = installation.clusters.iter().flat_map(|cluster| {
        let running = cluster.nodes.iter().filter(|node| node.state != NodeState::Gone);
        running.map(|node| (&node.member, Role::Chunkserver(cluster.name.clone())))
    });
    supernodes.chain(nodes)
}
