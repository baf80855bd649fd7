//! Reads one chunk, frame by frame, from any replica in any source cluster.
//!
//! Invariant (P3, P5): every block is verified against its checksum. If a replica fails, the read continues from the
//! same offset at another replica, so the chunk is readable as long as each block is intact somewhere.
use std::ops::Range;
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

use super::{Peer, transfer_error};

/// One chunk's replicas in one cluster.
pub(crate) type LocatedChunk = (Arc<Peer>, files::ChunkLocation);

/// The clusters from which a chunk can be read.
pub(crate) trait Sources: Send {
    /// Locates the chunk in the next cluster that has not been tried since data was last received. Returns `None` if
    /// there is none.
    fn next(&mut self) -> impl Future<Output = Option<Result<LocatedChunk, RpcError>>> + Send;

    /// Records that `bytes` were received. From then on, every cluster may be tried again.
    fn received(&mut self, bytes: u64) -> impl Future<Output = ()> + Send;
}

pub(crate) struct ChunkReader<S> {
    sources: S,
    /// The end of the range to read.
    end: u64,
    /// The position of the next byte to receive.
    offset: u64,
    /// Received bytes that belong to the next frame.
    excess: Vec<u8>,
    /// The current cluster, with the replicas that have not failed. The first replica is being read.
    located: Option<LocatedChunk>,
    stream: Option<Get<Pooled>>,
    /// The chunk's digest in the source's manifest. It is known after the first frame.
    pub(crate) digest: bytes::Bytes,
}

impl<S: Sources> ChunkReader<S> {
    /// Reads `range`, which consists of whole blocks. If `located` is given, the reader tries it before `sources`.
    pub(crate) fn new(sources: S, range: Range<u64>, located: Option<LocatedChunk>) -> Self {
        let (offset, end, digest) = (range.start, range.end, bytes::Bytes::new());
        Self { sources, end, offset, excess: Vec::new(), located, stream: None, digest }
    }

    /// Fills `frame` with the next [`DATA_BYTES_MAX`] bytes, or with the rest of the range, which may be empty.
    pub(crate) async fn read_frame(&mut self, frame: &mut Vec<u8>) -> Result<(), RpcError> {
        let mut filled = self.excess.len();
        if filled > 0 {
            *frame = std::mem::take(&mut self.excess);
        }
        // One read may not fill the frame, because a source sends fewer blocks just before a damaged block.
        while filled < DATA_BYTES_MAX && self.offset < self.end {
            frame.resize(filled + (self.end - self.offset).min(DATA_BYTES_MAX as u64) as usize, 0);
            let received = self.read_from_any(frame.split_at_mut(filled).1).await?;
            (filled, self.offset) = (filled + received, self.offset + received as u64);
            self.sources.received(received as u64).await;
        }
        frame.truncate(filled);
        self.excess = frame.split_off(filled.min(DATA_BYTES_MAX));
        if let Some(mut stream) = self.stream.take_if(|_| self.offset == self.end) {
            // Read the end of the stream so that the connection can be reused. A failure here is harmless.
            let _ = stream.next(&mut []).await;
        }
        Ok(())
    }

    async fn read_from_any(&mut self, into: &mut [u8]) -> Result<usize, RpcError> {
        let mut last = transfer_error("no cluster has a replica of the chunk");
        loop {
            let Some((source, mut chunk)) = self.located.take().filter(|(_, chunk)| !chunk.replicas.is_empty()) else {
                match self.sources.next().await {
                    Some(Ok(located)) => self.located = Some(located),
                    Some(Err(error)) => last = error,
                    None => return Err(last),
                }
                continue;
            };
            if self.stream.is_none() {
                chunk.replicas.sort_by_cached_key(|replica| source.pool.is_broken(&target_of(replica)));
            }
            match self.read_from_first(&source, &chunk, into).await {
                Ok(0) => last = source.read_error("the chunk does not match its manifest"),
                Ok(received) => {
                    self.digest = chunk.digest.clone();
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
        source: &Peer,
        chunk: &files::ChunkLocation,
        into: &mut [u8],
    ) -> Result<usize, DataError> {
        if self.stream.is_none()
            && let (Some(replica), Ok(attempt)) = (chunk.replicas.first(), AttemptId::try_from(chunk.attempt.as_ref()))
        {
            let target = target_of(replica);
            let (offset, length) = (self.offset, self.end - self.offset);
            let request = GetRequest { grant: replica.grant.to_vec(), attempt, offset, length, trace: None };
            // A pipelined get returns the whole chunk or nothing. If the chunk is damaged, fall back to a stream, which
            // can return the intact blocks.
            if offset == 0
                && length == chunk.length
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

fn target_of(replica: &files::ReplicaLocation) -> Target {
    Target { node: NodeId::new(replica.node_id), address: replica.data.clone() }
}
