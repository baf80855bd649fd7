//! The application's part in the choice of voters.

use std::sync::atomic::Ordering;

use common::ids::NodeId;

use super::Group;
use crate::background::voters;
use crate::machine::Machine;

impl<M: Machine> Group<M> {
    /// Tells this member whether the application promises to survive two failures. With
    /// [`VOTERS_AUTOMATIC`](crate::VOTERS_AUTOMATIC), a leader then grows the group to five voters where it can.
    /// Withdrawing the promise does not shrink the group.
    pub fn set_promises_two_failures(&self, promises: bool) {
        self.inner.proposer.member_view.promises_two_failures.store(promises, Ordering::Relaxed);
    }

    /// The latest value of [`Group::set_promises_two_failures`].
    pub fn promises_two_failures(&self) -> bool {
        self.inner.proposer.member_view.promises_two_failures.load(Ordering::Relaxed)
    }

    /// The number of voters that the group should have now. Only the leader knows this.
    pub fn voters_wanted(&self) -> usize {
        voters::count_wanted(&self.inner.proposer)
    }

    /// Whether the metadata disk of `node` has less free space than its reserve. Only the leader knows this.
    pub fn is_short_of_space(&self, node: NodeId) -> bool {
        self.inner.space.is_short(node.get(), self.inner.proposer.clock.now())
    }
}
