//! Compares the *tolerance* of a chunk before and after a conversion, or a move to another cluster: how many nodes,
//! hosts and zones may fail.
//!
//! Invariant (P6): no step of a conversion lowers the tolerance, unless an administrator has accepted that. The old
//! form counts as if it were repaired. Otherwise a reboot, or a third replica that is not written yet, would let a
//! conversion pass. The new form counts only as it is stored.

use std::collections::BTreeSet;

use common::ids::{NodeId, VersionId};
use common::lifecycle::Chunk;
use proto::backup::v1::Measurement;
use proto::erasure::Code;
use proto::erasure::v1::Tolerance;
use rusqlite::Connection;

use super::manifest::{self, PlacedChunk};
use super::stripe::{self, Stripe, StripeRow, Task};
use super::topology::ClusterTopology;
use super::{chunk, tiering, version};
use crate::cluster::core::redundancy::{Copy, holders};
use crate::cluster::core::stripe::tolerated_failures;

/// The number of a version's chunks that [`measure`] examines.
const SAMPLE_CHUNKS: u32 = 8;

/// The tolerance of a chunk with one fragment on each of `nodes`.
pub(crate) fn of_fragments(topology: &ClusterTopology, code: Code, nodes: &[NodeId]) -> Tolerance {
    let row = |node| topology.nodes.get(&node);
    Tolerance {
        nodes: tolerated_failures(code, nodes, |node| node),
        hosts: tolerated_failures(code, nodes, |node| row(node).map(|it| &it.host)),
        zones: tolerated_failures(code, nodes, |node| row(node).map(|it| &it.zone)),
    }
}

/// The tolerance of `copies` replicas that are spread over `nodes` as widely as possible.
fn of_replicas(topology: &ClusterTopology, copies: u32, nodes: &BTreeSet<NodeId>) -> Tolerance {
    let rows = || nodes.iter().filter_map(|node| topology.nodes.get(node));
    let tolerated = |domains: usize| copies.min(domains as u32).saturating_sub(1);
    Tolerance {
        nodes: tolerated(nodes.len()),
        hosts: tolerated(BTreeSet::from_iter(rows().map(|row| &row.host)).len()),
        zones: tolerated(BTreeSet::from_iter(rows().map(|row| &row.zone)).len()),
    }
}

/// The tolerance that repair and rebalancing give a chunk with the replication factor `copies` once all nodes are up.
pub(crate) fn of_replication_factor(topology: &ClusterTopology, copies: u32) -> Tolerance {
    of_replicas(topology, copies, &topology.storage_nodes().map(|row| row.node).collect())
}

/// The tolerance of a chunk on disks, by the replicas or fragments that count now.
pub(crate) fn as_stored(topology: &ClusterTopology, placed: &PlacedChunk) -> Tolerance {
    match placed.stripe.as_ref().filter(|stripe| stripe.is_coded) {
        Some(stripe) => of_fragments(topology, stripe.code, &stripe.copies(topology).holders(Copy::counts)),
        None => of_replicas(topology, placed.chunk.copies, &holders(&topology.copies(&placed.replicas))),
    }
}

/// The tolerance of a chunk on disks once all nodes are up.
fn as_repaired(topology: &ClusterTopology, placed: &PlacedChunk) -> Tolerance {
    let Some(stripe) = placed.stripe.as_ref().filter(|stripe| stripe.is_coded) else {
        return of_replication_factor(topology, placed.chunk.copies);
    };
    let best = |copies: &Vec<Copy>| Some(copies.iter().max_by_key(|copy| copy.is_good())?.node);
    let nodes = Vec::from_iter(stripe.copies(topology).fragments.iter().filter_map(best));
    Tolerance { nodes: stripe.code.parity(), ..of_fragments(topology, stripe.code, &nodes) }
}

/// Describes how the version `id` is stored. A version that the cluster lacks survives no failure.
pub(crate) fn measure(tables: &Connection, topology: &ClusterTopology, id: VersionId) -> rusqlite::Result<Measurement> {
    let sample = manifest::chunks_on_disks(tables, id, SAMPLE_CHUNKS)?;
    let has_chunks = version::find(tables, id)?.is_some_and(|row| row.state.holds_chunks() && row.chunk_count > 0);
    Ok(Measurement {
        id: id.get(),
        in_tier: has_chunks && sample.is_empty(),
        tolerance: sample.iter().map(|placed| as_repaired(topology, placed)).reduce(Tolerance::max_each),
        copies: sample.iter().map(|placed| placed.chunk.copies).max().unwrap_or(0),
    })
}

/// Describes the unaccepted reduction, if there is one, when the chunk's task leads to the tolerance `after`.
pub(crate) fn reduction(
    tables: &Connection,
    topology: &ClusterTopology,
    row: StripeRow,
    after: Tolerance,
) -> rusqlite::Result<Option<String>> {
    let Some(chunk) = chunk::find(tables, row.attempt)?.filter(|it| it.state == Chunk::Live) else { return Ok(None) };
    // Turning coding off is itself a request for the tolerance of the replication factor.
    if row.wanted.0.is_none()
        || stripe::is_accepted(tables, row.attempt)?
        || tiering::chunks::find(tables, row.attempt)?.is_some_and(|it| it.moved)
    {
        return Ok(None);
    }
    let before = match row.task {
        Task::None => None,
        Task::Begin | Task::Finish => Some(of_replication_factor(topology, chunk.copies)),
        Task::Revert | Task::Release => Stripe::read(tables, row.attempt)?.map(|stripe| {
            let stripe = stripe.copies(topology);
            // Reverting only adds replicas, and must stay possible for a stripe that cannot be repaired.
            let counts = |copy: &&Copy| copy.is_good() || row.task == Task::Release && copy.state.may_be_read();
            let best = |copies: &Vec<Copy>| Some(copies.iter().filter(counts).max_by_key(|copy| copy.is_good())?.node);
            of_fragments(topology, stripe.code, &Vec::from_iter(stripe.fragments.iter().filter_map(best)))
        }),
    };
    Ok(before.and_then(|before| before.describe_reduction(after)))
}

/// Like [`reduction`], for a chunk that is stored in both forms and is about to give up the old one.
pub(crate) fn reduction_as_stored(
    tables: &Connection,
    topology: &ClusterTopology,
    row: StripeRow,
) -> rusqlite::Result<Option<String>> {
    let Some(stripe) = Stripe::read(tables, row.attempt)?.map(|it| it.copies(topology)) else { return Ok(None) };
    let Some(chunk) = chunk::find(tables, row.attempt)? else { return Ok(None) };
    let after = match row.task {
        Task::Finish => of_fragments(topology, stripe.code, &stripe.holders(Copy::counts)),
        Task::Release => of_replicas(topology, chunk.copies, &holders(&stripe.whole)),
        Task::None | Task::Begin | Task::Revert => return Ok(None),
    };
    reduction(tables, topology, row, after)
}
