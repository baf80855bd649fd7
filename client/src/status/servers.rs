//! The servers that a status lists, and the age up to which their reports are trusted.

use std::time::Duration;

use common::tls::Role;

use crate::model::{Installation, Member, NodeState};

/// A cluster whose last report is older than this counts as unavailable.
pub(crate) const REPORT_AGE_MAX: Duration = Duration::from_secs(10);

/// The servers of an installation, each with the role expected in its certificate.
pub fn members(installation: &Installation) -> impl Iterator<Item = (&Member, Role)> {
    let supernodes = installation.names.members.iter().map(|member| (member, Role::Supernode));
    let nodes = installation.clusters.iter().flat_map(|cluster| {
        let running = cluster.nodes.iter().filter(|node| node.state != NodeState::Gone);
        running.map(|node| (&node.member, Role::Chunkserver(cluster.name.clone())))
    });
    supernodes.chain(nodes)
}
