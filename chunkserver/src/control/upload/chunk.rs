//! Streams one chunk to the nodes that this cluster has planned for it.
use std::sync::Arc;

use common::digest::ChunkHasher;
use common::error::chain;
use common::ids::{AttemptId, Digest, NodeId};
use common::units::BLOCK_BYTES;
use proto::bulk::blocks;
use proto::bulk::dial::Target;
use proto::bulk::error::Error as DataError;
use proto::bulk::message::PutBegin;
use proto::bulk::pipeline::{PIPELINED_BYTES_MAX, SmallPut};
use proto::bulk::receipt::Receipt;
use proto::error::RpcError;
use proto::files::v1 as files;

use super::content::Frames;
use crate::peers::{Peer, transfer_error};

pub(super) struct ChunkPut {
    /// The chunk's offset in the file.
    pub(super) offset: u64,
    pub(super) length: u64,
    pub(super) plan: files::ChunkPlan,
    pub(super) path_hint: String,
}

pub(super) struct StoredChunk {
    pub(super) receipt: Receipt,
    /// For the first chunk: the digest of a file that has no other.
    pub(super) single_digest: Option<Digest>,
}

pub(super) struct ChunkFailure {
    pub(super) error: RpcError,
    /// The node of this cluster that failed to store the chunk.
    pub(super) node: Option<NodeId>,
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
    pub(super) async fn run(self, own: Arc<Peer>, mut frames: impl Frames) -> Result<StoredChunk, ChunkFailure> {
        let Self { offset, length, plan, path_hint } = self;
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
