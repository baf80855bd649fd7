//! Decides when a file is published, and who learns of a failure.
//!
//! Invariant (P15): refused bytes go to the recovery directory, even if a call has returned the error. Most programs
//! never see an error from `close`.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use proto::mounts::v1 as wire;

use super::Publisher;
use super::in_use::FileInUse;
use crate::error::{Errno, Error, Result};
use crate::state::State;
use crate::state::file::File;
use crate::state::node::NodeId;
use crate::state::stream::CHUNKS_IN_FLIGHT_MAX;
use crate::state::unsent::Subject;
use crate::upload::job::attribute_action;

/// How often a publication looks for the rest of an append that the kernel has split.
const APPEND_POLL_PERIOD: Duration = Duration::from_millis(1);

/// Why a file is published.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// Like `Sync`, but the file may join the queue instead.
    Close,
    /// A program waits for the content and the attributes, and learns of a refusal.
    Sync,
    /// Another call needs the stored file. A refusal stays in the file's state.
    Implied,
    /// The file is still growing.
    Interim,
}

/// The size up to which new content of the file may be queued. The mount cannot foresee a refusal at another name.
pub(crate) fn room_for_file(state: &mut State, id: NodeId) -> u64 {
    let has_stored_links = state.tree.node(id).is_ok_and(|it| it.name_count() as usize > 1 + it.unsent_names().count());
    if has_stored_links || state.is_overdrawn(id) { 0 } else { state.queue.room_in_quota() }
}

impl Publisher {
    /// Publishes the changes of a file, and waits for the outcome.
    pub(crate) async fn save(self: &Arc<Self>, id: NodeId, occasion: Occasion) -> Result<()> {
        if occasion == Occasion::Close && self.try_queue(id).await? {
            return Ok(());
        }
        let is_reported = matches!(occasion, Occasion::Close | Occasion::Sync);
        let _in_use = is_reported.then(|| self.begin_use(&mut self.context.state(), id));
        match self.submit_when_complete(id, occasion).await? {
            Some(file) => self.publish(file).await?,
            None => {
                self.context.drain().await?;
                self.context.wait_for_stalled_edits(id).await?;
            }
        }
        if is_reported {
            self.context.working_state()?.tree.file(id)?.report_failure()?;
            Box::pin(self.confirm_interim(id)).await?;
        }
        Ok(())
    }

    /// Publishes the submitted content of a file outside the queue, or else its pending attributes. It runs in a task,
    /// so the returned future need not be polled.
    pub(super) fn publish(self: &Arc<Self>, file: FileInUse) -> BoxFuture<'static, Result<()>> {
        self.context.tasks.spawn(self, |publisher| async move {
            let Self { context, locks, uploader, .. } = &*publisher;
            let id = file.id();
            // This settles any doubt. After a loss, the content becomes a conflict copy.
            locks.check_beside_file(id).await.ok();
            locks.confirm_reliance(id).await.ok();
            let _turn = context.take_turn(Some(id)).await;
            // A file joins the queue only when it has nothing to publish.
            if context.policy(id).queues_changes() {
                return Ok(());
            }
            let _change = context.begin_change(&mut context.state(), id);
            let job = publisher.take_job(&mut *context.working_state()?, id)?;
            let Some(mut job) = job else { return publisher.send_attributes(id).await };
            let outcome = uploader.store(id, &mut job).await;
            context.state().queue.charge_space(job.content.size - job.content.base_bytes(), 0);
            publisher.finish_job(id, &job, outcome)
        })
    }

    /// Queues a file that is being closed, if its policy allows that and no refusal is likely.
    async fn try_queue(&self, id: NodeId) -> Result<bool> {
        if !self.context.policy(id).queues_changes() {
            return Ok(false);
        }
        let _announced = self.wait_for_room_in_queue(Subject::Node(id)).await?;
        let state = &mut *self.context.working_state()?;
        if state.must_send_before_submission(id) {
            return Ok(false);
        }
        let room = room_for_file(state, id);
        let file = state.tree.file(id)?;
        // Sent chunks may have no local copy that could be rescued after a refusal.
        let is_streamed = file.stream.draft.is_some() || file.content().draft().is_some();
        let is_safe = !is_streamed && file.state().failure().is_none() && file.refused_write.is_none();
        let fits = !file.has_unpublished_changes() || (is_safe && file.content().size <= room);
        let may_queue = fits && !file.has_interim_version() && state.tree.policy(id).queues_changes();
        if may_queue {
            self.submit(state, id, Occasion::Close);
        }
        Ok(may_queue)
    }

    /// Submits the file once no chunk and no append is partly sent. Returns it if no round will publish it.
    async fn submit_when_complete(self: &Arc<Self>, id: NodeId, occasion: Occasion) -> Result<Option<FileInUse>> {
        let context = &self.context;
        if context.policy(id).queues_changes() {
            // The caller waits for the round, so no other client can miss the change.
            drop(self.wait_for_room_in_queue(Subject::Node(id)).await?);
        }
        // The files of a round compete for the quota. Those whose `close` has succeeded must get it first.
        let may_displace = {
            let state = &mut *context.working_state()?;
            state.queue.has_content() && state.queue.room_in_quota() < state.tree.file(id)?.content().size
        };
        if may_displace || context.working_state()?.must_send_before_submission(id) {
            context.drain().await?;
        }
        // A save may be waiting behind the stalled one, and must not be replaced.
        context.wait_for_stalled_edits(id).await?;
        if occasion != Occasion::Interim {
            Box::pin(self.stream_rest(id)).await?;
        }
        let slots = Arc::clone(&context.working_state()?.tree.file(id)?.stream.slots);
        loop {
            {
                let _streamed = slots.acquire_many(CHUNKS_IN_FLIGHT_MAX).await;
                let state = &mut *context.working_state()?;
                let policy = state.tree.policy(id);
                let is_unfinished = state.tree.file(id)?.growth.unfinished_until.is_some_and(|it| context.now() < it);
                // No other client can append between the parts of an append below a lease.
                if !is_unfinished || (state.tree.is_leased() && occasion != Occasion::Interim) {
                    self.submit(state, id, occasion);
                    let node = state.tree.node(id)?;
                    let is_sent_now = !policy.queues_changes() && (node.needs_saving() || node.changes_in_flight > 0);
                    return Ok(is_sent_now.then(|| self.begin_use(state, id)));
                }
            }
            context.clock.sleep(APPEND_POLL_PERIOD).await;
        }
    }

    /// Freezes the content of a file for its next publication.
    pub(crate) fn submit(&self, state: &mut State, id: NodeId, occasion: Occasion) {
        let Some(node) = state.tree.node(id).ok().filter(|node| node.needs_saving()) else { return };
        let Ok(file) = node.file() else { return };
        let ready_bytes = |file: &File| file.ready().map_or(0, |ready| ready.content.size);
        let before = ready_bytes(file);
        match occasion {
            Occasion::Close | Occasion::Sync | Occasion::Implied => file.submit(self.context.now()),
            Occasion::Interim => file.submit_interim(self.context.now()),
        }
        let growth = ready_bytes(file).saturating_sub(before);
        if state.tree.policy(id).queues_changes() {
            state.queue.add_bytes(growth);
            self.enqueue(state, id);
        }
    }

    pub(super) async fn send_attributes(&self, id: NodeId) -> Result<()> {
        let change = {
            let mut state = self.context.working_state()?;
            let node = state.tree.node(id)?;
            if !node.needs_saving() || node.has_unpublished_content() {
                return Ok(());
            }
            let lock_epoch = node.file()?.lock_epoch();
            let edit = node.take_pending();
            wire::Change {
                time_nanos: node.properties.changed,
                lock_epoch,
                action: Some(attribute_action(node, &edit)),
            }
        };
        match self.servers.commit(change).await {
            // Another client has deleted or replaced the file. No data depends on the attributes.
            Err(Error { errno: Errno::NOENT | Errno::STALE, .. }) => Ok(()),
            changed => changed.map(drop),
        }
    }
}
