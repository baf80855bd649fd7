//! Copies one file into this cluster: plans and copies its chunks, and seals the upload.
//!
//! The copy keeps the source's chunk size, so that a reader can switch clusters at any chunk.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::retry::Schedule;
use common::units::CHUNK_BYTES_MAX;
use futures::stream::{self, StreamExt};
use parking_lot::Mutex;
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as files;
use proto::files::v1::seal_reply::Outcome;
use proto::registry::v1::ClusterCopy;
use proto::ticket::{self, Body, Purpose};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::chunk::{ChunkCopy, ChunkFailure};
use super::links::{Links, STREAMS_MAX};
use crate::cluster::api::{abandon::abandon, plan_chunks::plan_chunks, seal::seal};
use crate::peers::reader::LocatedChunk;
use crate::peers::transfer_error;

/// The retry schedule for one chunk. If all attempts fail, the copy of the whole file starts again.
const ATTEMPTS: Schedule =
    Schedule { first: Duration::from_millis(200), longest: Duration::from_secs(2), tries_max: 5 };
/// Limit on how many times chunks are sent again because their nodes failed before the seal.
const RESENDS_MAX: u32 = 3;
const OUTCOME_WAIT_MILLIS: u32 = 5000;

struct FileCopy {
    links: Arc<Links>,
    /// The supernodes' latest description of the copy.
    order: watch::Receiver<ClusterCopy>,
    upload_id: u64,
    chunk_bytes: u64,
    /// The higher of the bucket's and the source's replication factors, because the copy may replace the source (P1).
    copies: u32,
    /// Guards the replica locations of the first chunk, which are cached until that chunk is read.
    first_chunk: Mutex<Option<LocatedChunk>>,
}

/// Runs until the copy is published or fails, or the sender of `order` is dropped.
pub(super) async fn copy(links: Arc<Links>, mut order: watch::Receiver<ClusterCopy>) -> Result<(), RpcError> {
    let ClusterCopy { upload_id, copies, .. } = *order.borrow();
    let mut file = FileCopy {
        links,
        order: order.clone(),
        upload_id,
        copies,
        chunk_bytes: CHUNK_BYTES_MAX,
        first_chunk: Mutex::default(),
    };
    let outcome = tokio::select! {
        biased;
        outcome = Box::pin(file.run()) => outcome,
        () = async { while order.changed().await.is_ok() {} } => Err(transfer_error("the copy was cancelled")),
    };
    if outcome.is_err() {
        let request = files::AbandonRequest { ticket: Bytes::new(), upload_id };
        // Ignore errors. A sealed upload cannot be abandoned, and will be published or refused. If the call fails for
        // another reason, the upload expires.
        let _ = abandon(Arc::clone(&file.links.cluster), request, file.ticket()).await;
    }
    outcome
}

impl FileCopy {
    async fn run(&mut self) -> Result<(), RpcError> {
        self.locate().await?;
        common::fail::point("replication.located");
        // Opens the upload, which also validates the chunk size.
        self.plan(Vec::new()).await?;
        tokio::select! {
            outcome = self.copy_and_seal() => outcome,
            never = self.keep_alive() => never,
        }
    }

    /// Learns the chunk size from the first source that answers.
    async fn locate(&mut self) -> Result<(), RpcError> {
        let order = self.order.borrow().clone();
        let mut last = transfer_error("no cluster stores the file");
        for source in self.links.sources(&order) {
            match self.links.manifest(&source, &order, 0).await {
                Ok(mut page) => {
                    self.chunk_bytes = page.chunk_bytes;
                    self.copies = page.chunks.iter().map(|chunk| chunk.copies_wanted).fold(self.copies, u32::max);
                    *self.first_chunk.get_mut() = page.chunks.pop().map(|chunk| (source, chunk));
                    return Ok(());
                }
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Keeps the upload from expiring while its chunks wait for bandwidth. Never returns.
    async fn keep_alive(&self) -> Result<(), RpcError> {
        let cluster = &self.links.cluster;
        loop {
            cluster.clock.sleep(cluster.config.timings.upload_silence_max.get() / 4).await;
            // The next plan or seal reports any failure.
            let _ = self.plan(Vec::new()).await;
        }
    }

    async fn copy_and_seal(&self) -> Result<(), RpcError> {
        let ClusterCopy { size, digest, .. } = self.order.borrow().clone();
        let count =
            u32::try_from(size.div_ceil(self.chunk_bytes)).ok().filter(|it| *it <= proto::CHUNKS_PER_VERSION_MAX);
        let mut missing: Vec<u32> = (0..count.ok_or_else(|| transfer_error("the file has too many chunks"))?).collect();
        let (mut receipts, mut resends) = (BTreeMap::new(), 0);
        loop {
            let chunks = stream::iter(std::mem::take(&mut missing)).map(|index| self.copy_chunk(index));
            let mut chunks = chunks.buffer_unordered(STREAMS_MAX);
            while let Some(receipt) = chunks.next().await.transpose()? {
                receipts.insert(receipt.index, receipt);
                common::fail::point("replication.stored");
            }
            let request = files::SealRequest {
                ticket: Bytes::new(),
                upload_id: self.upload_id,
                receipts: receipts.values().cloned().collect(),
                size,
                digest: digest.clone(),
                wait_millis: OUTCOME_WAIT_MILLIS,
                kept: None,
            };
            match seal(Arc::clone(&self.links.cluster), request, self.ticket()).await?.outcome {
                Some(Outcome::Published(_)) => return Ok(()),
                // The copy is no longer needed.
                Some(Outcome::Refused(refused)) if refused.code == ErrorCode::Absent => return Ok(()),
                Some(Outcome::Refused(refused)) => return Err(transfer_error(refused.message)),
                Some(Outcome::Pending(_)) => {}
                Some(Outcome::Need(need)) if resends < RESENDS_MAX => (missing, resends) = (need.indices, resends + 1),
                Some(Outcome::Need(_)) => return Err(transfer_error("the nodes that stored the chunks keep failing")),
                Some(Outcome::Abandoned(_)) | None => {
                    return Err(transfer_error("the upload of the copy was abandoned"));
                }
            }
        }
    }

    async fn copy_chunk(&self, index: u32) -> Result<files::ChunkReceipt, RpcError> {
        let cluster = &self.links.cluster;
        let (mut attempts, mut avoid_nodes) = (ATTEMPTS.start(), Vec::new());
        loop {
            let ChunkFailure { error, node } = match self.try_chunk(index, avoid_nodes).await {
                Ok(receipt) => return Ok(receipt),
                Err(failure) => failure,
            };
            avoid_nodes = node.iter().map(|node| node.get()).collect();
            cluster.clock.sleep(attempts.next(&cluster.random, error.retry_after).ok_or(error)?).await;
        }
    }

    async fn try_chunk(&self, index: u32, avoid_nodes: Vec<u64>) -> Result<files::ChunkReceipt, ChunkFailure> {
        let offset = u64::from(index) * self.chunk_bytes;
        let ClusterCopy { size, urgent, .. } = *self.order.borrow();
        let length = size.saturating_sub(offset).min(self.chunk_bytes);
        let _memory = self.links.admit(length, urgent).await?;
        let mut plans = self.plan(vec![files::ChunkRequest { index, length_hint: Some(length), avoid_nodes }]).await?;
        let (file, located) = (self.order.borrow().clone(), self.first_chunk.lock().take_if(|_| index == 0));
        let chunk = ChunkCopy { file, offset, length, plan: plans.pop().unwrap_or_default(), located };
        let links = Arc::clone(&self.links);
        let task = self.links.data.spawn(async move { Box::pin(chunk.run(&links)).await });
        Ok((&AbortOnDropHandle::new(task).await.map_err(transfer_error)??).into())
    }

    async fn plan(&self, chunks: Vec<files::ChunkRequest>) -> Result<Vec<files::ChunkPlan>, RpcError> {
        let request = files::PlanChunksRequest { ticket: Bytes::new(), upload_id: self.upload_id, chunks, hold: false };
        Ok(plan_chunks(Arc::clone(&self.links.cluster), request, self.ticket()).await?.plans)
    }

    /// Builds the equivalent of a client's ticket. It needs no signature, because the order came from the supernodes.
    fn ticket(&self) -> Body {
        let upload = ticket::v1::Upload {
            upload_id: self.upload_id,
            cluster_id: self.links.cluster.cluster_id().bytes().to_vec().into(),
            chunk_bytes: self.chunk_bytes,
            copies: self.copies,
            ..ticket::v1::Upload::default()
        };
        Body { purpose: Some(Purpose::Upload(upload)), ..Body::default() }
    }
}
