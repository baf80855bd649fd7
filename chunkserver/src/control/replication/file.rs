//! Copies one file into this cluster. Runs on the leader.
//!
//! The copy keeps the source's chunk size, so that a reader can switch clusters at any chunk.
//!
//! Invariant (P3): the seal checks the digests of all chunks, kept and recovered ones included, against the supernodes'
//! digest.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{Digest, Epoch, UploadId, VersionId};
use common::lifecycle::Upload as UploadState;
use parking_lot::Mutex;
use proto::error::RpcError;
use proto::files::v1 as files;
use proto::nodes::v1::PullOrder;
use proto::registry::v1::ClusterCopy;
use tokio::sync::watch;

use super::locations::Locations;
use super::order::order_pull;
use super::puller::Puller;
use super::recovery::{FILE_BYTES_MIN, Recovery};
use crate::cluster::api::kept_chunks::Sealer;
use crate::cluster::store::{origin, upload};
use crate::control::upload::blob::Blob;
use crate::control::upload::budget::{Budget, STREAMS_MAX};
use crate::control::upload::chunk::{ChunkFailure, ChunkPut, StoredChunk};
use crate::control::upload::content::Content;
use crate::control::upload::jobs::cancellation;
use crate::control::upload::links::Links;
use crate::control::upload::{Kept, Upload};
use crate::peers::{Peer, transfer_error};

/// How long no bytes may arrive from a copy's sources before the copy checks that one of them answers.
const SOURCE_CHECK_PERIOD: Duration = Duration::from_secs(2);

/// The state that all copies of one leadership share.
#[derive(Clone)]
pub(super) struct CopyContext {
    pub(super) puller: Arc<Puller>,
    pub(super) budget: Arc<Budget>,
    pub(super) arrivals: Arc<Arrivals>,
    pub(super) epoch: Epoch,
}

/// Guards a counter for each list of source clusters. It rises whenever bytes arrive for a copy from those clusters.
pub(super) type Arrivals = Mutex<BTreeMap<Vec<Bytes>, u64>>;

/// The file in the clusters that store it.
struct Source {
    links: Arc<Links>,
    arrivals: Arc<Arrivals>,
    /// The supernodes' latest description of the copy, with a renewed ticket.
    order: watch::Receiver<ClusterCopy>,
}

struct FileCopy {
    context: CopyContext,
    source: Source,
    chunk_bytes: u64,
    locations: Locations,
}

/// Runs until the copy is published or fails, or the sender of `order` is dropped.
pub(super) async fn copy(
    context: CopyContext,
    recovery: Recovery,
    order: watch::Receiver<ClusterCopy>,
) -> Result<(), RpcError> {
    let ClusterCopy { upload_id, size, copies, similar_version, .. } = *order.borrow();
    let id = UploadId::new(upload_id);
    let links = Arc::clone(&context.puller.links);
    let row = links.cluster.read_local(move |tables| upload::find(tables, id)).await?;
    if row.is_some_and(|row| row.state == UploadState::Sealed) {
        // An earlier leader has sealed it. The supernodes would abort it unless it counts as running until its outcome.
        cancellation(order).await;
        return Ok(());
    }
    let recovered =
        if size < FILE_BYTES_MIN { Vec::new() } else { recovery.await.get(&id).cloned().unwrap_or_default() };
    let source = Source { links: Arc::clone(&links), arrivals: Arc::clone(&context.arrivals), order };
    let (peer, page) = Box::pin(source.first_page()).await?;
    common::fail::point("replication.located");
    let kept = source.find_kept(VersionId::new(similar_version), &page).await?;
    // A restored cluster looks for kept chunks among the versions with the same path.
    let path_hint = match kept {
        Some(Kept { version, .. }) => links.cluster.read_local(move |tables| origin::path_of(tables, version)).await?,
        None => String::new(),
    };
    let budget = Arc::clone(&context.budget);
    let upload = Upload {
        links: &links,
        budget: &budget,
        id,
        size,
        chunk_bytes: page.chunk_bytes,
        // The higher of the bucket's and the source's factors, because the copy may replace the source (P1).
        copies: page.chunks.iter().map(|chunk| chunk.copies_wanted).fold(copies, u32::max),
        path_hint: &path_hint,
        digest: Some(Digest::try_from(page.digest.as_ref()).map_err(transfer_error)?),
        kept,
        recovered,
    };
    let locations = Locations::new(peer, page, links.cluster.clock.now());
    let file = FileCopy { context, source, chunk_bytes: upload.chunk_bytes, locations };
    let refusal = upload.run(&file, Box::pin(file.source.wait_until_gone())).await?;
    refusal.map_or(Ok(()), |refused| Err(transfer_error(refused.message)))
}

impl Source {
    fn blob(&self) -> Blob {
        let ClusterCopy { version, size, digest, ticket, sources, .. } = self.order.borrow().clone();
        let sources = sources.iter().filter_map(|id| self.links.peers.get(id)).collect();
        Blob { links: Arc::clone(&self.links), version, size, digest, ticket, sources, allowance: None }
    }

    /// Waits for the next ticket. The sources may refuse the current one while the supernodes elect a leader.
    async fn wait_for_renewal(&self) {
        let mut order = self.order.clone();
        order.mark_unchanged();
        // An error means that the copy is cancelled.
        let _ = order.changed().await;
    }

    /// Fetches the manifest of the first chunk. Fails only if the sources also fail with a renewed ticket.
    async fn first_page(&self) -> Result<(Arc<Peer>, files::GetManifestReply), RpcError> {
        if let Ok(found) = self.blob().manifest(0..1).await {
            return Ok(found);
        }
        self.wait_for_renewal().await;
        self.blob().manifest(0..1).await
    }

    fn record_arrival(&self) {
        let sources = self.order.borrow().sources.clone();
        *self.arrivals.lock().entry(sources).or_default() += 1;
    }

    fn count_arrivals(&self) -> u64 {
        let sources = self.order.borrow().sources.clone();
        self.arrivals.lock().get(&sources).copied().unwrap_or(0)
    }

    /// Completes when the copy is cancelled, or no source answers. The copy then leaves its slots at once, whereas its
    /// chunks would queue for them, and time out one after the other.
    async fn wait_until_gone(&self) -> RpcError {
        let silence = async {
            loop {
                let before = self.count_arrivals();
                self.links.cluster.clock.sleep(SOURCE_CHECK_PERIOD).await;
                if self.count_arrivals() != before {
                    continue;
                }
                // On a congested link, the request can time out while the chunks still arrive.
                if let Err(error) = Box::pin(self.first_page()).await
                    && self.count_arrivals() == before
                {
                    return error;
                }
            }
        };
        tokio::select! {
            biased;
            error = cancellation(self.order.clone()) => error,
            error = silence => error,
        }
    }

    /// Finds the chunks of `file` that this cluster already has in `version`.
    async fn find_kept(&self, version: VersionId, file: &files::GetManifestReply) -> Result<Option<Kept>, RpcError> {
        let similar = self.links.local_manifest(version).await?;
        let Some(similar) = similar.filter(|it| it.version.chunk_bytes == file.chunk_bytes) else { return Ok(None) };
        let mut unread = 0..file.chunk_count.min(similar.version.chunk_count);
        let mut digests = BTreeMap::new();
        while !unread.is_empty() {
            let (_, page) = self.blob().manifest(unread.clone()).await?;
            unread.start += page.chunks.len().max(1) as u32;
            for wanted in page.chunks {
                if let Some((length, digest)) = similar.chunks.get(wanted.index as usize)
                    && *length == wanted.length
                    && digest.bytes() == wanted.digest.as_ref()
                {
                    digests.insert(wanted.index, *digest);
                }
            }
        }
        Ok(Some(Kept { version, digests }))
    }
}

impl Content for FileCopy {
    const SEALER: Sealer = Sealer::Copy;
    const STORED: &'static str = "replication.stored";
    const CHUNKS_AT_ONCE_MAX: usize = STREAMS_MAX;

    async fn store(
        &self,
        links: &Links,
        put: ChunkPut,
        earlier: Option<files::ChunkLocation>,
    ) -> Result<StoredChunk, ChunkFailure> {
        let located = match earlier {
            Some(location) => Some((links.own_cluster()?, location)),
            None => self.locations.find(self.source.blob(), put.plan.index).await,
        };
        let (peer, location) = located.unzip();
        let Blob { version, size, digest, ticket, sources, .. } = self.source.blob();
        let order = PullOrder {
            plan: Some(put.plan),
            path_hint: put.path_hint,
            urgent: self.is_urgent(),
            version,
            size,
            digest,
            ticket,
            chunk_bytes: self.chunk_bytes,
            sources: sources.iter().map(|source| source.location()).collect(),
            location,
            located_in: peer.map(|peer| peer.id.bytes().to_vec()).unwrap_or_default().into(),
        };
        order_pull(&self.context.puller, order, || self.source.record_arrival()).await
    }

    fn is_urgent(&self) -> bool {
        self.source.order.borrow().urgent
    }

    async fn wait_for_retry(&self) {
        self.source.wait_for_renewal().await;
    }

    fn has_successor(&self) -> bool {
        self.source.links.cluster.group.epoch() != Some(self.context.epoch)
    }
}
