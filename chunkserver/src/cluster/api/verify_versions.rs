//! Reads versions for the supernodes, which then release their copies in other clusters.
//!
//! Invariant (P6): a chunk is verified if it is as durable as a new one must be, and the nodes have read all its
//! replicas or fragments from their disks. A chunk that was moved to a tier is read there. No cache takes part.
//! A chunk on disks must also survive as many failures as the copy that its version replaces.
//!
//! The supernodes repeat the question. Each time, it collects the finished reads and orders the next ones.

use common::ids::VersionId;
use common::time::Instant;
use proto::backup::v1::{ClusterReply, Measurement, VersionToVerify};
use proto::erasure::v1::Tolerance;
use proto::error::RpcError;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

use super::find_unreadable;
use crate::cluster::Cluster;
use crate::cluster::core::verifications::{PlannedDrop, Purpose, RemainingCopy};
use crate::cluster::core::version_reads::VersionRead;
use crate::cluster::leadership::Leadership;
use crate::cluster::store::manifest::{self, PlacedChunk};
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::store::{remaining, stripe, tiering, tolerance, version};
use crate::cluster::tier_health::RecentReads;

/// Limit on the chunks of one version that are read at once.
const VERSION_CHUNKS_MAX: u32 = 256;
/// Limit on the chunks of all versions that are read at once.
const CHUNKS_MAX: usize = 4096;

/// Where a chunk must be read.
enum Storage {
    Disks(Vec<RemainingCopy>),
    Tier { tier: u64, object: u64 },
}

/// The part of a version that is read now.
struct Window {
    chunk_count: u32,
    /// The chunks that are not verified, with their indices.
    chunks: Vec<(u32, Storage)>,
    /// Whether one of them survives too few failures.
    is_weaker: bool,
}

pub(super) async fn measure(cluster: &Cluster, ids: Vec<u64>) -> Result<Vec<Measurement>, RpcError> {
    // The empty read confirms the leadership, so the scan sees every sealed version.
    cluster.read(|_| Ok(())).await?;
    let topology = cluster.topology.view().await?;
    let query = move |tables: &Connection| {
        let measure_one = |id: u64| tolerance::measure(tables, &topology, VersionId::new(id.min(NUMBER_MAX)));
        ids.into_iter().map(measure_one).collect::<rusqlite::Result<Vec<_>>>()
    };
    cluster.scan_local(query).await
}

pub(super) async fn answer(
    cluster: &Cluster,
    leadership: &Leadership,
    asked: &[VersionToVerify],
) -> Result<ClusterReply, RpcError> {
    let now = cluster.clock.now();
    let resume = |it: &VersionToVerify| {
        leadership.version_reads.lock().resume(VersionId::new(it.id.min(NUMBER_MAX)), it.decided_millis, now)
    };
    let reads = Vec::from_iter(asked.iter().map(|it| (resume(it), it.tolerance_min.unwrap_or_default())));
    // Taken before the tables are read, so that they have the results of these reads.
    let tier_reads = leadership.tiers.lock().recent_reads.clone();
    let topology = leadership.nodes.with_doubtful_disks(cluster.topology.view().await?);
    let copies_min = cluster.copies_min(&topology);
    let query = move |tables: &Connection| {
        let (mut room, mut windows) = (CHUNKS_MAX, Vec::new());
        for (read, tolerance_min) in reads {
            let limit = VERSION_CHUNKS_MAX.min(room as u32);
            let window = read_window(tables, &topology, copies_min, tolerance_min, &read, limit)?;
            room -= window.as_ref().map_or(0, |window| window.chunks.len());
            windows.push((read, window));
        }
        Ok(windows)
    };
    let (mut verified, mut reading, mut blocked, mut reads) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    let mut weaker = Vec::new();
    for (mut read, window) in cluster.scan_local(query).await? {
        let list = match window {
            None => &mut blocked,
            Some(Window { is_weaker: true, .. }) => &mut weaker,
            Some(Window { chunk_count, chunks, .. }) => {
                let is_possible = advance(leadership, &tier_reads, &mut read, chunks, now);
                match read.next >= chunk_count {
                    true => &mut verified,
                    false if is_possible && !read.is_stalled(now) => &mut reading,
                    false => &mut blocked,
                }
            }
        };
        list.push(read.version.get());
        reads.push(read);
    }
    leadership.version_reads.lock().replace(reads);
    Ok(ClusterReply { verified, reading, weaker, ..find_unreadable::answer(cluster, leadership, blocked).await? })
}

/// Returns `None` if the version is missing, or one of its next `limit` chunks lacks copies.
fn read_window(
    tables: &Connection,
    topology: &ClusterTopology,
    copies_min: usize,
    tolerance_min: Tolerance,
    read: &VersionRead,
    limit: u32,
) -> rusqlite::Result<Option<Window>> {
    let Some(row) = version::find(tables, read.version)?.filter(|row| row.state.holds_chunks()) else {
        return Ok(None);
    };
    let page = manifest::placed_chunks(tables, read.version, read.next, limit)?;
    if page.len() < row.chunk_count.saturating_sub(read.next).min(limit) as usize {
        return Ok(None);
    }
    let mut chunks = Vec::new();
    let mut is_weaker = false;
    for placed in page.iter().filter(|placed| !read.is_verified(placed.chunk.index)) {
        let Some(storage) = find_storage(tables, topology, copies_min, placed)? else { return Ok(None) };
        is_weaker |=
            matches!(storage, Storage::Disks(_)) && !tolerance::as_stored(topology, placed).covers(tolerance_min);
        chunks.push((placed.chunk.index, storage));
    }
    Ok(Some(Window { chunk_count: row.chunk_count, chunks, is_weaker }))
}

/// Returns `None` if the chunk lacks copies.
fn find_storage(
    tables: &Connection,
    topology: &ClusterTopology,
    copies_min: usize,
    placed: &PlacedChunk,
) -> rusqlite::Result<Option<Storage>> {
    let attempt = placed.chunk.attempt;
    if let Some(record) = tiering::chunks::find_with_record(tables, attempt)?.filter(|record| record.moved) {
        return Ok((!record.damaged).then_some(Storage::Tier { tier: record.tier, object: record.object }));
    }
    let copies = remaining::copies(tables, topology, attempt, &[])?;
    let is_durable = match placed.stripe.as_ref().is_some_and(|stripe| stripe.is_coded) {
        true => !stripe::lacks_fragments(tables, topology, attempt)?,
        false => copies.len() >= copies_min.min(placed.chunk.copies as usize).max(1),
    };
    Ok(is_durable.then_some(Storage::Disks(copies)))
}

/// Records the `chunks` that have been read, and orders the other reads. Returns false if a tier is unavailable.
fn advance(
    leadership: &Leadership,
    tier_reads: &RecentReads,
    read: &mut VersionRead,
    chunks: Vec<(u32, Storage)>,
    now: Instant,
) -> bool {
    let (mut on_disks, mut is_possible) = (Vec::new(), true);
    for (index, storage) in chunks {
        match storage {
            Storage::Disks(remaining) => on_disks.push(PlannedDrop { item: index, remaining }),
            Storage::Tier { object, .. } if tier_reads.contains_since(object, read.begun) => read.record(index, now),
            Storage::Tier { tier, object } => is_possible &= leadership.tiers.lock().request_read(tier, object),
        }
    }
    for index in leadership.repairs.confirm_drops(Purpose::Release, on_disks, now) {
        read.record(index, now);
    }
    is_possible
}
