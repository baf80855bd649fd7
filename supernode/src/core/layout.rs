//! Estimates how many failures a new copy would survive in a cluster.
//!
//! The estimate only chooses the target of a move. The clusters measure the copies before the old one is released.
//!
//! The state machine calls [`Layout::tolerance`], so a change in its results needs a new feature level.

use std::collections::BTreeSet;

use proto::erasure::v1::{Code, Tolerance};
use proto::names::v1::{ClusterStatus, NodeState};

/// The numbers of a cluster's nodes that take chunks, and of their hosts and zones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Layout {
    pub(crate) nodes: u32,
    pub(crate) hosts: u32,
    pub(crate) zones: u32,
}

impl Layout {
    pub(crate) fn of(status: &ClusterStatus) -> Self {
        let stays = |state| matches!(state, NodeState::Joining | NodeState::Live | NodeState::Suspect);
        let nodes = status.nodes.iter().filter(|node| !node.arbiter && stays(node.state()));
        let members = Vec::from_iter(nodes.filter_map(|node| node.member.as_ref()));
        Self {
            nodes: members.len() as u32,
            hosts: BTreeSet::from_iter(members.iter().map(|member| &member.host)).len() as u32,
            zones: BTreeSet::from_iter(members.iter().map(|member| &member.zone)).len() as u32,
        }
    }

    /// The tolerance of a chunk with the replication factor `copies`, once it has been converted to `code`. A cluster
    /// keeps the replicas if it is too small for the code, or if they survive more.
    pub(crate) fn tolerance(self, copies: u32, code: Option<Code>) -> Tolerance {
        let replicated = self.map(|domains| copies.min(domains).saturating_sub(1));
        let Some(Code { data, parity }) = code else { return replicated };
        let width = data.saturating_add(parity).max(1);
        let coded = self.map(|domains| parity / width.div_ceil(domains.max(1)));
        if self.nodes >= width && coded.covers(replicated) { coded } else { replicated }
    }

    fn map(self, tolerated: impl Fn(u32) -> u32) -> Tolerance {
        Tolerance { nodes: tolerated(self.nodes), hosts: tolerated(self.hosts), zones: tolerated(self.zones) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tolerance_is_limited_by_the_domains_and_by_the_form_that_fits() {
        let code = Some(Code { data: 4, parity: 2 });
        let layout = |nodes, hosts| Layout { nodes, hosts, zones: 1 };
        let tolerance = |nodes, hosts| Tolerance { nodes, hosts, zones: 0 };
        assert_eq!(layout(1, 1).tolerance(2, None), tolerance(0, 0));
        assert_eq!(layout(3, 1).tolerance(2, None), tolerance(1, 0));
        assert_eq!(layout(3, 2).tolerance(3, None), tolerance(2, 1));
        assert_eq!(layout(5, 5).tolerance(2, code), tolerance(1, 1));
        assert_eq!(layout(6, 2).tolerance(2, code), tolerance(1, 1));
        assert_eq!(layout(6, 3).tolerance(2, code), tolerance(2, 1));
        assert_eq!(layout(7, 7).tolerance(2, code), tolerance(2, 2));
    }
}
