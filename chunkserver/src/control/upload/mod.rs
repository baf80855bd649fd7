//! Fills an upload that the supernodes have opened for this cluster's leader: plans and stores its chunks, and seals
//! it. Copies from other clusters, folds and moves of inline files differ only in their [`Content`].
//!
//! Invariant (P1): the supernodes keep the source until they publish the upload, so a failure at any step loses
//! nothing. The leader keeps no durable state.
pub(super) mod allowance;
pub(super) mod blob;
pub(super) mod budget;
pub(super) mod chunk;
pub(super) mod content;
pub(super) mod jobs;
pub(crate) mod links;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::digest;
use common::error::Kind;
use common::ids::{Digest, UploadId, VersionId};
use common::retry::Schedule;
use futures::stream::{self, StreamExt};
use proto::bulk::receipt::Receipt;
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as files;
use proto::files::v1::seal_reply::Outcome;
use proto::ticket::{self, Body, Purpose};
use tokio::sync::Semaphore;

use crate::cluster::api::{
    abandon::abandon,
    locate_chunk::locate_chunk,
    plan_chunks::{AVOID_NODES_MAX, plan_chunks},
    seal::seal_as,
};
use crate::peers::transfer_error;
use budget::Budget;
use chunk::{ChunkFailure, ChunkPut, StoredChunk};
use content::Content;
use links::Links;

/// The retry schedule for one chunk. If all attempts fail, the whole upload fails.
const ATTEMPTS: Schedule =
    Schedule { first: Duration::from_millis(200), longest: Duration::from_secs(2), tries_max: 5 };
/// Limit on how many times the seal may ask for chunks, because their nodes have failed or they cannot be kept.
const RESENDS_MAX: u32 = 3;
const OUTCOME_WAIT_MILLIS: u32 = 5000;

/// The chunks that an upload shares with another version in this cluster and in the same bucket.
#[derive(Clone)]
pub(super) struct Kept {
    pub(super) version: VersionId,
    /// By chunk index.
    pub(super) digests: BTreeMap<u32, Digest>,
}

pub(super) struct Upload<'a> {
    pub(super) links: &'a Arc<Links>,
    pub(super) budget: &'a Budget,
    pub(super) id: UploadId,
    pub(super) size: u64,
    pub(super) chunk_bytes: u64,
    pub(super) copies: u32,
    pub(super) path_hint: &'a str,
    /// The digest that the content must have, if it is known.
    pub(super) digest: Option<Digest>,
    pub(super) kept: Option<Kept>,
    /// The chunks that an earlier leader has stored for this upload.
    pub(super) recovered: Vec<Receipt>,
}

/// A chunk that has yet to be stored.
struct MissingChunk {
    index: u32,
    /// A receipt that the seal has not accepted. Some of its replicas may still be readable.
    earlier: Option<Receipt>,
    /// The node that has failed the latest attempt.
    avoid_nodes: Vec<u64>,
    /// The primaries of all failed attempts. One of them may be unable to reach the content's source.
    tried_primaries: Vec<u64>,
}

impl Upload<'_> {
    /// Stores and seals `content`, unless `interrupted` completes first. Returns the supernodes' refusal, if any. An
    /// upload that is no longer needed does not count as refused.
    pub(super) async fn run(
        &self,
        content: &impl Content,
        interrupted: impl Future<Output = RpcError>,
    ) -> Result<Option<files::Refused>, RpcError> {
        let outcome = tokio::select! {
            biased;
            outcome = Box::pin(self.store_and_seal(content)) => outcome,
            error = interrupted => Err(error),
            error = self.keep_alive() => Err(error),
        };
        if outcome.is_err() && !content.has_successor() {
            let request = files::AbandonRequest { ticket: Bytes::new(), upload_id: self.id.get() };
            // Ignore errors. A sealed upload cannot be abandoned, and will be published or refused. If the call fails
            // for another reason, the upload expires.
            let _ = abandon(Arc::clone(&self.links.cluster), request, self.ticket()).await;
        }
        outcome
    }

    /// Keeps the upload from expiring while its chunks wait for memory or bandwidth. Never returns.
    async fn keep_alive(&self) -> RpcError {
        let cluster = &self.links.cluster;
        loop {
            cluster.clock.sleep(cluster.config.timings.upload_silence_max.get() / 4).await;
            // The next plan or seal reports any failure.
            let _ = self.plan(Vec::new()).await;
        }
    }

    async fn store_and_seal<C: Content>(&self, content: &C) -> Result<Option<files::Refused>, RpcError> {
        // Opens the upload, which also validates the chunk size.
        self.plan(Vec::new()).await?;
        let count = u32::try_from(self.size.div_ceil(self.chunk_bytes)).unwrap_or(u32::MAX);
        if count > proto::CHUNKS_PER_VERSION_MAX {
            return Err(transfer_error("the file has too many chunks"));
        }
        let recovered = self.recovered.iter().map(|it| (it.statement.index, StoredChunk::from(it.clone())));
        let mut stored: BTreeMap<u32, StoredChunk> = recovered.collect();
        let mut kept = self.kept.clone().map(|kept| kept.digests).unwrap_or_default();
        kept.retain(|index, _| !stored.contains_key(index));
        // A restored cluster finds a version only by the chunks that were written for it.
        if kept.len() == count as usize {
            kept.pop_last();
        }
        let mut missing: Vec<u32> =
            (0..count).filter(|it| !kept.contains_key(it) && !stored.contains_key(it)).collect();
        // Only one chunk of an upload queues for the budget, so that uploads take turns whatever their sizes.
        let queue = Semaphore::new(1);
        let mut resends = 0;
        loop {
            let mut wanted = Vec::new();
            for index in std::mem::take(&mut missing) {
                let earlier = stored.remove(&index).map(|chunk| chunk.receipt);
                wanted.push(MissingChunk { index, earlier, avoid_nodes: Vec::new(), tried_primaries: Vec::new() });
            }
            let chunks = stream::iter(wanted).map(|chunk| self.store_chunk(content, &queue, chunk));
            let mut chunks = chunks.buffer_unordered(C::CHUNKS_AT_ONCE_MAX);
            while let Some(chunk) = chunks.next().await.transpose()? {
                kept.remove(&chunk.receipt.statement.index);
                stored.insert(chunk.receipt.statement.index, chunk);
                common::fail::point(C::STORED);
            }
            let request = self.seal_request(&stored, &kept);
            match seal_as(C::SEALER, Arc::clone(&self.links.cluster), request, self.ticket()).await?.outcome {
                Some(Outcome::Pending(_)) if C::AWAITS_OUTCOME => {}
                Some(Outcome::Published(_) | Outcome::Pending(_)) => return Ok(None),
                Some(Outcome::Refused(refused)) => return Ok(Some(refused).filter(|it| it.code != ErrorCode::Absent)),
                Some(Outcome::Need(need)) if resends < RESENDS_MAX => {
                    missing = need.indices;
                    resends += 1;
                }
                Some(Outcome::Need(_)) => return Err(transfer_error("the nodes that stored the chunks keep failing")),
                Some(Outcome::Abandoned(_)) | None => return Err(transfer_error("the upload was abandoned")),
            }
        }
    }

    fn seal_request(&self, stored: &BTreeMap<u32, StoredChunk>, kept: &BTreeMap<u32, Digest>) -> files::SealRequest {
        let base = self.kept.as_ref().filter(|_| !kept.is_empty());
        files::SealRequest {
            ticket: Bytes::new(),
            upload_id: self.id.get(),
            receipts: stored.values().map(|chunk| (&chunk.receipt).into()).collect(),
            size: self.size,
            digest: self.digest.unwrap_or_else(|| file_digest(stored, kept)).bytes().to_vec().into(),
            wait_millis: OUTCOME_WAIT_MILLIS,
            kept: base.map(|base| files::KeptChunks {
                ticket: Bytes::new(),
                version: base.version.get(),
                indices: kept.keys().copied().collect(),
            }),
        }
    }

    async fn store_chunk(
        &self,
        content: &impl Content,
        queue: &Semaphore,
        mut chunk: MissingChunk,
    ) -> Result<StoredChunk, RpcError> {
        let cluster = &self.links.cluster;
        let offset = u64::from(chunk.index) * self.chunk_bytes;
        let length = self.size.saturating_sub(offset).min(self.chunk_bytes);
        let mut attempts = ATTEMPTS.start();
        loop {
            let turn = queue.acquire().await.map_err(transfer_error)?;
            let room = self.budget.admit(length, content.is_urgent()).await?;
            drop(turn);
            let outcome = Box::pin(self.try_chunk(content, &mut chunk, offset..offset + length)).await;
            drop(room);
            let ChunkFailure { error, node } = match outcome {
                Ok(stored) => return Ok(stored),
                Err(failure) if failure.error.kind == Kind::Full => return Err(failure.error),
                Err(failure) => failure,
            };
            chunk.avoid_nodes = node.iter().map(|node| node.get()).collect();
            cluster.clock.sleep(attempts.next(&cluster.random, error.retry_after).ok_or(error)?).await;
            if node.is_none() {
                content.wait_for_retry().await;
            }
        }
    }

    async fn try_chunk(
        &self,
        content: &impl Content,
        chunk: &mut MissingChunk,
        range: Range<u64>,
    ) -> Result<StoredChunk, ChunkFailure> {
        let mut avoid_primaries = chunk.tried_primaries.clone();
        avoid_primaries.extend(self.links.own_cluster()?.pool.outages().keys().map(|node| node.get()));
        avoid_primaries.truncate(AVOID_NODES_MAX);
        let request = files::ChunkRequest {
            index: chunk.index,
            length_hint: Some(range.end - range.start),
            avoid_nodes: chunk.avoid_nodes.clone(),
            avoid_primaries,
        };
        let plan = self.plan(vec![request]).await?.pop().unwrap_or_default();
        chunk.tried_primaries.extend(plan.primary.as_ref().map(|primary| primary.node_id));
        let earlier = self.locate(chunk.earlier.as_ref()).await;
        content.store(self.links, ChunkPut { range, plan, path_hint: self.path_hint.to_owned() }, earlier).await
    }

    async fn locate(&self, receipt: Option<&Receipt>) -> Option<files::ChunkLocation> {
        let receipt = Some(files::ChunkReceipt::from(receipt?));
        let request = files::LocateChunkRequest { ticket: Bytes::new(), upload_id: self.id.get(), receipt };
        locate_chunk(Arc::clone(&self.links.cluster), request, self.ticket()).await.ok()
    }

    async fn plan(&self, chunks: Vec<files::ChunkRequest>) -> Result<Vec<files::ChunkPlan>, RpcError> {
        let request =
            files::PlanChunksRequest { ticket: Bytes::new(), upload_id: self.id.get(), chunks, ..Default::default() };
        Ok(plan_chunks(Arc::clone(&self.links.cluster), request, self.ticket()).await?.plans)
    }

    /// Builds the equivalent of a client's ticket. It needs no signature, because the order came from the supernodes.
    fn ticket(&self) -> Body {
        let upload = ticket::v1::Upload {
            upload_id: self.id.get(),
            cluster_id: self.links.cluster.cluster_id().bytes().to_vec().into(),
            chunk_bytes: self.chunk_bytes,
            copies: self.copies,
            ..ticket::v1::Upload::default()
        };
        Body { purpose: Some(Purpose::Upload(upload)), ..Body::default() }
    }
}

fn file_digest(stored: &BTreeMap<u32, StoredChunk>, kept: &BTreeMap<u32, Digest>) -> Digest {
    let mut chunks = kept.clone();
    chunks.extend(stored.iter().map(|(index, chunk)| (*index, chunk.receipt.statement.digest)));
    let combined = digest::combine(&Vec::from_iter(chunks.into_values()));
    combined.or_else(|| stored.get(&0)?.single_digest).unwrap_or_else(digest::empty)
}
