//! Decides when a file is published, and who learns of a failure.
//!
//! Invariant (P15): refused bytes go to the recovery directory, even if a call has returned the error. Most programs
//! never see an error from `close`.

use std::sync::Arc;

use tokio::sync::OwnedMutexGuard;

use super::job::attribute_action;
use crate::error::{Errno, Error, Result};
use crate::filesystem::Filesystem;
use crate::state::State;
use crate::state::file::{AbandonedContent, File};
use crate::state::node::{Link, NodeId};
use crate::state::stream::CHUNKS_IN_FLIGHT_MAX;

/// The bytes that are free once the queue is sent.
pub(crate) const fn room_in_quota(state: &State) -> u64 {
    state.space.free_bytes.saturating_sub(state.queue.bytes + state.queue.bytes_in_flight)
}

impl Filesystem {
    /// What `close` does: publishes the file, or queues it if nothing speaks against that.
    pub(crate) async fn commit(&self, id: NodeId) -> Result<()> {
        if self.policy(id).queues_changes() {
            self.wait_for_room_in_queue().await?;
            let state = &mut *self.working_state()?;
            let room = room_in_quota(state);
            let file = state.tree.file(id)?;
            // Sent chunks may have no local copy that could be rescued after a refusal.
            let is_streamed = file.stream.draft.is_some() || file.content().draft().is_some();
            let is_safe = !is_streamed && file.state().failure().is_none() && file.refused_write.is_none();
            if !file.has_unpublished_changes() || (is_safe && file.content().size <= room) {
                self.submit(state, id);
                return Ok(());
            }
        }
        self.save(id).await
    }

    /// Publishes the file's content and attributes, and waits for the outcome.
    pub(crate) async fn save(&self, id: NodeId) -> Result<()> {
        let _in_use = self.begin_use(&mut self.state.lock(), id);
        self.save_unreported(id).await?;
        self.working_state()?.tree.file(id)?.report_failure()
    }

    /// Like [`Filesystem::save`], but leaves a refusal in the file's state.
    pub(crate) async fn save_unreported(&self, id: NodeId) -> Result<()> {
        // The files of a round compete for the quota. Those whose `close` has succeeded must get it first.
        let may_displace = {
            let state = &mut *self.working_state()?;
            state.queue.has_content() && room_in_quota(state) < state.tree.file(id)?.content().size
        };
        if may_displace {
            self.drain().await?;
        }
        let slots = Arc::clone(&self.working_state()?.tree.file(id)?.stream.slots);
        let streamed = slots.acquire_many(CHUNKS_IN_FLIGHT_MAX).await;
        let in_use = {
            let state = &mut *self.working_state()?;
            self.submit(state, id);
            let is_queued = state.tree.policy(id).queues_changes();
            let node = state.tree.node(id)?;
            (!is_queued && (node.needs_saving() || node.changes_in_flight > 0)).then(|| self.begin_use(state, id))
        };
        drop(streamed);
        let Some(in_use) = in_use else { return self.drain().await };
        self.spawn(|filesystem| async move {
            let _in_use = in_use;
            filesystem.publish_ready(id).await
        })
        .await
    }

    /// Takes a snapshot of a file for the next publication.
    pub(crate) fn submit(&self, state: &mut State, id: NodeId) {
        let Some(node) = state.tree.node(id).ok().filter(|node| node.needs_saving()) else { return };
        let Ok(file) = node.file() else { return };
        let ready_bytes = |file: &File| file.ready().map_or(0, |ready| ready.content.size);
        let before = ready_bytes(file);
        file.submit(self.now());
        let growth = ready_bytes(file).saturating_sub(before);
        if state.tree.policy(id).queues_changes() {
            state.queue.bytes += growth;
            self.enqueue(state, id);
        }
    }

    /// Waits until no other request depends on the name and the version of the file. Does nothing for a directory.
    pub(crate) async fn take_turn(&self, id: Option<NodeId>) -> Option<OwnedMutexGuard<()>> {
        let turn = Arc::clone(&self.state.lock().tree.file(id?).ok()?.turn);
        Some(turn.lock_owned().await)
    }

    /// Publishes the ready content, or else the pending attributes.
    async fn publish_ready(&self, id: NodeId) -> Result<()> {
        let _turn = self.take_turn(Some(id)).await;
        let _change = self.begin_change(&mut self.state.lock(), id);
        let job = self.take_job(&mut *self.working_state()?, id)?;
        if let Some(job) = job {
            return self.finish_job(id, &job, self.publish(&job).await);
        }
        let (time, action) = {
            let mut state = self.working_state()?;
            let node = state.tree.node(id)?;
            if !node.needs_saving() || node.has_unpublished_content() {
                return Ok(());
            }
            let edit = node.take_pending();
            (node.properties.changed, attribute_action(node, &edit))
        };
        match self.change(time, action).await {
            // Another client has deleted or replaced the file. No data depends on the attributes.
            Err(Error { errno: Errno::NOENT | Errno::STALE, .. }) => Ok(()),
            changed => changed,
        }
    }

    /// Once nobody has the file open, gives up content that was refused. The name then shows the stored file again.
    pub(crate) fn settle_failure(&self, state: &mut State, id: NodeId) {
        let Ok(location) = state.tree.location(id) else { return };
        let Ok(node) = state.tree.node(id) else { return };
        let abandoned = node.file().ok().and_then(File::settle_failure).filter(|_| node.link != Link::Removed);
        let Some(AbandonedContent { content, failure }) = abandoned else { return };
        node.pending.clear();
        node.is_uncached = false;
        self.forget_name_in_kernel(node.entry_name());
        state.tree.disown(id);
        if !failure.is_reported {
            state.unreported = Some(failure.error);
        }
        if content.has_written_bytes() || !failure.is_reported {
            self.rescue(state, content, location);
        }
    }
}
