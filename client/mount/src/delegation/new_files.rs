//! Stores a new file as empty if its name is needed before its content is ready.
//!
//! Invariant: only the name is published. A program's writes still wait for its `close`.

use std::time::Duration;

use crate::error::Result;
use crate::filesystem::Filesystem;
use crate::state::node::NodeId;
use crate::state::{NewFile, State};

/// How long a creation may be deferred. It is short, because a program may use the name as a lock, and a mount that is
/// cut off can no longer store it.
fn deferral(state: &State) -> Duration {
    state.tree.delegations.trust / 50
}

impl Filesystem {
    /// Records that the supernodes do not know the file, which a program has just created and opened.
    pub(crate) fn defer_creation(&self, state: &mut State, id: NodeId) -> Result<()> {
        if state.tree.is_leased() {
            return Ok(());
        }
        let due = (!state.tree.policy(id).queues_changes()).then(|| self.now() + deferral(state));
        let empty = state.tree.file(id)?.freeze_creation();
        state.new_files.insert(id, NewFile { empty, due });
        if due.is_some() {
            self.deferred.notify_one();
        }
        Ok(())
    }

    /// Waits until the supernodes know these nodes. Leaves a refusal in the file's state.
    pub(crate) async fn store_creations(&self, ids: impl IntoIterator<Item = NodeId>) -> Result<()> {
        let mut ids = Vec::from_iter(ids);
        let mut unqueued = Vec::new();
        {
            let state = &mut *self.working_state()?;
            ids.retain(|id| state.new_files.contains_key(id));
            for &id in &ids {
                let Some((new, file)) = state.new_files.get(&id).zip(state.tree.file(id).ok()) else { continue };
                file.submit_creation(&new.empty, self.now());
                if state.tree.policy(id).queues_changes() {
                    self.enqueue(state, id);
                } else {
                    unqueued.push(self.begin_use(state, id));
                }
            }
        }
        if !ids.is_empty() {
            futures::future::join_all(unqueued.into_iter().map(|file| self.begin_publication(file))).await;
            self.drain().await?;
            let new_files = &mut self.state.lock().new_files;
            ids.iter().for_each(|id| drop(new_files.remove(id)));
        }
        Ok(())
    }

    /// Prepares a request that the supernodes must refuse if the name is in use.
    pub(crate) async fn store_creation_at(&self, parent: NodeId, name: &str) -> Result<()> {
        let id = self.working_state()?.tree.child(parent, name)?;
        self.store_creations(id).await
    }

    /// Stores the new files that would exist already without a delegation. A queue makes no such promise.
    pub(crate) async fn store_deferred_creations(&self) -> Result<()> {
        let deferred: Vec<_> =
            self.state.lock().new_files.iter().filter_map(|(id, it)| it.due.and(Some(*id))).collect();
        self.store_creations(deferred).await
    }

    pub(super) async fn store_late_creations(&self) -> Result<()> {
        loop {
            self.deferred.notified().await;
            // One timer serves all files that are created until it fires. Most of them are stored by then.
            let mut next = Some(self.now() + deferral(&self.state.lock()) / 2);
            while let Some(due) = next {
                self.clock.sleep(due.since(self.now())).await;
                let now = self.now();
                let if_late = |(id, new): (&NodeId, &NewFile)| new.due.filter(|due| *due <= now).map(|_| *id);
                let late: Vec<NodeId> = self.state.lock().new_files.iter().filter_map(if_late).collect();
                self.store_creations(late).await?;
                next = self.state.lock().new_files.values().filter_map(|new| new.due).min();
            }
        }
    }
}
