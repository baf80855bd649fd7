//! Reads a stored version from any of its clusters. All of them store it with the same chunks.
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use common::digest::ChunkHasher;
use proto::error::RpcError;
use proto::files::v1 as files;

use super::allowance::Allowance;
use super::links::Links;
use crate::peers::reader::{ChunkReader, LocatedChunk, Sources};
use crate::peers::{Peer, transfer_error};

/// A version as the supernodes describe it.
#[derive(Clone)]
pub(crate) struct Blob {
    pub(crate) links: Arc<Links>,
    pub(crate) version: u64,
    pub(crate) size: u64,
    pub(crate) digest: Bytes,
    pub(crate) ticket: Bytes,
    /// Best first.
    pub(crate) sources: Vec<Arc<Peer>>,
    /// Paces the reads of a pull. Without it, the reader must be the leader, which applies the limit directly.
    pub(crate) allowance: Option<Arc<Allowance>>,
}

impl Blob {
    /// Fetches a page of the manifest, with fresh grants, from the first source that answers.
    pub(crate) async fn manifest(&self, indices: Range<u32>) -> Result<(Arc<Peer>, files::GetManifestReply), RpcError> {
        let mut last = transfer_error("no cluster stores the file");
        for source in &self.sources {
            match self.manifest_at(source, indices.clone()).await {
                Ok(page) => return Ok((Arc::clone(source), page)),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    async fn manifest_at(&self, source: &Peer, indices: Range<u32>) -> Result<files::GetManifestReply, RpcError> {
        let page = self.links.peers.manifest(source, &self.ticket, self.version, indices).await;
        let page = page.map_err(|error| source.read_error(error))?;
        if page.size != self.size || page.digest != self.digest || !page.chunk_bytes.is_power_of_two() {
            return Err(source.read_error("its manifest describes other content"));
        }
        Ok(page)
    }

    /// Reads the blocks `range` of the chunk `index`. `located` saves a request for the manifest.
    pub(crate) fn read(&self, index: u32, range: Range<u64>, located: Option<LocatedChunk>) -> BlobReader {
        let is_local = located.as_ref().is_some_and(|(source, _)| self.links.is_local(source));
        let sources = BlobSources { blob: self.clone(), index, untried: self.sources.clone().into(), is_local };
        ChunkReader::new(sources, range, located)
    }

    /// Checks a whole chunk of `length` bytes against the manifest (P3). An only chunk must also match the supernodes'
    /// digest.
    pub(crate) fn verify(&self, reader: &BlobReader, length: u64, hasher: &ChunkHasher) -> Result<(), RpcError> {
        let matches_file = length < self.size || hasher.finish_single().bytes() == self.digest.as_ref();
        if matches_file && hasher.finish().bytes() == reader.digest.as_ref() {
            return Ok(());
        }
        Err(transfer_error(format!("a chunk of version {} has a wrong digest", self.version)))
    }
}

pub(crate) type BlobReader = ChunkReader<BlobSources>;

pub(crate) struct BlobSources {
    blob: Blob,
    index: u32,
    untried: VecDeque<Arc<Peer>>,
    /// Whether the current source is this cluster, to which the bandwidth limit does not apply.
    is_local: bool,
}

impl Sources for BlobSources {
    async fn next(&mut self) -> Option<Result<LocatedChunk, RpcError>> {
        let source = self.untried.pop_front()?;
        self.is_local = self.blob.links.is_local(&source);
        let page = self.blob.manifest_at(&source, self.index..self.index + 1).await;
        Some(page.map(|mut page| (source, page.chunks.pop().unwrap_or_default())))
    }

    async fn received(&mut self, bytes: u64) {
        self.untried = self.blob.sources.clone().into();
        if self.is_local {
            return;
        }
        self.blob.links.cluster.metrics.replication_bytes.inc_by(bytes);
        match &self.blob.allowance {
            Some(allowance) => allowance.consume(bytes).await,
            None => self.blob.links.throttle(bytes).await,
        }
    }
}
