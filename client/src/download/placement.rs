//! The locations of a version's chunks, for display.

use std::sync::Arc;

use common::ids::{AttemptId, ClusterId, Digest, NodeId, VersionId};
use common::path::RemotePath;
use common::units::ByteCount;
use futures::FutureExt;
use futures::future::BoxFuture;
use proto::erasure::Code;
use serde::Serialize;
use utoipa::ToSchema;

use super::manifest::{self, ChunkCopy, PAGE_CHUNKS_MAX, Page, Version};
use super::outdated;
use super::replica_state::ReplicaState;
use crate::error::Error;
use crate::json;
use crate::model::{Entry, NodeState};
use crate::routing::Router;

/// The locations of all chunks of a version.
#[derive(Clone, PartialEq, Debug, Serialize, ToSchema)]
pub struct Placement {
    /// The path, version, size and digest of the file.
    #[serde(flatten)]
    pub entry: Entry,
    /// The cluster's id; null if the supernodes store the file inline, without chunks.
    #[schema(value_type = Option<String>, required)]
    pub cluster_id: Option<ClusterId>,
    /// The name of the first of the file's clusters that answered. Null for an inline file.
    #[schema(required)]
    pub cluster: Option<String>,
    /// The size of every chunk except the last; 0 without chunks.
    #[serde(rename = "chunk_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub chunk_size: ByteCount,
    /// The chunks in file order; empty for an inline file. If the file has patches, they hold the content below those.
    pub chunks: Vec<PlacedChunk>,
}

/// A chunk with the locations of its copies.
#[derive(Clone, PartialEq, Debug, Serialize, ToSchema)]
#[schema(as = Chunk)]
pub struct PlacedChunk {
    /// The index of the chunk in the file.
    pub index: u32,
    /// The length of the chunk.
    #[serde(serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub size: ByteCount,
    /// The BLAKE3 chaining value of the chunk.
    #[serde(serialize_with = "json::text")]
    #[schema(value_type = String)]
    pub digest: Digest,
    /// The id of the write attempt that stored the chunk.
    #[serde(serialize_with = "json::text")]
    #[schema(value_type = String)]
    pub attempt: AttemptId,
    /// The target number of replicas; 0 if the chunk is coded, or was moved to an S3 tier, which `copies` does not
    /// list.
    pub copies_wanted: u32,
    /// The replicas.
    pub copies: Vec<PlacedCopy>,
    /// The erasure code, such as `4+2`. Null unless the chunk is coded.
    #[serde(serialize_with = "json::optional_text")]
    #[schema(value_type = Option<String>, required)]
    pub erasure: Option<Code>,
    /// The fragments of a coded chunk, by number. A lost fragment is not listed, and one that is being moved may be
    /// listed twice.
    pub fragments: Vec<PlacedFragment>,
}

/// One copy of a chunk.
#[derive(Clone, PartialEq, Debug, Serialize, ToSchema)]
#[schema(as = Replica)]
pub struct PlacedCopy {
    /// The id of the node that holds the copy.
    #[schema(value_type = u64)]
    pub node: NodeId,
    /// The node's name.
    pub name: String,
    /// The machine that the node runs on.
    pub host: String,
    /// The node's failure domain.
    pub zone: String,
    /// `stored`, `suspect`, `leaving` or `unknown`.
    #[schema(value_type = String)]
    pub state: ReplicaState,
    /// The state of the node, as its cluster sees it, for example `live`, `suspect` or `dead`.
    #[schema(value_type = String)]
    pub node_state: NodeState,
}

/// One copy of a fragment.
#[derive(Clone, PartialEq, Debug, Serialize, ToSchema)]
#[schema(as = Fragment)]
#[non_exhaustive]
pub struct PlacedFragment {
    /// The position in the code, from 0. The data fragments come first.
    pub number: u32,
    /// The location and the state.
    #[serde(flatten)]
    pub copy: PlacedCopy,
}

/// Reads the whole manifest of a file, from the first of its clusters that answers. If the file has several parts, its
/// chunks are numbered consecutively across parts, and the cluster and the chunk size are those of the first part.
pub(crate) fn placement<'a>(
    router: &'a Arc<Router>,
    path: &'a RemotePath,
    version: Option<VersionId>,
) -> BoxFuture<'a, Result<Placement, Error>> {
    outdated::retry(move || read_placement(router, path, version).boxed()).boxed()
}

async fn read_placement(
    router: &Arc<Router>,
    path: &RemotePath,
    version: Option<VersionId>,
) -> Result<Placement, Error> {
    let first = manifest::find(router, path, version).await?;
    let (entry, chunk_size) = (first.entry.clone(), ByteCount::new(0));
    let mut placement = Placement { entry, cluster_id: None, cluster: None, chunk_size, chunks: Vec::new() };
    let mut next = Some(first);
    while let Some(part) = next {
        if part.content.is_none() && (part.size > 0 || !part.has_patches) {
            placement.add_chunks(&part).await?;
        }
        next = Box::pin(part.next_part()).await?;
    }
    Ok(placement)
}

impl Placement {
    async fn add_chunks(&mut self, version: &Version) -> Result<(), Error> {
        let first = version.page(0, PAGE_CHUNKS_MAX).await?;
        let base = self.chunks.len() as u32;
        let (count, cluster) = (first.chunk_count, Arc::clone(&first.cluster));
        if self.cluster.is_none() {
            (self.cluster_id, self.cluster) = (Some(cluster.id), Some(cluster.name.clone()));
            self.chunk_size = ByteCount::new(first.chunk_bytes);
        }
        self.extend(first, base);
        while let Some(next) = Some(self.chunks.len() as u32 - base).filter(|next| *next < count) {
            self.extend(version.page_from(Arc::clone(&cluster), next, PAGE_CHUNKS_MAX, None).await?, base);
        }
        Ok(())
    }

    fn extend(&mut self, page: Page, base: u32) {
        let fragment = |(number, copy): &(u32, ChunkCopy)| PlacedFragment { number: *number, copy: copy.into() };
        self.chunks.extend(page.chunks.into_iter().map(|chunk| PlacedChunk {
            index: base + chunk.index,
            size: ByteCount::new(chunk.length),
            digest: chunk.digest,
            attempt: chunk.attempt,
            copies_wanted: chunk.copies_wanted,
            copies: chunk.copies.iter().filter(|copy| !copy.is_from_tier).map(PlacedCopy::from).collect(),
            erasure: chunk.code,
            fragments: chunk.fragments.iter().map(fragment).collect(),
        }));
    }
}

impl From<&ChunkCopy> for PlacedCopy {
    fn from(copy: &ChunkCopy) -> Self {
        Self {
            node: copy.target.node,
            name: copy.name.clone(),
            host: copy.host.clone(),
            zone: copy.zone.clone(),
            state: copy.state,
            node_state: copy.node_state,
        }
    }
}
