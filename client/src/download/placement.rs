//! The locations of a version's chunks, for display.

use std::sync::Arc;

use common::ids::{AttemptId, ClusterId, Digest, NodeId, VersionId};
use common::path::RemotePath;
use common::units::ByteCount;
use serde::Serialize;

use super::manifest::{self, ChunkCopy, PAGE_CHUNKS_MAX, Page, ReplicaState};
use crate::error::Error;
use crate::json;
use crate::names::{Entry, NodeState};
use crate::routing::Router;

/// The locations of all chunks of a version.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Placement {
    /// The path, version, size and digest of the file.
    #[serde(flatten)]
    pub entry: Entry,
    /// The cluster's id; `None` if the supernodes store the file inline, without chunks.
    pub cluster_id: Option<ClusterId>,
    /// The cluster's name.
    pub cluster: Option<String>,
    /// The length of every chunk but the last; 0 without chunks.
    #[serde(rename = "chunk_bytes", serialize_with = "json::bytes")]
    pub chunk_size: ByteCount,
    /// The chunks in order.
    pub chunks: Vec<PlacedChunk>,
}

/// A chunk with the locations of its copies.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct PlacedChunk {
    /// The index of the chunk in the file.
    pub index: u32,
    /// The length of the chunk.
    #[serde(serialize_with = "json::bytes")]
    pub size: ByteCount,
    /// The BLAKE3 chaining value of the chunk.
    #[serde(serialize_with = "json::text")]
    pub digest: Digest,
    /// The attempt that stored the chunk.
    #[serde(serialize_with = "json::text")]
    pub attempt: AttemptId,
    /// How many copies the chunk should have; 0 if it was moved to a tier.
    pub copies_wanted: u32,
    /// All copies of the chunk.
    pub copies: Vec<PlacedCopy>,
}

/// One copy of a chunk.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct PlacedCopy {
    /// The node that holds the copy.
    pub node: NodeId,
    /// The node's name.
    pub name: String,
    /// The machine that the node runs on.
    pub host: String,
    /// The node's failure domain.
    pub zone: String,
    /// The copy's state.
    pub state: ReplicaState,
    /// The state of the node, as its cluster sees it.
    pub node_state: NodeState,
}

/// Reads the whole manifest of a file, from the first of its clusters that answers.
pub(crate) async fn placement(
    router: &Arc<Router>,
    path: &RemotePath,
    version: Option<VersionId>,
) -> Result<Placement, Error> {
    let version = manifest::find(router, path, version).await?;
    if version.content.is_some() {
        let chunk_size = ByteCount::new(0);
        return Ok(Placement { entry: version.entry, cluster_id: None, cluster: None, chunk_size, chunks: Vec::new() });
    }
    let first = version.page(0, PAGE_CHUNKS_MAX).await?;
    let mut placement = Placement {
        entry: version.entry.clone(),
        cluster_id: Some(first.cluster.id),
        cluster: Some(first.cluster.name.clone()),
        chunk_size: ByteCount::new(first.chunk_bytes),
        chunks: Vec::new(),
    };
    let (count, cluster) = (first.chunk_count, Arc::clone(&first.cluster));
    placement.extend(first);
    while let Some(next) = u32::try_from(placement.chunks.len()).ok().filter(|next| *next < count) {
        placement.extend(version.page_from(Arc::clone(&cluster), next, PAGE_CHUNKS_MAX, None).await?);
    }
    Ok(placement)
}

impl Placement {
    fn extend(&mut self, page: Page) {
        self.chunks.extend(page.chunks.into_iter().map(|chunk| PlacedChunk {
            index: chunk.index,
            size: ByteCount::new(chunk.length),
            digest: chunk.digest,
            attempt: chunk.attempt,
            copies_wanted: chunk.copies_wanted,
            copies: chunk.copies.iter().filter(|copy| !copy.is_from_tier).map(PlacedCopy::from).collect(),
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
