//! Looks up the chunks that an update keeps from its base version.
//!
//! Invariants: the client sends only chunk indices, and the attempt ids come from the manifest of a version that the
//! uploader may read (P9). A kept chunk has as many live copies as a new chunk needs (P1). The base may be released
//! after this lookup, so the state machine checks again that no chunk is doomed, that is, irreversibly due for deletion
//! (P6). [`Sealer`] lists the exceptions for the leader's own uploads.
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
use proto::names::v1::{ByteRanges, KeptContent};
use proto::ticket::Purpose;
use proto::ticket::v1::Upload as UploadTicket;
use rusqlite::Connection;

use super::manifest_cache::PAGE_CHUNKS;
use crate::cluster::Cluster;
use crate::cluster::core::redundancy::Copy;
use crate::cluster::core::redundancy::ReplicaAvailability::{Draining, Sound};
use crate::cluster::core::seal::KeptChunk;
use crate::cluster::store::manifest::{self, PlacedChunk};
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::store::{tiering, version};

/// The author of a seal. The leader needs no ticket for a base that the supernodes have named. It also keeps a chunk
/// that was moved to a tier, which it would otherwise have to fetch only to move it there again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sealer {
    Client,
    /// The leader, for content that is stored elsewhere.
    Copy,
    /// The leader, for content that already depends on the base. Keeping a readable chunk makes it no less durable.
    Fold,
}

/// Returns the chunks in `wanted` that the upload can keep, keyed by chunk index.
pub(super) async fn find(
    cluster: &Cluster,
    sealer: Sealer,
    upload: &UploadTicket,
    uploader: UserId,
    wanted: &wire::KeptChunks,
) -> Result<BTreeMap<u32, KeptChunk>, RpcError> {
    let indices = &wanted.indices;
    if !indices.is_sorted_by(|one, next| one < next) || indices.last() >= Some(&CHUNKS_PER_VERSION_MAX) {
        let message = format!("the indices of kept chunks must be ascending and below {CHUNKS_PER_VERSION_MAX}");
        return Err(RpcError::new(Kind::Invalid, ErrorCode::Invalid, message));
    }
    let mut kept = BTreeMap::new();
    let base = match sealer {
        Sealer::Client => permitted_base(cluster, upload, uploader, wanted)?,
        Sealer::Copy | Sealer::Fold => Some(VersionId::new(wanted.version)),
    };
    let Some(base) = base else { return Ok(kept) };
    let topology = cluster.require_leadership()?.nodes.with_doubtful_disks(cluster.topology.view().await?);
    let chunk_bytes = upload.chunk_bytes;
    let copies_min = if sealer == Sealer::Fold { 1 } else { cluster.copies_min(&topology).min(upload.copies as usize) };
    for page in indices.iter().map(|index| index / PAGE_CHUNKS).collect::<BTreeSet<_>>() {
        let read = move |tables: &Connection| match version::find(tables, base)? {
            Some(row) if row.state.holds_chunks() && row.chunk_bytes == chunk_bytes => {
                let chunks = manifest::placed_chunks(tables, base, page * PAGE_CHUNKS, PAGE_CHUNKS)?;
                chunks.into_iter().map(|placed| Ok((is_moved_to_tier(tables, &placed)?, placed))).collect()
            }
            _ => Ok(Vec::new()),
        };
        for (is_moved, placed) in cluster.read_local(read).await? {
            let chunk = to_kept_chunk(&topology, &placed);
            let is_durable = chunk.nodes.len() >= copies_min || (is_moved && sealer != Sealer::Client);
            if is_durable && indices.binary_search(&placed.chunk.index).is_ok() {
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
    upload: &UploadTicket,
    uploader: UserId,
    wanted: &wire::KeptChunks,
) -> Result<Option<VersionId>, RpcError> {
    let ticket = match cluster.verify_ticket(&wanted.ticket) {
        Ok(ticket) => ticket,
        Err(error) if error.kind.is_passing() => return Err(error),
        Err(_) => return Ok(None),
    };
    let is_permitted = ticket.principal().user == uploader
        && matches!(&ticket.purpose, Some(Purpose::Read(read)) if !read.bucket.is_empty() && read.bucket == upload.bucket);
    Ok(cluster.read_ticket(ticket, wanted.version).ok().filter(|_| is_permitted).map(|(base, _)| base))
}

fn is_moved_to_tier(tables: &Connection, placed: &PlacedChunk) -> rusqlite::Result<bool> {
    Ok(placed.is_in_tier
        && tiering::chunks::find(tables, placed.chunk.attempt)?.is_some_and(|it| it.moved && !it.damaged))
}

fn to_kept_chunk(topology: &ClusterTopology, PlacedChunk { chunk, replicas, stripe, .. }: &PlacedChunk) -> KeptChunk {
    let is_live = |copy: &Copy| copy.state.counts() && matches!(copy.availability, Sound | Draining);
    let nodes = match stripe.as_ref().filter(|stripe| stripe.is_coded) {
        Some(stripe) => stripe.receipt_nodes(topology, is_live).into_iter().collect(),
        None => topology.copies(replicas).into_iter().filter(is_live).map(|copy| copy.node).collect(),
    };
    KeptChunk { attempt: chunk.attempt, length: chunk.length, digest: chunk.digest, nodes }
}

/// Describes the `kept` chunks of `base` for the supernodes, which charge them only once.
pub(super) fn describe(base: u64, kept: &BTreeMap<u32, KeptChunk>, chunk_bytes: u64) -> KeptContent {
    const RANGES_MAX: usize = 128;
    let mut bounds: Vec<u64> = Vec::new();
    for (index, chunk) in kept {
        let start = u64::from(*index) * chunk_bytes;
        if bounds.pop_if(|end| *end == start).is_none() {
            bounds.push(start);
        }
        bounds.push(start + chunk.length);
    }
    bounds.truncate(2 * RANGES_MAX);
    KeptContent { base, ranges: Some(ByteRanges { bounds }), chunk_bytes }
}
