//! The cluster's part in the rule that an encrypted installation gives its data only to nodes that encrypt.
//!
//! The leader treats the disks of a node without a master key as unwritable, so uploads, repair and rebalancing all
//! avoid them. Every node learns the rule from the supernodes, together with the keys that verify tickets.

use super::handle::Cluster;
use crate::node::NamesView;

impl Cluster {
    /// Whether only nodes with a master key may receive data. Until a supernode has answered, the rule is assumed to be
    /// in force if any node has a key, so that a restart opens no gap.
    pub(crate) fn requires_encryption(&self) -> bool {
        let any_node_encrypts = || {
            let leadership = self.require_leadership();
            leadership.is_ok_and(|it| it.nodes.reports().values().any(|report| report.is_encrypted))
        };
        self.names.requires_encryption().unwrap_or_else(|| self.group.master_keys().is_some() || any_node_encrypts())
    }

    /// Keeps nodes without a key out of the Raft group, whose state has file names and the keys of tiers. A cluster
    /// without keys may still form, so that the status can report it.
    pub(crate) fn guard_joins(&self) {
        self.group.require_encryption(self.group.master_keys().is_some() && self.requires_encryption());
    }

    /// Whether new tier objects are encrypted. They use the tier's key, which a leader without a master key has too.
    pub(crate) fn encrypts_tiers(&self) -> bool {
        self.group.master_keys().is_some() || self.requires_encryption()
    }

    /// The view that tells this node whether it may cache data. `None` if the node encrypts, and therefore always may.
    pub(crate) fn cache_rule(&self) -> Option<NamesView> {
        self.group.master_keys().is_none().then(|| self.names.clone())
    }
}
