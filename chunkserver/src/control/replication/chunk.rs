//! Streams one chunk from another cluster to the nodes that this cluster has planned for it.
//!
//! Invariant (P3): the put completes only if the bytes match the digest in the source's manifest. If the file has only
//! one chunk, the bytes must also match the supernodes' digest. For longer files, the seal checks that digest.
use std::collections::VecDeque;
use std::sync::Arc;

use common::digest::ChunkHasher;
use common::error::chain;
use common::ids::{AttemptId, NodeId};
use common::units::BLOCK_BYTES;
use proto::bulk::blocks;
use proto::bulk::dial::Target;
use proto::bulk::error::Error as DataError;
use proto::bulk::message::PutBegin;
use proto::bulk::pipeline::{PIPELINED_BYTES_MAX, SmallPut};
use proto::bulk::receipt::Receipt;
use proto::error::RpcError;
use proto::files::v1 as files;
use proto::registry::v1::ClusterCopy;

use super::links::Links;
use crate::peers::reader::{ChunkReader, LocatedChunk, Sources};
use crate::peers::{Peer, transfer_error};

pub(super) struct ChunkCopy {
    pub(super) file: ClusterCopy,
    /// The chunk's offset in the file.
    pub(super) offset: u64,
    pub(super) length: u64,
    pub(super) plan: files::ChunkPlan,
    pub(super) located: Option<LocatedChunk>,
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

/// The clusters that the supernodes have named as sources for a file's copy.
struct CopySources<'a> {
    links: &'a Links,
    file: &'a ClusterCopy,
    index: u32,
    untried: VecDeque<Arc<Peer>>,
}

impl Sources for CopySources<'_> {
    async fn next(&mut self) -> Option<Result<LocatedChunk, RpcError>> {
        let source = self.untried.pop_front()?;
        let page = self.links.manifest(&source, self.file, self.index).await;
        Some(page.map(|mut page| (source, page.chunks.pop().unwrap_or_default())))
    }

    async fn received(&mut self, bytes: u64) {
        self.untried = self.links.sources(self.file).into();
        self.links.throttle(bytes).await;
    }
}

impl ChunkCopy {
    pub(super) async fn run(self, links: &Links) -> Result<Receipt, ChunkFailure> {
        let Self { file, offset, length, plan, located } = self;
        let attempt = AttemptId::try_from(plan.attempt.as_ref()).map_err(transfer_error)?;
        let primary = plan.primary.unwrap_or_default();
        let target = Target { node: NodeId::new(primary.node_id), address: primary.data };
        let begin = PutBegin {
            grant: plan.grant.to_vec(),
            delegate_grant: plan.delegate_grant.to_vec(),
            attempt,
            length_hint: Some(length),
            path_hint: String::new(),
            trace: None,
        };
        let verify = |hasher: &ChunkHasher, expected: &[u8]| {
            let matches_file = length < file.size || hasher.finish_single().bytes() == file.digest.as_ref();
            let digest = Some(hasher.finish()).filter(|digest| matches_file && digest.bytes() == expected);
            digest.ok_or_else(|| {
                transfer_error(format!("chunk {} of version {} has a wrong digest", plan.index, file.version))
            })
        };
        let (own, mut hasher) = (links.own_cluster()?, ChunkHasher::new(offset));
        let sources = CopySources { links, file: &file, index: plan.index, untried: links.sources(&file).into() };
        let mut reader = ChunkReader::new(sources, 0..length, located);
        let (mut frame, mut next) = (Vec::new(), Vec::new());
        reader.read_frame(&mut frame).await?;
        if length <= PIPELINED_BYTES_MAX as u64 {
            hasher.update(&frame);
            let (checksums, digest) = (blocks::checksums(attempt, 0, &frame), verify(&hasher, &reader.digest)?);
            let put = SmallPut { begin, checksums, data: frame.into(), digest };
            return Ok(own.pool.pipeline(&target).await?.put(put).await?);
        }
        let mut connection = own.pool.connection(&target).await?;
        let (mut put, mut block) = (connection.put(&begin)?, 0);
        while !frame.is_empty() {
            hasher.update(&frame);
            let checksums = blocks::checksums(attempt, block, &frame);
            let (sent, read) = tokio::join!(put.send(&frame, &checksums), reader.read_frame(&mut next));
            sent?;
            read?;
            block += (frame.len() / BLOCK_BYTES) as u32;
            std::mem::swap(&mut frame, &mut next);
        }
        Ok(put.finish(verify(&hasher, &reader.digest)?).await?)
    }
}
