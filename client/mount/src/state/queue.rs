//! The changes that the mount has accepted but not yet sent.

use std::collections::BTreeSet;

use proto::mounts::v1 as wire;

use super::node::NodeId;

#[derive(Default)]
pub(crate) struct Queue {
    /// New directories, and the renames and removals of stored entries, in order.
    pub(crate) log: Vec<wire::Change>,
    /// The nodes that the next round looks at. Each holds a reference.
    pub(crate) nodes: BTreeSet<NodeId>,
    /// The number of hard links that were queued since the last round began.
    pub(crate) links: usize,
    /// The sizes of the queued files, and of those in the running round.
    pub(crate) bytes: u64,
    pub(crate) bytes_in_flight: u64,
    pub(crate) changes_in_flight: usize,
    /// The number of the last round that has begun.
    pub(crate) round: u64,
    /// Whether a call waits for the next round.
    pub(crate) is_awaited: bool,
    /// The number of tasks that wait for an empty queue. New changes wait for them.
    pub(crate) pauses: u32,
}

impl Queue {
    pub(crate) const fn has_content(&self) -> bool {
        self.bytes + self.bytes_in_flight > 0
    }

    pub(crate) fn len(&self) -> usize {
        self.log.len() + self.nodes.len() + self.links
    }
}
