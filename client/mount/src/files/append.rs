//! Orders the appends of a shared mount with its other calls.
//!
//! An append gets its offset only when it is stored. Invariant: a call that depends on offsets first
//! stores the appends, and an append does not join changes that could end in a conflict copy.

use std::sync::Arc;

use tokio::sync::OwnedMutexGuard;

use super::OpenFiles;
use crate::error::Result;
use crate::publish::save::Occasion;
use crate::state::State;
use crate::state::handles::OpenFile;
use crate::state::node::NodeId;

/// How often a read stores appends before it makes the appenders wait. A fast appender soon leaves the read's range.
const STORES_BEFORE_GATE: u32 = 2;
/// After this many stores, the servers evidently do not take the appends, and a read returns them as they are.
const STORES_PER_READ_MAX: u32 = STORES_BEFORE_GATE + 2;

/// The attempts of one read to store the appends in its range.
#[derive(Default)]
pub(super) struct Placement {
    stores: u32,
    gate: Option<OwnedMutexGuard<()>>,
}

impl OpenFiles {
    /// Whether a read of the bytes below `end` must call [`OpenFiles::place_appends`] first.
    pub(super) fn must_place(&self, state: &mut State, id: NodeId, end: u64, placement: &Placement) -> Result<bool> {
        let reaches_appends =
            self.publisher.has_unplaced_appends(state, id)? && end > state.tree.file(id)?.content().base.size;
        Ok(reaches_appends && placement.stores < STORES_PER_READ_MAX)
    }

    /// Waits until an append may be added through `open`.
    pub(super) async fn prepare_append(&self, open: OpenFile) -> Result<()> {
        let (gate, has_other_changes) = {
            let state = &mut *self.context.working_state()?;
            let may_conflict = open.mode.appends && self.publisher.is_shared(state, open.id)?;
            let file = state.tree.file(open.id)?;
            let is_placed = file.has_unpublished_changes() && !file.content().has_only_appends();
            (Arc::clone(&file.growth.gate), may_conflict && is_placed && file.state().failure().is_none())
        };
        if has_other_changes {
            Box::pin(self.publisher.save(open.id, Occasion::Implied)).await?;
        }
        drop(gate.lock().await);
        Ok(())
    }

    /// Stores appends for a read. `tail -f` would otherwise show some twice, and miss those of other clients.
    pub(super) async fn place_appends(&self, id: NodeId, placement: &mut Placement) -> Result<()> {
        if placement.stores == STORES_BEFORE_GATE {
            let gate = Arc::clone(&self.context.working_state()?.tree.file(id)?.growth.gate);
            placement.gate = Some(gate.lock_owned().await);
        }
        placement.stores += 1;
        // A refusal concerns the writer.
        Box::pin(self.publisher.store_interim(id)).await.ok();
        Ok(())
    }
}
