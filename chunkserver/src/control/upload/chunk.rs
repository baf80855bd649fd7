//! Streams one chunk to the nodes that this cluster has planned for it.
//!
//! Invariant (P3): a put completes only after [`Frames::verify`] has passed, so no node keeps a chunk that failed it.
use std::ops::Range;
use std::sync::Arc;

use common::digest::ChunkHasher;
use common::error::chain;
use common::ids::{AttemptId, Digest, NodeId};
use common::task;
use common::units::BLOCK_BYTES;
use proto::bulk::blocks;
use proto::bulk::dial::Target;
use proto::bulk::error::Error as DataError;
use proto::bulk::message::PutBegin;
use proto::bulk::pipeline::{PIPELINED_BYTES_MAX, SmallPut};
use proto::bulk::receipt::Receipt;
use proto::error::RpcError;
use proto::files::v1 as files;
use tokio_util::task::AbortOnDropHandle;

use super::links::Links;
use crate::peers::{Peer, transfer_error};

/// The bytes of one chunk.
pub(crate) trait Frames: Send + 'static {
    /// Replaces `frame` with the next `DATA_BYTES_MAX` bytes, or with the rest of the chunk, which may be empty.
    fn read(&mut self, frame: &mut Vec<u8>) -> impl Future<Output = Result<(), RpcError>> + Send;

    /// Checks the whole chunk before its put completes.
    fn verify(&self, _: &ChunkHasher) -> Result<(), RpcError> {
        Ok(())
    }
}

pub(crate) struct ChunkPut {
    /// The chunk's bytes in the file.
    pub(crate) range: Range<u64>,
    pub(crate) plan: files::ChunkPlan,
    pub(crate) path_hint: String,
}

#[derive(Clone)]
pub(crate) struct StoredChunk {
    pub(crate) receipt: Receipt,
    /// For the first chunk, if this node has hashed it: the digest of a file that has no other.
    pub(super) single_digest: Option<Digest>,
}

impl From<Receipt> for StoredChunk {
    fn from(receipt: Receipt) -> Self {
        Self { receipt, single_digest: None }
    }
}

#[derive(Clone)]
pub(crate) struct ChunkFailure {
    pub(crate) error: RpcError,
    /// The node of this cluster that failed to store the chunk.
    pub(crate) node: Option<NodeId>,
}

impl From<RpcError> for ChunkFailure {
    fn from(error: RpcError) -> Self {
        Self { error, node: None }
    }
}

impl From<DataError> for ChunkFailure {
    fn from(error: DataError) -> Self {
        Self { error: transfer_error(format!("cannot store a chunk: {}", chain(&error))), node: Some(error.node()) }
    }
}

impl ChunkPut {
    /// Sends `frames` from this node, on the threads of the data plane. Dropping the future cancels the put.
    pub(crate) async fn send(self, links: &Links, frames: impl Frames) -> Result<StoredChunk, ChunkFailure> {
        let task = links.data.spawn(task::boxed(self.run(links.own_cluster()?, frames)));
        AbortOnDropHandle::new(task).await.map_err(transfer_error)?
    }

    async fn run(self, own: Arc<Peer>, mut frames: impl Frames) -> Result<StoredChunk, ChunkFailure> {
        let Self { range, plan, path_hint } = self;
        let offset = range.start;
        let length = range.end - range.start;
        let attempt = AttemptId::try_from(plan.attempt.as_ref()).map_err(transfer_error)?;
        let primary = plan.primary.unwrap_or_default();
        let target = Target { node: NodeId::new(primary.node_id), address: primary.data };
        let begin = PutBegin {
            grant: plan.grant.to_vec(),
            delegate_grant: plan.delegate_grant.to_vec(),
            attempt,
            length_hint: Some(length),
            path_hint,
            trace: None,
        };
        let mut hasher = ChunkHasher::new(offset);
        let mut frame = Vec::new();
        frames.read(&mut frame).await?;
        let receipt = if length <= PIPELINED_BYTES_MAX as u64 {
            hasher.update(&frame);
            frames.verify(&hasher)?;
            let checksums = blocks::checksums(attempt, 0, &frame);
            let put = SmallPut { begin, checksums, data: frame.into(), digest: hasher.finish() };
            own.pool.pipeline(&target).await?.put(put).await?
        } else {
            let mut connection = own.pool.connection(&target).await?;
            let mut put = connection.put(&begin)?;
            let mut next = Vec::new();
            let mut block = 0;
            while !frame.is_empty() {
                hasher.update(&frame);
                let checksums = blocks::checksums(attempt, block, &frame);
                let (sent, read) = tokio::join!(put.send(&frame, &checksums), frames.read(&mut next));
                sent?;
                read?;
                block += (frame.len() / BLOCK_BYTES) as u32;
                std::mem::swap(&mut frame, &mut next);
            }
            frames.verify(&hasher)?;
            put.finish(hasher.finish()).await?
        };
        Ok(StoredChunk { receipt, single_digest: (offset == 0).then(|| hasher.finish_single()) })
    }
}
