//! Stores a large file chunk by chunk, in a draft: an upload that stays open until the file is closed.
//!
//! Untouched chunks of the base are kept without being read. The chunks of a long sequential write are sent while the
//! program continues. A program may still read or rewrite them.
//!
//! Invariant (P15): sent data stays staged until it is published, because a draft can expire or be refused. Only when
//! the staging space is full does the mount rely on a draft, and it first asks the cluster to hold that draft.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use client::download::Reader;
use client::upload::{Draft, DraftChunk, DraftOptions, DraftOutcome, UploadReceipt};
use futures::{StreamExt, TryStreamExt, stream};
use proto::CHUNKS_PER_VERSION_MAX;
use proto::mounts::v1 as wire;
use proto::mounts::v1::change::Action;
use tokio::sync::OwnedSemaphorePermit;

use super::job::Job;
use super::plan::FAST_GROWTH_BYTES;
use crate::data::content::{BLOCK_BYTES, Content, Extent, View};
use crate::error::{Errno, Error, PASSING, Result};
use crate::filesystem::Filesystem;
use crate::state::State;
use crate::state::node::{Location, NodeId};
use crate::state::stream::CHUNKS_IN_FLIGHT_MAX;

/// The limit on the chunks that all files send at the same time, in MiB.
pub(crate) const CHUNK_MIB_MAX: u32 = 128;
/// The length of a sequential write after which its chunks are sent.
const STREAM_AFTER_BYTES: u64 = 16 << 20;
/// How often the cluster may ask for chunks again before the draft is given up.
const RESENDS_MAX: usize = 8;
/// How long a write waits before it looks for staging space again.
const TASK_WAIT: Duration = Duration::from_millis(100);

fn has_room(draft: &Draft, size: u64) -> bool {
    !draft.is_over() && size.div_ceil(draft.chunk_bytes()) <= CHUNKS_PER_VERSION_MAX.into()
}

/// Whether the job stores a part of a long write. It then gets the chunk size that the whole write would get.
fn is_long_stream(job: &Job) -> bool {
    let follows_interim = job.stored.own().is_some_and(|own| own.is_interim);
    (job.is_interim && job.content.size - job.content.base_bytes() > FAST_GROWTH_BYTES)
        || (follows_interim && job.content.size > STREAM_AFTER_BYTES)
}

fn draft_options(content: &Content, base: Option<Reader>) -> DraftOptions {
    let mut options = DraftOptions::default();
    options.size_min = content.size;
    options.base = base;
    options
}

impl Filesystem {
    pub(super) async fn upload_chunks(&self, job: &Job) -> Result<(UploadReceipt, Draft)> {
        self.retry(|| async {
            let base = self.kept_base(&job.content, &job.location).await?;
            let draft = match job.content.draft().filter(|draft| has_room(draft, job.content.size)) {
                Some(draft) if self.set_target(draft, job).await? => draft.clone(),
                _ => {
                    let mut options = draft_options(&job.content, base.clone());
                    options.size = (!is_long_stream(job)).then_some(job.content.size);
                    options.metadata = self.upload_metadata(Some(job.target.clone()), &job.metadata);
                    self.call(|| self.client.open_draft(&job.location.path, options.clone())).await?
                }
            };
            Ok((self.fill_and_finish(&draft, job, base.as_ref()).await?, draft))
        })
        .await
    }

    /// The reader of the base, if some of its chunks may be kept.
    async fn kept_base(&self, content: &Content, at: &Location) -> Result<Option<Reader>> {
        if content.uses_base() && content.base.bytes().is_none() {
            return self.open_base(&content.base, at).await.map(Some);
        }
        Ok(None)
    }

    /// Returns false if the draft has ended.
    async fn set_target(&self, draft: &Draft, job: &Job) -> Result<bool> {
        let target = Some(job.target.clone());
        let metadata = job.metadata.clone();
        let action = Action::SetTarget(wire::SetTarget { upload_id: draft.id().get(), target, metadata });
        match self.send_one(job.time(), action).await? {
            Ok(_) => Ok(true),
            Err(error) if error.is_upload_over() => Ok(false),
            Err(error) => Err(self.to_error(&error)),
        }
    }

    async fn fill_and_finish(&self, draft: &Draft, job: &Job, base: Option<&Reader>) -> Result<UploadReceipt> {
        let content = &job.content;
        let mut chunks = job.content.sent_chunks(draft);
        let mut needed = content.chunks_with(draft.chunk_bytes(), |_| true);
        needed.retain(|index| !chunks.contains_key(index));
        for _ in 0..RESENDS_MAX {
            let store = |index| async move {
                let _memory = self.reserve_chunk(draft).await?;
                let view = content.view(content.chunk_range(index, draft.chunk_bytes()));
                self.store_chunk(draft, index, view, &job.location).await.map(|chunk| (index, chunk))
            };
            let stored = stream::iter(needed).map(store).buffer_unordered(CHUNKS_IN_FLIGHT_MAX as usize);
            chunks.extend(stored.boxed().try_collect::<Vec<_>>().await?);
            let finish = || async {
                match draft.finish(content.size, &chunks, base).await {
                    Err(error @ client::Error::UploadFailed { .. }) => Ok(Err(self.to_error(&error))),
                    outcome => outcome.map(Ok).map_err(|error| self.to_error(&error).in_doubt()),
                }
            };
            match self.retry(finish).await?? {
                DraftOutcome::Published(receipt) => return Ok(receipt),
                DraftOutcome::Need(indices) => needed = BTreeSet::from_iter(indices),
            }
        }
        Err(Error::new(PASSING, "the cluster keeps asking for chunks again"))
    }

    async fn reserve_chunk(&self, draft: &Draft) -> Result<OwnedSemaphorePermit> {
        let mib = (draft.chunk_bytes().div_ceil(1 << 20) as u32).min(CHUNK_MIB_MAX);
        Arc::clone(&self.chunk_memory).acquire_many_owned(mib).await.map_err(|_| Error::STOPPED)
    }

    /// Fails with [`PASSING`] only if the draft has ended.
    async fn store_chunk(&self, draft: &Draft, index: u32, view: View, at: &Location) -> Result<DraftChunk> {
        let parts = self.gather(view, at).await?;
        let store = || async {
            match draft.store(index, parts.clone()).await.map_err(|error| self.to_error(&error)) {
                Err(error) if error.errno == PASSING && !draft.is_over() => Err(error),
                outcome => Ok(outcome),
            }
        };
        let chunk = self.retry(store).await??;
        self.state.lock().counts.uploaded_bytes += chunk.length();
        Ok(chunk)
    }

    /// Begins to send the chunks that a long sequential write has filled. Waits while too many are in flight.
    pub(crate) async fn stream_finished_chunks(&self, id: NodeId) -> Result<()> {
        loop {
            let (run, sent) = {
                let mut state = self.working_state()?;
                let stream = &mut state.tree.file(id)?.stream;
                stream.error.take().map_or(Ok(()), Err)?;
                (stream.run.clone(), stream.sent)
            };
            if run.end - run.start < STREAM_AFTER_BYTES {
                return Ok(());
            }
            let draft = self.stream_draft(id).await?;
            let index = sent.div_ceil(draft.chunk_bytes());
            if (index + 1) * draft.chunk_bytes() > run.end {
                return Ok(());
            }
            self.stream_chunk(id, &draft, index as u32).await?;
            let mut state = self.state.lock();
            let stream = &mut state.tree.file(id)?.stream;
            if stream.sent == sent {
                stream.sent = (index + 1) * draft.chunk_bytes();
            }
        }
    }

    /// Makes room for a write to the file `id`, because memory and the staging file are full.
    pub(crate) async fn free_staging_space(&self, id: NodeId) -> Result<()> {
        let smallest_first = {
            let State { handles, tree, .. } = &mut *self.working_state()?;
            let open: BTreeSet<NodeId> = handles.files.values().map(|open| open.id).collect();
            let mut open = Vec::from_iter(open);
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
                if *self.tasks.borrow() > 0 || self.state.lock().queue.has_content() =>
            {
                self.clock.sleep(TASK_WAIT).await;
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Drops the staged data that the file's draft has too. Returns whether there was any.
    async fn drop_sent_data(&self, id: NodeId) -> Result<bool> {
        // Appends cannot rely on a draft, which ends if another client appends first.
        if self.has_unplaced_appends(id)? {
            self.store_appends(id).await?;
            return self.working_state()?.tree.file(id)?.state().failure().map_or(Ok(true), |it| Err(it.error.clone()));
        }
        let Some(draft) = self.working_state()?.tree.file(id)?.stream.draft.clone() else { return Ok(false) };
        let hold = || async {
            match draft.hold().await {
                Err(error) if !draft.is_over() => Err(self.to_error(&error)),
                _ => Ok(()),
            }
        };
        self.retry(hold).await?;
        let mut state = self.working_state()?;
        let file = state.tree.file(id)?;
        let is_current = !draft.is_over() && file.stream.draft.as_ref().is_some_and(|it| it.id() == draft.id());
        Ok(is_current && file.drop_copies(&draft))
    }

    /// Sends every chunk that has staged data. Fails with `ENOSPC` if that would free too little.
    async fn stream_staged_chunks(&self, id: NodeId) -> Result<()> {
        let content = self.working_state()?.tree.file(id)?.content().clone();
        if content.extents().filter(Extent::is_staged).map(|it| it.length).sum::<u64>() < BLOCK_BYTES / 16 {
            return Err(Error::new(Errno::NOSPC, "the mount's memory and staging space are full"));
        }
        let draft = self.stream_draft(id).await?;
        for index in { content }.chunks_with(draft.chunk_bytes(), Extent::is_staged) {
            self.stream_chunk(id, &draft, index).await?;
        }
        let slots = Arc::clone(&self.working_state()?.tree.file(id)?.stream.slots);
        drop(slots.acquire_many(CHUNKS_IN_FLIGHT_MAX).await);
        self.working_state()?.tree.file(id)?.stream.error.take().map_or(Ok(()), Err)
    }

    /// The draft that receives the chunks of the open file.
    async fn stream_draft(&self, id: NodeId) -> Result<Draft> {
        let follows_interim = {
            let tree = &mut self.working_state()?.tree;
            let file = tree.file(id)?;
            if let Some(draft) = file.stream.draft.clone().filter(|draft| has_room(draft, file.content().size)) {
                return Ok(draft);
            }
            file.has_interim_version()
        };
        // The draft needs the chunk size and the cluster of the interim version, and its share of the quota.
        let mut target = None;
        if follows_interim {
            self.drain().await?;
            drop(self.take_turn(Some(id)).await);
            target = Some(self.expected_target(id)?);
        }
        let (content, location) = {
            let tree = &mut self.working_state()?.tree;
            (tree.file(id)?.content().clone(), tree.location(id)?)
        };
        // If the base is gone, the publication may still find a newer one.
        let mut options = draft_options(&content, self.kept_base(&content, &location).await.unwrap_or_default());
        options.metadata = self.upload_metadata(target, &[]);
        let draft = self.call(|| self.client.open_draft(&location.path, options.clone())).await?;
        self.working_state()?.tree.file(id)?.stream.draft = Some(draft.clone());
        Ok(draft)
    }

    /// Begins to send one chunk.
    async fn stream_chunk(&self, id: NodeId, draft: &Draft, index: u32) -> Result<()> {
        let slots = Arc::clone(&self.working_state()?.tree.file(id)?.stream.slots);
        let slot = slots.acquire_owned().await;
        let memory = self.reserve_chunk(draft).await?;
        let tree = &mut self.working_state()?.tree;
        let location = tree.location(id)?;
        let draft = draft.clone();
        let content = tree.file(id)?.content();
        let range = content.chunk_range(index, draft.chunk_bytes());
        let sequence = content.sequence;
        let view = content.view(range.clone());
        if range.is_empty() {
            return Ok(());
        }
        drop(self.spawn(|filesystem| async move {
            let _slot = slot;
            let _memory = memory;
            let stored = filesystem.store_chunk(&draft, index, view, &location).await;
            let mut state = filesystem.state.lock();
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
