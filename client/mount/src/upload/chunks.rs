//! Stores a large file chunk by chunk, in a draft: an upload that stays open until the file is closed.
//!
//! Untouched chunks of the base are kept without being read.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use client::download::Reader;
use client::upload::{Draft, DraftChunk, DraftOptions, DraftOutcome, UploadReceipt};
use futures::{StreamExt, TryStreamExt, stream};
use proto::CHUNKS_PER_VERSION_MAX;
use proto::mounts::v1 as wire;
use proto::mounts::v1::change::Action;
use tokio::sync::OwnedSemaphorePermit;

use super::job::Job;
use super::plan::FAST_GROWTH_BYTES;
use super::{CHUNK_MIB_MAX, Uploader};
use crate::data::content::{Content, View};
use crate::error::{Error, PASSING, Result};
use crate::state::node::Location;
use crate::state::stream::CHUNKS_IN_FLIGHT_MAX;

/// The bounds of [`stream_after_bytes`].
const STREAM_AFTER_BYTES_MIN: u64 = 16 << 20;
const STREAM_AFTER_BYTES_MAX: u64 = 64 << 20;
/// More small chunks are sent at once, up to this size in total, so that a few busy nodes do not leave the link idle.
const SMALL_CHUNKS_BYTES_MAX: u64 = 8 << 20;
/// How often the cluster may ask for chunks again before the draft is given up.
const RESENDS_MAX: usize = 8;

/// The length of a sequential write after which its chunks are sent. Those chunks are large, because the final size is
/// unknown. A shorter file would have too few of them to load the nodes evenly, so it waits if the memory allows.
pub(crate) fn stream_after_bytes(memory_bytes_max: u64) -> u64 {
    (memory_bytes_max / 4).clamp(STREAM_AFTER_BYTES_MIN, STREAM_AFTER_BYTES_MAX)
}

pub(crate) fn has_room(draft: &Draft, size: u64) -> bool {
    !draft.is_over() && size.div_ceil(draft.chunk_bytes()) <= CHUNKS_PER_VERSION_MAX.into()
}

fn chunks_at_once(draft: &Draft) -> usize {
    let usual = u64::from(CHUNKS_IN_FLIGHT_MAX);
    (SMALL_CHUNKS_BYTES_MAX / draft.chunk_bytes()).clamp(usual, 2 * usual) as usize
}

/// Whether the job stores a part of a long write. It then gets the chunk size that the whole write would get.
fn is_long_stream(job: &Job) -> bool {
    let follows_interim = job.stored.own().is_some_and(|own| own.is_interim);
    (job.is_interim && job.content.size - job.content.base_bytes() > FAST_GROWTH_BYTES)
        || (follows_interim && job.content.size > STREAM_AFTER_BYTES_MIN)
}

pub(crate) fn draft_options(content: &Content, base: Option<Reader>) -> DraftOptions {
    let mut options = DraftOptions::default();
    options.size_min = content.size;
    options.base = base;
    options
}

impl Uploader {
    pub(super) async fn upload_chunks(&self, job: &Job) -> Result<(UploadReceipt, Draft)> {
        self.servers
            .retry(|| async {
                let base = self.kept_base(&job.content, &job.location).await?;
                let draft = match job.content.draft().filter(|draft| has_room(draft, job.content.size)) {
                    Some(draft) if self.set_target(draft, job).await? => draft.clone(),
                    _ => {
                        let mut options = draft_options(&job.content, base.clone());
                        options.size = (!is_long_stream(job)).then_some(job.content.size);
                        options.metadata = job.metadata_map();
                        options.purpose = Some(self.purpose(Some(job.target.clone())));
                        self.servers
                            .call(|| self.servers.client.open_draft(&job.location.path, options.clone()))
                            .await?
                    }
                };
                Ok((self.fill_and_finish(&draft, job, base.as_ref()).await?, draft))
            })
            .await
    }

    /// The reader of the base, if some of its chunks may be kept.
    pub(crate) async fn kept_base(&self, content: &Content, at: &Location) -> Result<Option<Reader>> {
        if content.uses_base() && content.base.bytes().is_none() {
            return match self.servers.open_base(&content.base, at).await {
                Err(_) if content.base.has_local_copy() => Ok(None),
                reader => reader.map(Some),
            };
        }
        Ok(None)
    }

    /// Returns false if the draft has ended.
    async fn set_target(&self, draft: &Draft, job: &Job) -> Result<bool> {
        let target = Some(job.target.clone());
        let metadata = job.metadata.clone();
        let action = Action::SetTarget(wire::SetTarget { upload_id: draft.id().get(), target, metadata });
        match self.servers.send(job.time(), action).await? {
            Ok(_) => Ok(true),
            Err(error) if error.is_upload_over() => Ok(false),
            Err(error) => Err(self.servers.to_error(&error)),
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
                let parts = self.watch_base(job, Box::pin(self.servers.gather(view, &job.location))).await?;
                self.store_parts(draft, index, parts).await.map(|chunk| (index, chunk))
            };
            let stored = stream::iter(needed).map(store).buffer_unordered(chunks_at_once(draft));
            chunks.extend(stored.boxed().try_collect::<Vec<_>>().await?);
            let finish = || async {
                match draft.finish(content.size, &chunks, base).await {
                    Err(error @ client::Error::UploadFailed { .. }) => Ok(Err(self.servers.to_error(&error))),
                    outcome => outcome.map(Ok).map_err(|error| self.servers.to_error(&error).in_doubt()),
                }
            };
            match self.servers.retry(finish).await?? {
                DraftOutcome::Published(receipt) => return Ok(receipt),
                DraftOutcome::Need(indices) => needed = BTreeSet::from_iter(indices),
            }
        }
        Err(Error::new(PASSING, "the cluster keeps asking for chunks again"))
    }

    pub(crate) async fn reserve_chunk(&self, draft: &Draft) -> Result<OwnedSemaphorePermit> {
        self.reserve_bytes(draft.chunk_bytes()).await
    }

    pub(super) async fn reserve_bytes(&self, bytes: u64) -> Result<OwnedSemaphorePermit> {
        let mib = (bytes.div_ceil(1 << 20) as u32).min(CHUNK_MIB_MAX);
        Arc::clone(&self.chunk_memory).acquire_many_owned(mib).await.map_err(|_| Error::STOPPED)
    }

    /// Fails with [`PASSING`] only if the draft has ended.
    pub(crate) async fn store_chunk(&self, draft: &Draft, index: u32, view: View, at: &Location) -> Result<DraftChunk> {
        let parts = self.servers.gather(view, at).await?;
        self.store_parts(draft, index, parts).await
    }

    async fn store_parts(&self, draft: &Draft, index: u32, parts: Vec<Bytes>) -> Result<DraftChunk> {
        let store = || async {
            match draft.store(index, parts.clone()).await.map_err(|error| self.servers.to_error(&error)) {
                Err(error) if error.errno == PASSING && !draft.is_over() => Err(error),
                outcome => Ok(outcome),
            }
        };
        let chunk = self.servers.retry(store).await??;
        self.context.counts.lock().uploaded_bytes += chunk.length();
        Ok(chunk)
    }
}
