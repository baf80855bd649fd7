//! Stores the appends of a shared mount, which get their offsets only then. `files/append.rs` decides when.

use std::sync::Arc;

use super::Publisher;
use super::save::Occasion;
use crate::error::Result;
use crate::state::State;
use crate::state::node::{Link, NodeId};

impl Publisher {
    /// Whether other clients can append to the file too.
    pub(crate) fn is_shared(&self, state: &mut State, id: NodeId) -> Result<bool> {
        Ok(!state.tree.is_leased() && !self.is_new(id) && state.tree.node(id)?.link != Link::Removed)
    }

    /// Whether the file has unstored appends, which those of another client would move.
    pub(crate) fn has_unplaced_appends(&self, state: &mut State, id: NodeId) -> Result<bool> {
        Ok(self.is_shared(state, id)? && state.tree.file(id)?.content().has_only_appends())
    }

    /// Leaves a refusal in the file's state.
    pub(crate) async fn store_appends(self: &Arc<Self>, id: NodeId) -> Result<()> {
        if self.has_unplaced_appends(&mut *self.context.working_state()?, id)? {
            Box::pin(self.save(id, Occasion::Implied)).await?;
        }
        Ok(())
    }
}
