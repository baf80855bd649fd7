//! Orders the changes that calls send with each other, with the queue, and with the replies to lookups.

use std::sync::Arc;

use proto::mounts::v1 as wire;
use tokio::sync::OwnedMutexGuard;

use super::Context;
use crate::error::{Errno, Error, Result};
use crate::state::State;
use crate::state::node::{EntryName, NodeId};
use crate::state::unsent::Subject;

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

    /// Waits for the end of a recall, and then admits a change of `subject`. Until the result is dropped, a report
    /// about the queue has the subject. Keep it until the change is queued.
    pub(crate) async fn announce(&self, subject: Subject) -> Result<Announcement<'_>> {
        let id = match &subject {
            Subject::Node(id) => *id,
            Subject::Entry(entry) => entry.parent,
        };
        let admit = |state: &mut State| {
            let is_admitted = self.is_policy_confirmed(state, id);
            self.announced.lock().extend(is_admitted.then(|| subject.clone()));
            is_admitted
        };
        self.wait_for_state(admit).await?;
        Ok(Announcement { context: self, subject })
    }

    /// Call this while the state is locked, so that no change moves from here to the queue unnoticed.
    pub(crate) fn announced(&self) -> Vec<Subject> {
        self.announced.lock().clone()
    }

    /// Marks a change of the node as in flight until the result is dropped.
    pub(crate) fn begin_change(self: &Arc<Self>, state: &mut State, id: NodeId) -> ChangeInFlight {
        state.tree.hold(id);
        state.tree.node(id).map(|node| node.changes_in_flight += 1).ok();
        ChangeInFlight { context: Arc::clone(self), id }
    }

    /// Waits for the stalled edit of the file `root`, or for those below the directory `root`.
    pub(crate) async fn wait_for_stalled_edits(&self, root: NodeId) -> Result<()> {
        self.wait_for_state(|state| !state.tree.has_stalled_edit(root)).await
    }

    /// Waits until everything that is queued has been sent, or has stalled.
    pub(crate) async fn drain(&self) -> Result<()> {
        let drained = self.working_state()?.queue.request_drain();
        if let Some(drained) = drained {
            drained.await;
        }
        self.working_state().map(drop)
    }

    /// Waits while the mount removes a refused file from `entry`.
    pub(crate) async fn wait_for_withdrawal(&self, entry: &EntryName) -> Result<()> {
        self.wait_for_state(|state| !state.tree.withdrawals.contains(entry)).await
    }

    /// Waits for the withdrawals that have begun in `directory`.
    pub(crate) async fn wait_for_withdrawals_in(&self, directory: NodeId) -> Result<()> {
        let begun = Vec::from_iter(self.state().tree.withdrawals.iter().filter(|it| it.parent == directory).cloned());
        for entry in &begun {
            self.wait_for_withdrawal(entry).await?;
        }
        Ok(())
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

#[must_use = "other clients may miss a change that is queued after its announcement has ended"]
pub(crate) struct Announcement<'a> {
    context: &'a Context,
    subject: Subject,
}

impl Drop for Announcement<'_> {
    fn drop(&mut self) {
        let announced = &mut *self.context.announced.lock();
        if let Some(position) = announced.iter().position(|subject| *subject == self.subject) {
            announced.swap_remove(position);
        }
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
