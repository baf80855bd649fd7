//! Tracks planned moves of replicas to other failure domains or emptier disks. Only the leader's memory holds the plan.
//!
//! [`super::rebalance`] plans and ends the moves. The target node takes a lease on a move only when no chunk is waiting
//! for repair. If the leader changes during a move, the chunk is left with one copy too many, and the repair scan
//! (survey) drops one of its copies.

use std::collections::BTreeMap;

use common::ids::{AttemptId, NodeId};
use common::time::Instant;
use proto::names::v1::BalanceStatus;

/// Where a planned copy goes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct CopyTarget {
    pub(crate) node: NodeId,
    pub(crate) disk: i64,
}

/// The move of one copy from one disk to another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Move {
    pub(crate) from: i64,
    pub(crate) to: i64,
    /// The node with the disk `to`.
    pub(crate) node: NodeId,
    pub(crate) length: u64,
    pub(crate) since: Instant,
    /// Whether the node has begun to make the copy.
    pub(crate) is_taken: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Moves {
    /// Moves in progress. While rebalancing is paused, the moves that would be made.
    pub(crate) planned: BTreeMap<AttemptId, Move>,
    /// How evenly the disks are filled. Its list of moves is empty.
    pub(crate) evenness: BalanceStatus,
}

impl Moves {
    /// Returns the chunks that `node` may copy to its disks now, and the disk for each.
    pub(crate) fn waiting_for(&self, node: NodeId) -> BTreeMap<AttemptId, i64> {
        let waits = |planned: &Move| !self.evenness.paused && planned.node == node && !planned.is_taken;
        let waiting = self.planned.iter().filter(|(_, planned)| waits(planned));
        waiting.map(|(attempt, planned)| (*attempt, planned.to)).collect()
    }

    /// Records that a node has started to copy the chunk, if a move is planned for it.
    pub(crate) fn mark_started(&mut self, attempt: AttemptId) {
        if let Some(planned) = self.planned.get_mut(&attempt) {
            planned.is_taken = true;
        }
    }
}
