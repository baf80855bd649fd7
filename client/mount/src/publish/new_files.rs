//! Stores a new file as empty if its name is needed before its content is ready.
//!
//! Invariant: only the name is published. A program's writes still wait for its `close`.

use std::sync::Arc;
use std::time::Duration;

use super::{NewFile, Publisher};
use crate::error::{Errno, Result};
use crate::state::State;
use crate::state::file::{OwnVersion, StoredVersion};
use crate::state::node::{Location, Node, NodeId};
use crate::state::unsent::{Subject, UnsentChanges};
use crate::upload::job::Job;

/// How long a creation may be deferred. It is short, because a program may use the name as a lock, and a mount that is
/// cut off can no longer store it.
fn deferral(state: &State) -> Duration {
    state.tree.delegations.trust / 50
}

impl Publisher {
    /// Whether the file was created below a delegation, and its first publication has not ended.
    pub(crate) fn is_new(&self, id: NodeId) -> bool {
        self.new_files.lock().contains_key(&id)
    }

    pub(crate) fn forget_creation(&self, id: NodeId) {
        self.new_files.lock().remove(&id);
    }

    /// Stores a node that is not in the tree yet. Fails with `EEXIST` if its name is in use.
    pub(crate) async fn store_new_file(&self, node: &mut Node, location: Location) -> Result<()> {
        let content = node.file()?.content().clone();
        let mut job = Job::new(node, location, content);
        job.target.if_absent = true;
        job.target.lock_epoch = node.file()?.lock_epoch();
        let published = self.uploader.upload(&job).await.map_err(|error| match error.errno {
            Errno::ISDIR => error.with_errno(Errno::EXIST),
            _ => error,
        })?;
        let file = node.file()?;
        file.record_published(&job.content, &published.progress);
        let since = (job.content.size > 0).then(|| self.context.now());
        file.stored =
            StoredVersion::Own(OwnVersion { id: published.progress.base.version, since, ..OwnVersion::default() });
        Ok(())
    }

    /// Records that the supernodes do not know the file, which a program has just created and opened.
    pub(crate) fn defer_creation(&self, state: &mut State, id: NodeId) -> Result<()> {
        if state.tree.is_leased() {
            return Ok(());
        }
        let due = (!state.tree.policy(id).queues_changes()).then(|| self.context.now() + deferral(state));
        let empty = state.tree.file(id)?.freeze_creation();
        self.new_files.lock().insert(id, NewFile { empty, due });
        if due.is_some() {
            self.deferred.notify_one();
        }
        Ok(())
    }

    /// Waits until the supernodes know these nodes. Leaves a refusal in the file's state.
    pub(crate) async fn store_creations(self: &Arc<Self>, ids: impl IntoIterator<Item = NodeId>) -> Result<()> {
        let mut ids = Vec::from_iter(ids);
        let mut unqueued = Vec::new();
        {
            let state = &mut *self.context.working_state()?;
            let new_files = self.new_files.lock();
            ids.retain(|id| new_files.contains_key(id));
            for &id in &ids {
                let Some((new, file)) = new_files.get(&id).zip(state.tree.file(id).ok()) else { continue };
                file.submit_creation(&new.empty, self.context.now());
                if state.tree.policy(id).queues_changes() {
                    self.enqueue(state, id);
                } else {
                    unqueued.push(self.begin_use(state, id));
                }
            }
        }
        if !ids.is_empty() {
            futures::future::join_all(unqueued.into_iter().map(|file| self.publish(file))).await;
            self.context.drain().await?;
            ids.into_iter().for_each(|id| self.forget_creation(id));
        }
        Ok(())
    }

    /// Prepares a request that the supernodes must refuse if the name is in use.
    pub(crate) async fn store_creation_at(self: &Arc<Self>, parent: NodeId, name: &str) -> Result<()> {
        let id = self.context.working_state()?.tree.child(parent, name)?;
        self.store_creations(id).await
    }

    /// Stores the new files in `directory`.
    pub(crate) async fn store_creations_in(self: &Arc<Self>, directory: NodeId) -> Result<()> {
        let ids: Vec<NodeId> = {
            let tree = &mut self.context.working_state()?.tree;
            let is_inside = |id: &NodeId| tree.node(*id).is_ok_and(|node| node.parent == directory);
            self.new_files.lock().keys().copied().filter(is_inside).collect()
        };
        self.store_creations(ids).await
    }

    /// Stores the new files that would exist already without a delegation. A queue makes no such promise.
    pub(crate) async fn store_deferred_creations(self: &Arc<Self>) -> Result<()> {
        let deferred: Vec<_> = self.new_files.lock().iter().filter_map(|(id, it)| it.due.and(Some(*id))).collect();
        self.store_creations(deferred).await
    }

    pub(super) async fn store_late_creations(self: &Arc<Self>) -> Result<()> {
        loop {
            self.deferred.notified().await;
            // One timer serves all files that are created until it fires. Most of them are stored by then.
            let mut next = Some(self.context.now() + deferral(&self.context.state()) / 2);
            while let Some(due) = next {
                self.context.clock.sleep(due.since(self.context.now())).await;
                let now = self.context.now();
                let if_late = |(id, new): (&NodeId, &NewFile)| new.due.filter(|due| *due <= now).map(|_| *id);
                let late: Vec<NodeId> = self.new_files.lock().iter().filter_map(if_late).collect();
                self.store_creations(late).await?;
                next = self.new_files.lock().values().filter_map(|new| new.due).min();
            }
        }
    }

    /// Lists the changes below a recalled delegation that has had no report, if there is one and its paths are certain.
    pub(crate) fn list_unreported(&self) -> Option<UnsentChanges> {
        let state = &mut *self.context.state();
        let delegation = state.tree.delegations.take_unreported()?;
        let mut others = self.context.announced();
        others.extend(self.new_files.lock().keys().copied().map(Subject::Node));
        others.extend(state.tree.stalled.iter().copied().map(Subject::Node));
        state.list_unsent(delegation, &others)
    }

    /// Sends every change that the mount holds back, except stalled edits. Runs `then` before a call can add another.
    pub(crate) async fn with_all_sent(self: &Arc<Self>, then: impl FnOnce(&mut State)) -> Result<()> {
        self.context.state().queue.pause();
        let _pause = Pause(self);
        loop {
            let new_files = {
                let state = &mut *self.context.working_state()?;
                let new_files: Vec<NodeId> = self.new_files.lock().keys().copied().collect();
                if new_files.is_empty() && state.queue.is_idle() {
                    then(state);
                    return Ok(());
                }
                new_files
            };
            self.store_creations(new_files).await?;
            self.context.drain().await?;
        }
    }
}

struct Pause<'a>(&'a Publisher);

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        self.0.context.state().queue.resume();
        self.0.context.notify_change();
    }
}
