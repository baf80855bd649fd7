//! Orders the changes that calls send with each other, with the queue, and with the replies to lookups.

use std::sync::Arc;

use proto::mounts::v1 as wire;
use tokio::sync::OwnedMutexGuard;

use super::Context;
use crate::error::{Errno, Error, Result};
use crate::state::State;
use crate::state::node::{EntryName, NodeId};

impl Context {
    /// Waits for `request`, which changes these entries. If it is dropped or its outcome stays unknown, the next lookup
    /// of each entry asks the supernodes, even if the cache is trusted.
    pub(crate) async fn change_names<T>(
        &self,
        entries: &[&EntryName],
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let mut unknown = UnknownEntries { context: self, entries };
        let outcome = request.await;
        if !matches!(outcome, Err(Error { errno: Errno::IO, .. })) {
            unknown.entries = &[];
        }
        outcome
    }

    /// Marks a change of the node as in flight until the result is dropped.
    pub(crate) fn begin_change(self: &Arc<Self>, state: &mut State, id: NodeId) -> ChangeInFlight {
        state.tree.hold(id);
        state.tree.node(id).map(|node| node.changes_in_flight += 1).ok();
        ChangeInFlight { context: Arc::clone(self), id }
    }

    /// Waits until everything that is queued has been sent.
    pub(crate) async fn drain(&self) -> Result<()> {
        let drained = self.working_state()?.queue.request_drain();
        if let Some(drained) = drained {
            drained.await;
        }
        self.working_state().map(drop)
    }

    /// Waits until no other request depends on the name and the version of the file. Does nothing for a directory.
    pub(crate) async fn take_turn(&self, id: Option<NodeId>) -> Option<OwnedMutexGuard<()>> {
        let turn = Arc::clone(&self.state().tree.file(id?).ok()?.turn);
        Some(turn.lock_owned().await)
    }
}

/// A change that was built while the state was locked, and is sent afterwards.
pub(crate) struct PreparedChange {
    pub(crate) time: i64,
    pub(crate) action: wire::change::Action,
    /// The nodes that it affects.
    pub(crate) _in_flight: Vec<ChangeInFlight>,
}

/// Must not be dropped while the state is locked.
pub(crate) struct ChangeInFlight {
    context: Arc<Context>,
    id: NodeId,
}

impl Drop for ChangeInFlight {
    fn drop(&mut self) {
        let state = &mut *self.context.state();
        if state.tree.is_disowned(self.id) {
            self.context.give_up_delegations(state);
        }
        let tree = &mut state.tree;
        tree.node(self.id).map(|node| node.changes_in_flight -= 1).ok();
        tree.mark_changed(self.id);
        tree.release_to_cache(self.id);
    }
}

struct UnknownEntries<'a> {
    context: &'a Context,
    entries: &'a [&'a EntryName],
}

impl Drop for UnknownEntries<'_> {
    fn drop(&mut self) {
        for &entry in self.entries {
            self.context.state().tree.forget_entry(entry.parent, &entry.name);
            self.context.forget_name_in_kernel(entry.clone());
        }
    }
}
