//! The locations of a file's chunks.

use client::download::{PlacedChunk, PlacedCopy, ReplicaState};
use client::names::NodeState;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::entries::Entry;
use super::input::parse_path;
use crate::auth::Caller;
use crate::extract::{Json, Query};
use crate::problem::Problem;

#[derive(Serialize, ToSchema)]
pub(super) struct Placement {
    #[serde(flatten)]
    entry: Entry,
    #[schema(required)]
    cluster_id: Option<String>,
    /// The first of the file's clusters that answered. Null if the supernodes store the file inline, without chunks.
    #[schema(required)]
    cluster: Option<String>,
    /// The size of every chunk except the last.
    chunk_bytes: u64,
    chunks: Vec<Chunk>,
}

#[derive(Serialize, ToSchema)]
struct Chunk {
    index: u32,
    size: u64,
    /// The BLAKE3 chaining value.
    digest: String,
    /// The write attempt that stored the chunk.
    attempt: String,
    copies_wanted: u32,
    copies: Vec<Replica>,
    /// The erasure code, such as `4+2`, if the chunk is stored as fragments.
    #[schema(required)]
    erasure: Option<String>,
    fragments: Vec<Fragment>,
}

#[derive(Serialize, ToSchema)]
struct Fragment {
    /// From 0. The data fragments come first.
    number: u32,
    #[serde(flatten)]
    replica: Replica,
}

#[derive(Serialize, ToSchema)]
struct Replica {
    /// The node's id.
    node: u64,
    /// The node's name.
    name: String,
    host: String,
    zone: String,
    /// `stored`, `suspect`, `leaving` or `unknown`.
    #[schema(value_type = String)]
    state: ReplicaState,
    /// For example `live`, `suspect` or `dead`.
    #[schema(value_type = String)]
    node_state: NodeState,
}

impl From<PlacedChunk> for Chunk {
    fn from(chunk: PlacedChunk) -> Self {
        let fragments = chunk.fragments.into_iter();
        Self {
            index: chunk.index,
            size: chunk.size.get(),
            digest: chunk.digest.to_string(),
            attempt: chunk.attempt.to_string(),
            copies_wanted: chunk.copies_wanted,
            copies: chunk.copies.into_iter().map(Replica::from).collect(),
            erasure: chunk.erasure.map(|code| code.to_string()),
            fragments: fragments.map(|found| Fragment { number: found.number, replica: found.copy.into() }).collect(),
        }
    }
}

impl From<PlacedCopy> for Replica {
    fn from(PlacedCopy { node, name, host, zone, state, node_state }: PlacedCopy) -> Self {
        Self { node: node.get(), name, host, zone, state, node_state }
    }
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct PlacementQuery {
    /// The file.
    #[param(example = "/team/docs/report.pdf")]
    path: String,
}

/// Shows each chunk of a file and where its copies are.
#[utoipa::path(get, path = "/api/v1/placement", tag = "cluster", params(PlacementQuery),
    responses((status = OK, description = "The file and its chunks", body = Placement)))]
pub(super) async fn get_placement(
    caller: Caller,
    Query(query): Query<PlacementQuery>,
) -> Result<Json<Placement>, Problem> {
    let path = parse_path(&query.path)?;
    // Reserve memory for the response. It needs about 1/2048 of the file size: a chunk's description takes about 2 KiB,
    // and each chunk of a large file holds at least 4 MiB.
    let needed = caller.stat(&path).await?.size().get() / 2048;
    let _memory = caller.reserve(needed.min(caller.exchange.gateway.memory.share_bytes())).await?;
    let placement = caller.placement(&path, None).await?;
    Ok(Json(Placement {
        entry: placement.entry.into(),
        cluster_id: placement.cluster_id.map(String::from),
        cluster: placement.cluster,
        chunk_bytes: placement.chunk_size.get(),
        chunks: placement.chunks.into_iter().map(Chunk::from).collect(),
    }))
}
