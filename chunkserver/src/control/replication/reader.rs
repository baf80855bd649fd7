//! Reads one chunk, frame by frame, from any replica in any source cluster.
//!
//! Invariant (P3, P5): every block is verified against its checksum. If a replica fails, the read continues from the
//! same offset at another replica, so the chunk is readable as long as each block is intact somewhere.
use std::collections::VecDeque;
use std::sync::Arc;

use common::error::chain;
use common::ids::{AttemptId, NodeId};
use proto::bulk::dial::Target;
use proto::bulk::error::Error as DataError;
use proto::bulk::frame::DATA_BYTES_MAX;
use proto::bulk::get::Get;
use proto::bulk::message::GetRequest;
use proto::bulk::pipeline::PIPELINED_BYTES_MAX;
use proto::bulk::pool::Pooled;
use proto::error::RpcError;
use proto::files::v1 as files;
use proto::registry::v1::ClusterCopy;

use super::links::{Link, Links, failed};

/// One chunk's replicas in one cluster.
pub(super) type Located = (Arc<Link>, files::ChunkLocation);

pub(super) struct ChunkReader<'a> {
    links: &'a Links,
    copy: &'a ClusterCopy,
    index: u32,
    length: u64,
    /// The number of bytes that have been received.
    offset: u64,
    /// Received bytes that belong to the next frame.
    excess: Vec<u8>,
    /// The clusters that have not been tried since the last progress.
    sources: VecDeque<Arc<Link>>,
    /// The current cluster, with the replicas that have not failed. The first replica is being read.
    located: Option<Located>,
    stream: Option<Get<Pooled>>,
    /// The chunk's digest in the source's manifest. It is known after the first frame.
    pub(super) digest: bytes::Bytes,
}

impl<'a> ChunkReader<'a> {
    /// If `located` is given, the reader skips its first manifest request.
    pub(super) fn new(
        links: &'a Links,
        copy: &'a ClusterCopy,
        index: u32,
        length: u64,
        located: Option<Located>,
    ) -> Self {
        let (sources, digest) = (links.sources(copy).into(), bytes::Bytes::new());
        Self { links, copy, index, length, offset: 0, excess: Vec::new(), sources, located, stream: None, digest }
    }

    /// Fills `frame` with the next [`DATA_BYTES_MAX`] bytes, or with the rest of the chunk, which may be empty.
    pub(super) async fn read_frame(&mut self, frame: &mut Vec<u8>) -> Result<(), RpcError> {
        let mut filled = self.excess.len();
        if filled > 0 {
            *frame = std::mem::take(&mut self.excess);
        }
        // One read may not fill the frame, because a source sends fewer blocks just before a damaged block.
        while filled < DATA_BYTES_MAX && self.offset < self.length {
            frame.resize(filled + (self.length - self.offset).min(DATA_BYTES_MAX as u64) as usize, 0);
            let received = self.read_from_any(frame.split_at_mut(filled).1).await?;
            (filled, self.offset) = (filled + received, self.offset + received as u64);
            self.links.throttle(received as u64).await;
        }
        frame.truncate(filled);
        self.excess = frame.split_off(filled.min(DATA_BYTES_MAX));
        if let Some(mut stream) = self.stream.take_if(|_| self.offset == self.length) {
            // Read the end of the stream so that the connection can be reused. A failure here is harmless.
            let _ = stream.next(&mut []).await;
        }
        Ok(())
    }

    async fn read_from_any(&mut self, into: &mut [u8]) -> Result<usize, RpcError> {
        let mut last =
            failed(format!("no cluster has a replica of chunk {} of version {}", self.index, self.copy.version));
        loop {
            let Some((source, mut chunk)) = self.located.take().filter(|(_, chunk)| !chunk.replicas.is_empty()) else {
                let Some(source) = self.sources.pop_front() else { return Err(last) };
                match self.links.manifest(&source, self.copy, self.index).await {
                    Ok(mut page) => self.located = page.chunks.pop().map(|chunk| (source, chunk)),
                    Err(error) => last = error,
                }
                continue;
            };
            match self.read_from_first(&source, &chunk, into).await {
                Ok(0) => last = source.read_error("the chunk does not match its manifest"),
                Ok(received) => {
                    (self.sources, self.digest) = (self.links.sources(self.copy).into(), chunk.digest.clone());
                    self.located = Some((source, chunk));
                    return Ok(received);
                }
                Err(error) => last = source.read_error(chain(&error)),
            }
            chunk.replicas.remove(0);
            (self.located, self.stream) = (Some((source, chunk)), None);
        }
    }

    /// Returns the number of bytes received from the first replica of `chunk`; 0 if the replica is unusable.
    async fn read_from_first(
        &mut self,
        source: &Link,
        chunk: &files::ChunkLocation,
        into: &mut [u8],
    ) -> Result<usize, DataError> {
        if self.stream.is_none()
            && let (Some(replica), Ok(attempt)) = (chunk.replicas.first(), AttemptId::try_from(chunk.attempt.as_ref()))
        {
            let target = Target { node: NodeId::new(replica.node_id), address: replica.data.clone() };
            let (offset, length) = (self.offset, self.length - self.offset);
            let request = GetRequest { grant: replica.grant.to_vec(), attempt, offset, length, trace: None };
            // A pipeline carries only whole chunks, so a damaged chunk falls back to a stream.
            if offset == 0
                && length <= PIPELINED_BYTES_MAX as u64
                && let Ok(small) = source.pool.pipeline_for_gets(&target).await?.get(request.clone()).await
                && small.data.len() == into.len()
            {
                into.copy_from_slice(&small.data);
                return Ok(into.len());
            }
            self.stream = Some(Get::begin(source.pool.connection(&target).await?, &request).await?);
        }
        let Some(stream) = &mut self.stream else { return Ok(0) };
        Ok(stream.next(into).await?.map_or(0, |received| received.length))
    }
}
