//! The sites of the members, which only the layer knows.

use std::sync::Arc;

use super::Group;
use crate::machine::Machine;
use crate::status::Sites;

impl<M: Machine> Group<M> {
    /// Tells this member the sites of all members. Call it on every member, because any voter may become the leader.
    pub fn set_sites(&self, sites: Sites) {
        *self.inner.proposer.member_view.sites.lock() = Arc::new(sites);
    }

    /// The latest value of [`Group::set_sites`].
    pub fn sites(&self) -> Arc<Sites> {
        self.inner.proposer.member_view.sites()
    }
}
