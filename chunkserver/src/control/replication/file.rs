//! Copies one file into this cluster.
//!
//! The copy keeps the source's chunk size, so that a reader can switch clusters at any chunk.
//!
//! Invariant (P3): a put completes only if the bytes match the digest in the source's manifest. The seal checks the
//! digests of all chunks, kept ones included, against the supernodes' digest.
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use common::digest::ChunkHasher;
use common::ids::{Digest, UploadId, VersionId};
use parking_lot::Mutex;
use proto::error::RpcError;
use proto::files::v1 as files;
use proto::registry::v1::ClusterCopy;
use tokio::sync::watch;

use crate::cluster::api::kept_chunks::Sealer;
use crate::cluster::store::origin;
use crate::control::upload::blob::{Blob, BlobReader};
use crate::control::upload::budget::Budget;
use crate::control::upload::content::{Content, Frames};
use crate::control::upload::jobs::cancellation;
use crate::control::upload::links::Links;
use crate::control::upload::{Kept, Upload};
use crate::peers::reader::LocatedChunk;
use crate::peers::transfer_error;

struct FileCopy {
    links: Arc<Links>,
    /// The supernodes' latest description of the copy, with a renewed ticket.
    order: watch::Receiver<ClusterCopy>,
    /// Guards the replica locations of the first chunk, which are cached until that chunk is read.
    first_chunk: Mutex<Option<LocatedChunk>>,
}

/// Runs until the copy is published or fails, or the sender of `order` is dropped.
pub(super) async fn copy(
    links: Arc<Links>,
    budget: Arc<Budget>,
    order: watch::Receiver<ClusterCopy>,
) -> Result<(), RpcError> {
    let ClusterCopy { upload_id, size, copies, similar_version, .. } = *order.borrow();
    let file = FileCopy { links, order: order.clone(), first_chunk: Mutex::default() };
    let (source, mut page) = file.blob().manifest(0..1).await?;
    common::fail::point("replication.located");
    let kept = file.find_kept(VersionId::new(similar_version), &page).await?;
    // A restored cluster looks for kept chunks among the versions with the same path.
    let path_hint = match kept {
        Some(Kept { version, .. }) => {
            file.links.cluster.read_local(move |tables| origin::path_of(tables, version)).await?
        }
        None => String::new(),
    };
    let upload = Upload {
        links: &file.links,
        budget: &budget,
        id: UploadId::new(upload_id),
        size,
        chunk_bytes: page.chunk_bytes,
        // The higher of the bucket's and the source's factors, because the copy may replace the source (P1).
        copies: page.chunks.iter().map(|chunk| chunk.copies_wanted).fold(copies, u32::max),
        path_hint: &path_hint,
        digest: Some(Digest::try_from(page.digest.as_ref()).map_err(transfer_error)?),
        kept,
    };
    *file.first_chunk.lock() = page.chunks.pop().map(|chunk| (source, chunk));
    let refusal = upload.run(&file, cancellation(order)).await?;
    refusal.map_or(Ok(()), |refused| Err(transfer_error(refused.message)))
}

impl FileCopy {
    fn blob(&self) -> Blob {
        let ClusterCopy { version, size, digest, ticket, sources, .. } = self.order.borrow().clone();
        let sources = sources.iter().filter_map(|id| self.links.peers.get(id)).collect();
        Blob { links: Arc::clone(&self.links), version, size, digest, ticket, sources }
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
    type Frames = CopiedChunk;
    const SEALER: Sealer = Sealer::Copy;
    const STORED: &'static str = "replication.stored";

    fn open(&self, index: u32, range: Range<u64>) -> CopiedChunk {
        let blob = self.blob();
        let length = range.end - range.start;
        let located = self.first_chunk.lock().take_if(|_| index == 0);
        CopiedChunk { reader: blob.read(index, 0..length, located), blob, length }
    }

    fn is_urgent(&self) -> bool {
        self.order.borrow().urgent
    }
}

struct CopiedChunk {
    blob: Blob,
    reader: BlobReader,
    length: u64,
}

impl Frames for CopiedChunk {
    async fn read(&mut self, frame: &mut Vec<u8>) -> Result<(), RpcError> {
        self.reader.read_frame(frame).await
    }

    fn verify(&self, hasher: &ChunkHasher) -> Result<(), RpcError> {
        self.blob.verify(&self.reader, self.length, hasher)
    }
}
