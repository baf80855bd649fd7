//! Serves a coded chunk as if this node had a replica, to readers such as other clusters and uploads to a tier.
//! The chunk bypasses the read cache, which would use the space that coding has saved.

use std::ops::Range;
use std::sync::Arc;

use chunkstore::reader::Part;
use futures::future::BoxFuture;
use proto::bulk::blocks;
use proto::bulk::frame::DATA_BYTES_MAX;
use proto::bulk::grant::Grant;
use proto::bulk::message::Failure;

use super::source::{BLOCK, ChunkStream, Sources};
use crate::cluster::Cluster;
use crate::data_plane::read::cached::{CachedChunk, Remote};
use crate::data_plane::server::DataPlane;

/// One get of a coded chunk.
pub(crate) struct DecodedChunk {
    cluster: Arc<Cluster>,
    plane: DataPlane,
    grant: Grant,
    stream: Option<ChunkStream>,
}

impl DecodedChunk {
    /// The caller must have verified `grant`.
    pub(crate) fn open(cluster: &Arc<Cluster>, plane: &DataPlane, grant: Grant) -> Box<dyn CachedChunk> {
        Box::new(Self { cluster: Arc::clone(cluster), plane: plane.clone(), grant, stream: None })
    }

    async fn read(&mut self, left: Range<u64>) -> Result<(Part, u64), Failure> {
        let Grant { attempt, principal, .. } = self.grant;
        let stream = match &mut self.stream {
            Some(stream) => stream,
            None => {
                let mut stream = ChunkStream::new(Sources::find(&self.cluster, &self.plane, attempt, principal).await?);
                stream.unread = left.start..left.end.next_multiple_of(BLOCK).min(stream.unread.end);
                self.stream.insert(stream)
            }
        };
        let bytes = match stream.take(DATA_BYTES_MAX as u64).await {
            // Send the intact blocks first. The next call tries the failed block again.
            Err(_) if stream.buffered_bytes() >= BLOCK => stream.take(stream.buffered_bytes() / BLOCK * BLOCK).await?,
            taken => taken?,
        };
        self.cluster.metrics.decoded_bytes.inc_by(bytes.len() as u64);
        let first_block = (left.start / BLOCK) as u32;
        let checksums = blocks::checksums(attempt, first_block, &bytes);
        Ok((Part { first_block, checksums, bytes }, stream.sources.described.chunk.length))
    }
}

impl CachedChunk for DecodedChunk {
    fn remote(&self) -> Option<Remote> {
        Some(Remote::Fragments)
    }

    fn next(&mut self, left: Range<u64>) -> BoxFuture<'_, Result<(Part, u64), Failure>> {
        // The node and the block of a fragment mean nothing to the reader.
        let node = self.plane.me();
        Box::pin(async move { self.read(left).await.map_err(|failure| Failure { node, block: None, ..failure }) })
    }
}
