//! Looks up the chunks that an update keeps from its base version.
//!
//! Invariants: the client sends only chunk indices, and the attempt ids come from the manifest of a version that the
//! uploader may read (P9). A kept chunk has as many live copies as a new chunk needs (P1). The base may be released
//! after this lookup, so the state machine checks again that no chunk is doomed, that is, irreversibly due for deletion
//! (P6).
//!
//! The client compares its digests with the base's manifest. The client's `Seal` request lists the indices to keep,
//! with a read ticket for the base. If a chunk cannot be kept, the leader asks the client to send it, so no lock
//! against a concurrent deletion is needed. A chunk is reclaimed when no manifest lists it. The drawback of sharing
//! chunks is that an on-disk record names only the version that it was written for, so salvage needs the manifests.
//!
//! Rejected alternatives: content-defined chunking would handle insertions, but manifests need chunks of equal size. If
//! the client supplied chunk ids, it could claim data that it is not allowed to read.

use std::collections::{BTreeMap, BTreeSet};

use common::error::Kind;
use common::ids::{UserId, VersionId};
use proto::CHUNKS_PER_VERSION_MAX;
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as wire;
use proto::ticket::Purpose;
use proto::ticket::v1::Upload as UploadTicket;
use rusqlite::Connection;
use service::cluster_levels;

use super::manifest_cache::PAGE_CHUNKS;
use crate::cluster::Cluster;
use crate::cluster::core::redundancy::Copy;
use crate::cluster::core::redundancy::ReplicaAvailability::{Draining, Sound};
use crate::cluster::core::seal::KeptChunk;
use crate::cluster::store::manifest::{self, PlacedChunk};
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::store::version;

/// Returns the chunks in `wanted` that the upload can keep, keyed by chunk index.
pub(super) async fn find(
    cluster: &Cluster,
    (upload, uploader): (&UploadTicket, UserId),
    wanted: &wire::KeptChunks,
) -> Result<BTreeMap<u32, KeptChunk>, RpcError> {
    let indices = &wanted.indices;
    if !indices.is_sorted_by(|one, next| one < next) || indices.last() >= Some(&CHUNKS_PER_VERSION_MAX) {
        let message = format!("the indices of kept chunks must be ascending and below {CHUNKS_PER_VERSION_MAX}");
        return Err(RpcError::new(Kind::Invalid, ErrorCode::Invalid, message));
    }
    let mut kept = BTreeMap::new();
    let Some(base) = permitted_base(cluster, (upload, uploader), wanted)? else { return Ok(kept) };
    let topology = cluster.require_leadership()?.nodes.with_doubtful_disks(cluster.topology.view().await?);
    let (chunk_bytes, copies_min) = (upload.chunk_bytes, cluster.copies_min(upload.copies));
    for page in indices.iter().map(|index| index / PAGE_CHUNKS).collect::<BTreeSet<_>>() {
        let read = move |tables: &Connection| match version::find(tables, base)? {
            Some(row) if row.state.holds_chunks() && row.chunk_bytes == chunk_bytes => {
                manifest::placed_chunks(tables, base, page * PAGE_CHUNKS, PAGE_CHUNKS)
            }
            _ => Ok(Vec::new()),
        };
        for placed in cluster.read_local(read).await? {
            let chunk = to_kept_chunk(&topology, &placed);
            if chunk.nodes.len() >= copies_min && indices.binary_search(&placed.chunk.index).is_ok() {
                kept.insert(placed.chunk.index, chunk);
            }
        }
    }
    Ok(kept)
}

/// The id under which this cluster stores the base, if the upload may keep its chunks. The base must be in the same
/// bucket, because a bucket's tier policy and replication factor apply to every chunk of its files.
fn permitted_base(
    cluster: &Cluster,
    (upload, uploader): (&UploadTicket, UserId),
    wanted: &wire::KeptChunks,
) -> Result<Option<VersionId>, RpcError> {
    let ticket = match cluster.verify_ticket(&wanted.ticket) {
        Ok(ticket) => ticket,
        Err(error) if error.kind.is_passing() => return Err(error),
        Err(_) => return Ok(None),
    };
    let is_permitted = cluster.group.level() >= cluster_levels::KEPT_CHUNKS
        && ticket.principal().user == uploader
        && matches!(&ticket.purpose, Some(Purpose::Read(read)) if !read.bucket.is_empty() && read.bucket == upload.bucket);
    Ok(cluster.read_ticket(ticket, wanted.version).ok().filter(|_| is_permitted).map(|(base, _)| base))
}

fn to_kept_chunk(topology: &ClusterTopology, PlacedChunk { chunk, replicas, stripe, .. }: &PlacedChunk) -> KeptChunk {
    let is_live = |copy: &Copy| copy.state.counts() && matches!(copy.availability, Sound | Draining);
    let nodes = match stripe.as_ref().filter(|stripe| stripe.is_coded) {
        Some(stripe) => stripe.receipt_nodes(topology, is_live).into_iter().collect(),
        None => topology.copies(replicas).into_iter().filter(is_live).map(|copy| copy.node).collect(),
    };
    KeptChunk { attempt: chunk.attempt, length: chunk.length, digest: chunk.digest, nodes }
}
