//! Sends the chunks of a long sequential write while the program continues. It may still read or rewrite them.
//!
//! Invariant (P15): sent data stays staged until it is published, because a draft can expire or be refused. Only when
//! the staging space is full does the mount rely on a draft, and it first asks the cluster to hold that draft.

use std::sync::Arc;
use std::time::Duration;

use client::upload::Draft;

use super::Publisher;
use crate::data::content::BLOCK_BYTES;
use crate::data::extent::Extent;
use crate::error::{Errno, Error, PASSING, Result};
use crate::state::State;
use crate::state::node::NodeId;
use crate::state::stream::CHUNKS_IN_FLIGHT_MAX;
use crate::upload::chunks::{draft_options, has_room, stream_after_bytes};

/// How long a write waits before it looks for staging space again.
const TASK_WAIT: Duration = Duration::from_millis(100);

impl Publisher {
    /// Begins to send the chunks that a long sequential write has filled. Waits while too many are in flight.
    pub(crate) async fn stream_finished_chunks(self: &Arc<Self>, id: NodeId) -> Result<()> {
        loop {
            let (run, sent) = {
                let mut state = self.context.working_state()?;
                let file = state.tree.file(id)?;
                file.stream.error.take().map_or(Ok(()), Err)?;
                // The draft would end with the next append of another client.
                if file.content().has_only_appends() && file.content().base.is_contended {
                    return Ok(());
                }
                (file.stream.run.clone(), file.stream.sent)
            };
            if run.end - run.start < stream_after_bytes(self.context.options.memory_bytes_max.get()) {
                return Ok(());
            }
            let draft = self.stream_draft(id).await?;
            let index = sent.div_ceil(draft.chunk_bytes());
            if (index + 1) * draft.chunk_bytes() > run.end {
                return Ok(());
            }
            self.stream_chunk(id, &draft, index as u32).await?;
            let mut state = self.context.state();
            let stream = &mut state.tree.file(id)?.stream;
            if stream.sent == sent && stream.run.start == run.start {
                stream.sent = (index + 1) * draft.chunk_bytes();
            }
        }
    }

    /// Begins to send the rest of a long sequential write while earlier chunks are in flight. A publication waits for
    /// those, and would then send the rest over a link that has fallen idle.
    pub(super) async fn stream_rest(self: &Arc<Self>, id: NodeId) -> Result<()> {
        let (draft, indices) = {
            let mut state = self.context.working_state()?;
            let file = state.tree.file(id)?;
            let size = file.content().size;
            let stream = &mut file.stream;
            let is_sending = stream.slots.available_permits() < CHUNKS_IN_FLIGHT_MAX as usize;
            let draft = stream.draft.clone().filter(|draft| is_sending && has_room(draft, size));
            let Some(draft) = draft.filter(|_| stream.run.end == size) else { return Ok(()) };
            let indices = stream.sent.div_ceil(draft.chunk_bytes())..size.div_ceil(draft.chunk_bytes());
            stream.sent = stream.sent.max(size);
            (draft, indices)
        };
        for index in indices {
            self.stream_chunk(id, &draft, index as u32).await?;
        }
        Ok(())
    }

    /// Makes room for a write to the file `id`, because memory and the staging file are full.
    pub(crate) async fn free_staging_space(self: &Arc<Self>, id: NodeId) -> Result<()> {
        let smallest_first = {
            let State { handles, tree, .. } = &mut *self.context.working_state()?;
            let mut open = Vec::from_iter(handles.open_nodes());
            open.sort_by_key(|id| tree.file(*id).map_or(0, |file| file.content().size));
            open
        };
        for other in smallest_first.into_iter().rev() {
            if self.drop_sent_data(other).await == Ok(true) {
                return Ok(());
            }
        }
        match self.stream_staged_chunks(id).await {
            Ok(()) => self.drop_sent_data(id).await.map(drop),
            // The publication or the rescue of another file frees its space soon.
            Err(Error { errno: Errno::NOSPC, .. })
                if self.context.tasks.is_busy() || self.context.state().queue.has_content() =>
            {
                self.context.clock.sleep(TASK_WAIT).await;
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Drops the staged data that the file's draft has too. Returns whether there was any.
    async fn drop_sent_data(self: &Arc<Self>, id: NodeId) -> Result<bool> {
        // Appends cannot rely on a draft, which ends if another client appends first.
        if self.has_unplaced_appends(&mut *self.context.working_state()?, id)? {
            self.store_appends(id).await?;
            return self
                .context
                .working_state()?
                .tree
                .file(id)?
                .state()
                .failure()
                .map_or(Ok(true), |it| Err(it.error.clone()));
        }
        let Some(draft) = self.context.working_state()?.tree.file(id)?.stream.draft.clone() else { return Ok(false) };
        let hold = || async {
            match draft.hold().await {
                Err(error) if !draft.is_over() => Err(self.servers.to_error(&error)),
                _ => Ok(()),
            }
        };
        self.servers.retry(hold).await?;
        let mut state = self.context.working_state()?;
        let file = state.tree.file(id)?;
        let is_current = !draft.is_over() && file.stream.draft.as_ref().is_some_and(|it| it.id() == draft.id());
        Ok(is_current && file.drop_copies(&draft))
    }

    /// Sends every chunk that has staged data. Fails with `ENOSPC` if that would free too little.
    async fn stream_staged_chunks(self: &Arc<Self>, id: NodeId) -> Result<()> {
        let content = self.context.working_state()?.tree.file(id)?.content().clone();
        if content.extents().filter(Extent::is_staged).map(|it| it.length).sum::<u64>() < BLOCK_BYTES / 16 {
            return Err(Error::new(Errno::NOSPC, "the mount's memory and staging space are full"));
        }
        let draft = self.stream_draft(id).await?;
        for index in { content }.chunks_with(draft.chunk_bytes(), Extent::is_staged) {
            self.stream_chunk(id, &draft, index).await?;
        }
        let slots = Arc::clone(&self.context.working_state()?.tree.file(id)?.stream.slots);
        drop(slots.acquire_many(CHUNKS_IN_FLIGHT_MAX).await);
        self.context.working_state()?.tree.file(id)?.stream.error.take().map_or(Ok(()), Err)
    }

    /// The draft that receives the chunks of the open file.
    async fn stream_draft(&self, id: NodeId) -> Result<Draft> {
        let follows_interim = {
            let tree = &mut self.context.working_state()?.tree;
            let file = tree.file(id)?;
            if let Some(draft) = file.stream.draft.clone().filter(|draft| has_room(draft, file.content().size)) {
                return Ok(draft);
            }
            file.has_interim_version()
        };
        // A draft gets its share of a quota when it is opened, so the queued deletions go first.
        let parent = self.context.working_state()?.tree.node(id)?.parent;
        let is_limited = self.context.state().enters_quota(None, parent);
        if is_limited {
            self.context.drain().await?;
        }
        // The draft needs the chunk size and the cluster of the interim version, and its share of the quota.
        let mut target = None;
        if follows_interim {
            self.context.drain().await?;
            drop(self.context.take_turn(Some(id)).await);
            target = Some(self.expected_target(id)?);
        }
        let (content, location) = {
            let tree = &mut self.context.working_state()?.tree;
            (tree.file(id)?.content().clone(), tree.location(id)?)
        };
        // If the base is gone, the publication may still find a newer one.
        let mut options =
            draft_options(&content, self.uploader.kept_base(&content, &location).await.unwrap_or_default());
        options.purpose = Some(self.uploader.purpose(target));
        let draft = self.servers.call(|| self.servers.client.open_draft(&location.path, options.clone())).await?;
        self.context.working_state()?.tree.file(id)?.stream.draft = Some(draft.clone());
        Ok(draft)
    }

    /// Begins to send one chunk.
    async fn stream_chunk(self: &Arc<Self>, id: NodeId, draft: &Draft, index: u32) -> Result<()> {
        let slots = Arc::clone(&self.context.working_state()?.tree.file(id)?.stream.slots);
        let slot = slots.acquire_owned().await;
        let memory = self.uploader.reserve_chunk(draft).await?;
        let tree = &mut self.context.working_state()?.tree;
        let location = tree.location(id)?;
        let draft = draft.clone();
        let content = tree.file(id)?.content();
        let range = content.chunk_range(index, draft.chunk_bytes());
        let sequence = content.sequence;
        let view = content.view(range.clone());
        // A submission may have taken the draft while this call waited. Its publication sends the chunk.
        let is_current = tree.file(id)?.stream.draft.as_ref().is_some_and(|current| current.id() == draft.id());
        if range.is_empty() || !is_current {
            return Ok(());
        }
        drop(self.context.tasks.spawn(self, |publisher| async move {
            let _slot = slot;
            let _memory = memory;
            let stored = publisher.uploader.store_chunk(&draft, index, view, &location).await;
            let mut state = publisher.context.state();
            let file = state.tree.file(id)?;
            match stored {
                _ if file.stream.draft.as_ref().is_none_or(|current| current.id() != draft.id()) => {}
                Ok(chunk) => file.record_sent(chunk, sequence),
                // The data is still staged, and goes to the next draft.
                Err(Error { errno: PASSING, .. }) => {}
                Err(error) => file.stream.error = Some(error),
            }
            Ok(())
        }));
        Ok(())
    }
}
