//! Fetches chunks of other clusters for the read cache. On a miss, the chunk is read from its nearest copy.

use std::ops::Range;
use std::sync::Arc;

use chunkstore::reader::Part;
use common::error::Kind;
use common::ids::{AttemptId, ClusterId};
use futures::future::BoxFuture;
use proto::bulk::message::Failure;
use proto::error::{ErrorCode, RpcError};
use proto::overlay::v1::CacheRead;
use proto::ticket::Body;

use super::cached::cache_nodes;
use super::file::File;
use super::node::Overlay;
use super::search::FoundChunk;
use crate::cache::entry::ChunkInfo;
use crate::cache::read_through::{FrameReader, Origin, ReadThrough};
use crate::data_plane::read::cached::{CachedChunk, CachedChunks, Remote};
use crate::data_plane::server::failure;
use crate::peers::reader::{ChunkReader, LocatedChunk, Sources};
use crate::peers::transfer_error;

impl CachedChunks for Overlay {
    fn open(self: Arc<Self>, read: CacheRead, body: Body, attempt: AttemptId) -> Result<Box<dyn CachedChunk>, Failure> {
        let CacheRead { ticket, index, fetch, .. } = read;
        let file = File::from_ticket(ticket, body).ok().filter(|file| file.key(index) == attempt);
        let file = Arc::new(file.ok_or_else(|| failure::not_permitted(self.cluster.node_id()))?);
        let copies =
            NearestCopies { overlay: Arc::clone(&self), file, index, fetch, tried: Vec::new(), is_exhausted: false };
        Ok(Box::new(self.access.get(copies)))
    }
}

/// The copies of one chunk, in order of distance.
#[derive(Clone)]
struct NearestCopies {
    overlay: Arc<Overlay>,
    file: Arc<File>,
    index: u32,
    /// Whether the chunk may be fetched on a cache miss. This is false for gets that come from other clusters, so that
    /// clusters cannot fetch from each other in a cycle.
    fetch: bool,
    /// The clusters that were tried since data was last received.
    tried: Vec<ClusterId>,
    is_exhausted: bool,
}

impl NearestCopies {
    async fn search(&self, skipped: &[ClusterId]) -> Result<FoundChunk, RpcError> {
        let found = self.overlay.search(&self.file, self.index..self.index.saturating_add(1), skipped).await?;
        found.into_iter().next().ok_or_else(|| transfer_error("the file has no such chunk"))
    }
}

impl Origin for NearestCopies {
    type Found = FoundChunk;
    type Reader = ChunkReader<Self>;

    fn key(&self) -> (AttemptId, u32) {
        (self.file.key(self.index), self.index)
    }

    async fn find(&self) -> Result<(ChunkInfo, FoundChunk), RpcError> {
        if !self.fetch {
            return Err(RpcError::new(Kind::NotFound, ErrorCode::ChunkNotHere, "the chunk is not cached here"));
        }
        // A search of this cluster's caches asks all nodes, and helps only a node that stands in for the first choice.
        let (cluster, mut skipped) = (&self.overlay.cluster, self.tried.clone());
        if !self.file.holders.contains(&cluster.cluster_id()) {
            skipped.push(cluster.cluster_id());
        }
        let mut found = self.search(&skipped).await?;
        let topology = cluster.topology.view().await?;
        let first = cache_nodes(&topology, self.file.placement_key(found.chunk)).first().map(|row| row.node);
        if first != Some(cluster.node_id()) {
            found = self.search(&self.tried).await?;
        }
        Ok((found.chunk, found))
    }

    async fn shared_key(&self, found: &FoundChunk) -> Option<AttemptId> {
        self.overlay.find_shared_key(&self.file, found).await
    }

    fn reader(&self, found: FoundChunk, range: Range<u64>) -> Box<ChunkReader<Self>> {
        Box::new(ChunkReader::new(self.clone(), range, Some((found.peer, found.location))))
    }

    fn is_worth_caching(&self, _: ChunkInfo, _: &Range<u64>) -> bool {
        self.file.place.as_ref().is_none_or(|place| place.includes(self.overlay.cluster.cluster_id()))
    }

    fn place_revision(&self) -> u64 {
        self.file.place_revision
    }
}

impl FrameReader for ChunkReader<NearestCopies> {
    fn read_frame(&mut self, frame: &mut Vec<u8>) -> impl Future<Output = Result<(), RpcError>> + Send {
        ChunkReader::read_frame(self, frame)
    }
}

impl Sources for NearestCopies {
    async fn next(&mut self) -> Option<Result<LocatedChunk, RpcError>> {
        if self.is_exhausted {
            return None;
        }
        let found = self.find().await.map(|(_, found)| found);
        self.is_exhausted = found.is_err();
        self.tried.extend(found.iter().map(|found| found.peer.id));
        // If no cluster is left to try, return `None`. The caller then reports the previous cluster's error, which is
        // more informative.
        let is_last = found.as_ref().is_err_and(|error| error.kind == Kind::Conflict);
        (!is_last).then(|| found.map(|found| (found.peer, found.location)))
    }

    async fn received(&mut self, bytes: u64) {
        self.tried.clear();
        self.overlay.cluster.metrics.cache_fetched_bytes.inc_by(bytes);
    }
}

impl CachedChunk for ReadThrough<NearestCopies> {
    fn remote(&self) -> Option<Remote> {
        self.is_miss().then_some(Remote::Cluster)
    }

    fn next(&mut self, left: Range<u64>) -> BoxFuture<'_, Result<(Part, u64), Failure>> {
        Box::pin(async move {
            let me = self.origin.overlay.cluster.node_id();
            self.read(left).await.map_err(|error| match error.error_code() {
                code @ (ErrorCode::ChunkNotHere | ErrorCode::PutShape) => {
                    Failure::new(me, error.kind, code, error.message)
                }
                _ => Failure::new(me, Kind::Retry, ErrorCode::NoRoute, error.message),
            })
        })
    }
}
