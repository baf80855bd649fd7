//! Decides when a file is published, and who learns of a failure.
//!
//! Invariant (P15): refused bytes go to the recovery directory, even if a call has returned the error. Most programs
//! never see an error from `close`.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::OwnedMutexGuard;

use super::job::attribute_action;
use crate::error::{Errno, Error, Result};
use crate::filesystem::Filesystem;
use crate::in_use::FileInUse;
use crate::state::State;
use crate::state::file::{AbandonedContent, File};
use crate::state::node::{Link, NodeId};
use crate::state::stream::CHUNKS_IN_FLIGHT_MAX;

/// How often a publication looks for the rest of an append that the kernel has split.
const APPEND_POLL_PERIOD: Duration = Duration::from_millis(1);

/// Why a file is published.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// A program has asked for it, and learns of a refusal.
    Requested,
    /// The file is still growing.
    Interim,
}

/// The bytes that are free once the queue is sent.
pub(crate) const fn room_in_quota(state: &State) -> u64 {
    state.space.free_bytes.saturating_sub(state.queue.bytes + state.queue.bytes_in_flight)
}

/// The size up to which new content of the file may be queued. The mount cannot foresee a refusal at another name.
pub(crate) fn room_for_file(state: &mut State, id: NodeId) -> u64 {
    let has_stored_links = state.tree.node(id).is_ok_and(|it| it.name_count() as usize > 1 + it.unsent_names().count());
    if has_stored_links { 0 } else { room_in_quota(state) }
}

impl Filesystem {
    /// What `close` does: publishes the file, or queues it if nothing speaks against that.
    pub(crate) async fn publish_on_close(&self, id: NodeId) -> Result<()> {
        if self.policy(id).queues_changes() {
            self.wait_for_room_in_queue(id).await?;
            let state = &mut *self.working_state()?;
            let room = room_for_file(state, id);
            let file = state.tree.file(id)?;
            // Sent chunks may have no local copy that could be rescued after a refusal.
            let is_streamed = file.stream.draft.is_some() || file.content().draft().is_some();
            let is_safe = !is_streamed && file.state().failure().is_none() && file.refused_write.is_none();
            let may_queue = !file.has_unpublished_changes() || (is_safe && file.content().size <= room);
            if may_queue && !file.has_interim_version() && state.tree.policy(id).queues_changes() {
                self.submit(state, id);
                return Ok(());
            }
        }
        self.save(id).await
    }

    /// Publishes the file's content and attributes, and waits for the outcome.
    pub(crate) async fn save(&self, id: NodeId) -> Result<()> {
        let _in_use = self.begin_use(&mut self.state.lock(), id);
        self.save_unreported(id, Occasion::Requested).await?;
        self.working_state()?.tree.file(id)?.report_failure()?;
        Box::pin(self.confirm_interim(id)).await
    }

    /// Like [`Filesystem::save`], but leaves a refusal in the file's state.
    pub(crate) async fn save_unreported(&self, id: NodeId, occasion: Occasion) -> Result<()> {
        if self.policy(id).queues_changes() {
            self.wait_for_room_in_queue(id).await?;
        }
        // The files of a round compete for the quota. Those whose `close` has succeeded must get it first.
        let may_displace = {
            let state = &mut *self.working_state()?;
            state.queue.has_content() && room_in_quota(state) < state.tree.file(id)?.content().size
        };
        if may_displace {
            self.drain().await?;
        }
        let slots = Arc::clone(&self.working_state()?.tree.file(id)?.stream.slots);
        let in_use = loop {
            {
                let _streamed = slots.acquire_many(CHUNKS_IN_FLIGHT_MAX).await;
                let state = &mut *self.working_state()?;
                let policy = state.tree.policy(id);
                let is_unfinished = state.tree.file(id)?.growth.unfinished_until.is_some_and(|it| self.now() < it);
                // No other client can append between the parts of an append below a lease.
                if !is_unfinished || (state.tree.is_leased() && occasion == Occasion::Requested) {
                    self.submit_for(state, id, occasion);
                    let node = state.tree.node(id)?;
                    let is_sent_now = !policy.queues_changes() && (node.needs_saving() || node.changes_in_flight > 0);
                    break is_sent_now.then(|| self.begin_use(state, id));
                }
            }
            self.clock.sleep(APPEND_POLL_PERIOD).await;
        };
        let Some(in_use) = in_use else { return self.drain().await };
        self.begin_publication(in_use).await
    }

    /// Publishes the submitted changes of a file outside the queue.
    pub(crate) fn begin_publication(&self, file: FileInUse) -> BoxFuture<'static, Result<()>> {
        self.spawn(|filesystem| async move { filesystem.publish_ready(file.id()).await })
    }

    /// Submits a file for the next publication.
    pub(crate) fn submit(&self, state: &mut State, id: NodeId) {
        self.submit_for(state, id, Occasion::Requested);
    }

    fn submit_for(&self, state: &mut State, id: NodeId, occasion: Occasion) {
        let Some(node) = state.tree.node(id).ok().filter(|node| node.needs_saving()) else { return };
        let Ok(file) = node.file() else { return };
        let ready_bytes = |file: &File| file.ready().map_or(0, |ready| ready.content.size);
        let before = ready_bytes(file);
        match occasion {
            Occasion::Requested => file.submit(self.now()),
            Occasion::Interim => file.submit_interim(self.now()),
        }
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
        // This settles any doubt. After a loss, the content becomes a conflict copy.
        self.check_lock_beside_file(id).await.ok();
        let _turn = self.take_turn(Some(id)).await;
        // A file joins the queue only when it has nothing to publish.
        if self.policy(id).queues_changes() {
            return Ok(());
        }
        let _change = self.begin_change(&mut self.state.lock(), id);
        let job = self.take_job(&mut *self.working_state()?, id)?;
        if let Some(job) = job {
            let outcome = self.store(&job).await;
            self.state.lock().charge_space(job.content.size - job.content.base_bytes(), 0);
            return self.finish_job(id, &job, outcome);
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
        state.new_files.remove(&id);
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
