//! `LeaseCopies`: a node with spare capacity asks for chunks to copy (work stealing), and reports its finished copy
//! operations. Under-replicated chunks come first. Rebalancing moves are handed out only while no repair is waiting.
//!
//! Invariants: a new replica and its generation are committed before the node receives the lease (P7). A node gets a
//! chunk only if the node is one of the best targets for that chunk. Otherwise the nodes that ask most often could
//! concentrate a chunk's replicas in one zone (P1). The grants for the sources are valid for this node only.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use common::error::Kind;
use common::ids::{AttemptId, ClusterUploadSeq, DiskId, Generation, NodeId, ReplicaId};
use proto::bulk::grant::{Grant, Operation};
use proto::cluster_log::v1 as log;
use proto::cluster_log::v1::{command::Command as C, reply::Reply};
use proto::error::{ErrorCode, RpcError};
use proto::nodes::v1 as wire;
use proto::overlay::v1::CacheRead;
use proto::ticket::Principal;
use rusqlite::Connection;

use super::heartbeat::check_process;
use crate::cluster::Cluster;
use crate::cluster::core::data_paths::DataPaths;
use crate::cluster::core::placement::Candidate;
use crate::cluster::core::redundancy::{self, Copy};
use crate::cluster::leadership::Leadership;
use crate::cluster::repair::chunk_copies::{LiveChunk, end_copies, read_with_copies};
use crate::cluster::repair::queue::{CopyOperation, ReplicaDeficit};
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::store::version;
use crate::data_plane::copy;
use crate::id_list;

/// Limit on copy operations in one reply.
const COPIES_MAX: usize = 256;
/// Limit on queued chunks examined per request.
const EXAMINED_MAX: usize = 2048;
/// After this many consecutive failures, a chunk goes to any node that can hold it.
const FAILURES_BEFORE_ANY_TARGET: u32 = 3;
/// Chunks read at a time.
const PAGE: usize = 256;

/// A chunk that the node may copy, and the target disk.
struct Pick {
    chunk: LiveChunk,
    copies: Vec<Copy>,
    deficit: ReplicaDeficit,
    disk: DiskId,
    /// The cluster's sequence number of the upload that wrote the chunk, or 0 if that number is no longer recorded.
    upload: ClusterUploadSeq,
}

pub(crate) async fn lease_copies(
    cluster: Arc<Cluster>,
    request: wire::LeaseCopiesRequest,
) -> Result<wire::LeaseCopiesReply, RpcError> {
    let leadership = cluster.require_leadership()?;
    let node = NodeId::new(request.node_id);
    cluster.member(&request.cluster_id, node)?;
    check_process(&leadership, node, &request.incarnation)?;
    if request.stored.len().max(request.failed.len()).max(request.running.len()) > 2 * COPIES_MAX {
        return Err(RpcError::new(Kind::Invalid, ErrorCode::Invalid, "the request names too many copies"));
    }
    let repairs = &leadership.repairs;
    let lists = [&request.stored, &request.failed, &request.running];
    let [stored, failed, running] = lists.map(|ids| id_list::decode::<ReplicaId>(ids));
    end_copies(&cluster, &leadership, node, &stored, &failed).await?;
    repairs.renew_leases(node, &running, cluster.clock.now());
    let mut copies = Vec::new();
    if request.copies_max > 0 && !repairs.is_held() {
        let pick = pick_and_lease(&cluster, &leadership, node, &request);
        copies = repairs.pick_in_turn(&cluster.clock, pick).await.transpose()?.unwrap_or_default();
    }
    Ok(wire::LeaseCopiesReply { epoch: leadership.epoch.get(), copies })
}

/// Must run in the turn of `node`. Otherwise concurrent requests would pick the same chunks.
async fn pick_and_lease(
    cluster: &Cluster,
    leadership: &Leadership,
    node: NodeId,
    request: &wire::LeaseCopiesRequest,
) -> Result<Vec<wire::PlannedCopy>, RpcError> {
    let repairs = &leadership.repairs;
    // Check for a pause here: the background loops notice it only at their next step.
    let overview = cluster.overview.current().await?;
    if overview.repair_paused {
        return Ok(Vec::new());
    }
    if leadership.nodes.paths().is_impaired(node) {
        repairs.record_search(node, None, false, cluster.clock.now());
        return Ok(Vec::new());
    }
    let topology = leadership.nodes.with_doubtful_disks(cluster.topology.view().await?);
    let mut picks = pick_repairs(cluster, leadership, &topology, node, request).await?;
    // After a rebuild, the fragments that seem to be missing may be on disks that have yet to report.
    if overview.recovery_unconfirmed && !leadership.nodes.is_all_compared(&topology) {
        picks.retain(|pick| pick.chunk.stripe.is_none());
    }
    if picks.is_empty() && !repairs.has_ready_chunks(cluster.clock.now()) {
        let waiting = match overview.rebalance_paused {
            true => repairs.new_fragments_for(node),
            false => repairs.optional_copies_for(node),
        };
        picks = pick_moves(cluster, leadership, &topology, node, request, waiting).await?;
    }
    plan(cluster, leadership, &topology, node, picks).await
}

/// Picks the most urgent chunks for which `node` is one of the best targets.
async fn pick_repairs(
    cluster: &Cluster,
    leadership: &Leadership,
    topology: &Arc<ClusterTopology>,
    node: NodeId,
    request: &wire::LeaseCopiesRequest,
) -> Result<Vec<Pick>, RpcError> {
    let mut disks = writable_disks(leadership, topology, node);
    let paths = leadership.nodes.paths();
    let mut candidates = leadership.nodes.candidates(topology);
    candidates.retain(|candidate| !paths.is_impaired(candidate.domain.node));
    let mut left = request.bytes_max;
    let repairs = &leadership.repairs;
    let now = cluster.clock.now();
    let mut picks = Vec::new();
    let mut after = repairs.search_position(node);
    let mut looked_at = 0;
    let copies_max = COPIES_MAX.min(request.copies_max as usize);
    while picks.len() < copies_max && left > 0 && looked_at < EXAMINED_MAX {
        let first = repairs.ready_chunks(after, PAGE, now);
        let Some(last) = first.last() else {
            after = None;
            break;
        };
        after = Some(*last);
        looked_at += first.len();
        let chunks = first.iter().map(|position| position.attempt).collect();
        for (attempt, found) in read_chunks(cluster, topology, chunks).await? {
            let lacking = found.filter(|(chunk, copies, _)| redundancy::missing_copies(copies, chunk.copies) > 0);
            let Some((chunk, copies, upload)) = lacking else {
                repairs.dequeue(attempt);
                continue;
            };
            // After repeated failures, accept any target, because the best targets may be unable to fetch the chunk.
            let takes_any = repairs.count_failures(attempt) >= FAILURES_BEFORE_ANY_TARGET;
            let deficit = chunk.deficit(topology, &copies);
            let targets = connected_targets(&candidates, &paths, &chunk, &copies);
            let suits = deficit.has_source
                && chunk.may_hold(&copies, node)
                && (takes_any || chunk.is_best_target(topology, &copies, &targets, node));
            // The first chunk may exceed the byte budget; otherwise a large chunk would never be copied.
            let fits = chunk.length <= left || picks.is_empty();
            if !suits || !fits || picks.len() >= copies_max {
                continue;
            }
            let roomiest = disks.iter_mut().max_by_key(|(_, free)| **free);
            let Some((disk, free)) = roomiest.filter(|(_, free)| **free >= chunk.length) else {
                continue;
            };
            *free -= chunk.length;
            left = left.saturating_sub(chunk.length);
            picks.push(Pick { disk: *disk, chunk, copies, deficit, upload });
        }
    }
    repairs.record_search(node, after, !picks.is_empty(), now);
    Ok(picks)
}

/// The candidates that can connect to a copy of the chunk, or all if none can.
fn connected_targets<'a>(
    candidates: &'a [Candidate],
    paths: &DataPaths,
    chunk: &LiveChunk,
    copies: &[Copy],
) -> Cow<'a, [Candidate]> {
    if paths.broken.is_empty() || chunk.stripe.is_some() {
        return Cow::Borrowed(candidates);
    }
    let can_fetch = |node| {
        chunk.may_hold(copies, node) && copies.iter().any(|copy| copy.is_good() && !paths.is_broken(node, copy.node))
    };
    let connected: Vec<Candidate> = candidates.iter().filter(|it| can_fetch(it.domain.node)).cloned().collect();
    if connected.is_empty() { Cow::Borrowed(candidates) } else { Cow::Owned(connected) }
}

/// Picks among the rebalancing moves, extra replicas of hot chunks and new fragments that are `waiting` for `node`.
async fn pick_moves(
    cluster: &Cluster,
    leadership: &Leadership,
    topology: &Arc<ClusterTopology>,
    node: NodeId,
    request: &wire::LeaseCopiesRequest,
    waiting: BTreeMap<AttemptId, i64>,
) -> Result<Vec<Pick>, RpcError> {
    let mut disks = writable_disks(leadership, topology, node);
    let mut left = request.bytes_max;
    let copies_max = COPIES_MAX.min(request.copies_max as usize);
    let chunks = waiting.keys().take(copies_max).copied().collect();
    let mut picks = Vec::new();
    for (attempt, found) in read_chunks(cluster, topology, chunks).await? {
        let has_source =
            |chunk: &LiveChunk, copies: &[Copy]| copies.iter().any(Copy::is_source) || chunk.stripe.is_some();
        let Some((chunk, copies, upload)) = found.filter(|(it, all, _)| it.may_hold(all, node) && has_source(it, all))
        else {
            continue;
        };
        let disk = waiting.get(&attempt).and_then(|disk| topology.disks.get(disk)).map(|row| row.id);
        let free = disk.and_then(|disk| Some((disk, disks.get_mut(&disk)?)));
        let Some((disk, free)) = free.filter(|(_, free)| **free >= chunk.length) else {
            continue;
        };
        // The first chunk may exceed the byte budget; otherwise a large chunk would never move.
        if chunk.length > left && !picks.is_empty() {
            break;
        }
        *free -= chunk.length;
        left = left.saturating_sub(chunk.length);
        // No replica is missing, so a failed move is not retried.
        let deficit = ReplicaDeficit { missing: 0, ..chunk.deficit(topology, &copies) };
        picks.push(Pick { chunk, copies, deficit, disk, upload });
    }
    Ok(picks)
}

type ChunkLookup = (AttemptId, Option<(LiveChunk, Vec<Copy>, ClusterUploadSeq)>);

async fn read_chunks(
    cluster: &Cluster,
    topology: &Arc<ClusterTopology>,
    chunks: Vec<AttemptId>,
) -> Result<Vec<ChunkLookup>, RpcError> {
    let topology = Arc::clone(topology);
    let one = move |tables: &Connection, attempt| {
        let Some((chunk, copies)) = read_with_copies(tables, &topology, attempt)? else {
            return Ok((attempt, None));
        };
        let upload = version::find(tables, chunk.version)?.map(|version| version.number);
        Ok((attempt, Some((chunk, copies, upload.unwrap_or_default()))))
    };
    cluster.scan_local(move |tables| chunks.into_iter().map(|attempt| one(tables, attempt)).collect()).await
}

/// The disks of `node` that accept new data and are not draining, with their free bytes.
fn writable_disks(leadership: &Leadership, topology: &ClusterTopology, node: NodeId) -> BTreeMap<DiskId, u64> {
    let disks = leadership.nodes.report(node).map(|said| said.disks).unwrap_or_default();
    let writable = disks.into_iter().filter(|disk| disk.refuses_because.is_empty());
    writable
        .filter_map(|disk| Some((DiskId::try_from(disk.disk_id.as_ref()).ok()?, disk.free_bytes)))
        .filter(|(id, _)| !topology.disks_of(node).any(|row| row.id == *id && row.drain_ordered))
        .collect()
}

/// Commits the planned replicas, and returns the sources and grants that the node needs to create them.
async fn plan(
    cluster: &Cluster,
    leadership: &Leadership,
    topology: &ClusterTopology,
    node: NodeId,
    picks: Vec<Pick>,
) -> Result<Vec<wire::PlannedCopy>, RpcError> {
    if picks.is_empty() {
        return Ok(Vec::new());
    }
    let planned = picks.iter().map(|pick| log::PlannedCopy {
        attempt: pick.chunk.attempt.to_bytes().to_vec().into(),
        disk_id: pick.disk.bytes().to_vec().into(),
    });
    let command = log::BeginCopies { node_id: node.get(), copies: planned.collect() };
    let Reply::Copies(begun) = cluster.commit(leadership.epoch, C::BeginCopies(command)).await? else {
        return Ok(Vec::new());
    };
    let now = cluster.clock.now();
    let mut copies = Vec::with_capacity(picks.len());
    // Generation 0 means that the chunk changed after the leader read it. The chunk is examined again later.
    let begun = picks.into_iter().zip(begun.generations).filter(|(_, generation)| *generation > 0);
    for (pick, generation) in begun {
        let replica = ReplicaId::new(pick.chunk.attempt, Generation::new(generation));
        leadership.repairs.begin_lease(CopyOperation { replica, node, deficit: pick.deficit }, now);
        leadership.nodes.add_planned_bytes(node, pick.chunk.length, pick.chunk.length);
        copies.push(planned_copy(cluster, leadership, topology, node, replica, &pick)?);
    }
    Ok(copies)
}

fn planned_copy(
    cluster: &Cluster,
    leadership: &Leadership,
    topology: &ClusterTopology,
    node: NodeId,
    replica: ReplicaId,
    pick: &Pick,
) -> Result<wire::PlannedCopy, RpcError> {
    let keys = leadership.keys();
    let starting = || RpcError::new(Kind::Retry, ErrorCode::Starting, "the cluster has no data-plane key yet");
    let key = keys.current().ok_or_else(starting)?;
    let chunk = &pick.chunk;
    // Healthy sources come first, and sources on another disk of the same node last. Ties are broken at random to
    // spread the load.
    let mut sources: Vec<&Copy> = pick.copies.iter().filter(|copy| chunk.may_copy_from(copy)).collect();
    let is_stalled = |disk| topology.disks.get(&disk).is_some_and(|row| cluster.context.is_stalled(row.id));
    sources.sort_by_cached_key(|source| {
        (!source.is_good(), is_stalled(source.disk), source.node == node, cluster.random.number())
    });
    // Unlike a reader, a copy operation cannot renew its grant, so its grant lasts longer than a reader's. A source
    // replica may be dropped while this longer grant is still valid. The operation then uses the next source.
    let lifetime = cluster.config.timings.grant_lifetime.get() + copy::duration_max(chunk.length);
    let grant = |source: NodeId| Grant {
        operation: Operation::Copy { peer: node },
        node: source,
        attempt: chunk.attempt,
        upload: pick.upload,
        version: chunk.version,
        index: chunk.index,
        length_max: chunk.length,
        epoch: leadership.epoch,
        expires: cluster.group.now() + lifetime,
        principal: Principal::NOBODY,
        load_key: None,
    };
    let sources = sources
        .into_iter()
        .map(|source| wire::CopySource { node_id: source.node.get(), grant: grant(source.node).seal(key).into() });
    // If the chunk is in a tier, the last source is the node itself, whose data plane reads the tier.
    let from_tier = chunk
        .record
        .filter(|_| chunk.stripe.is_none())
        .map(|_| wire::CopySource { node_id: node.get(), grant: CacheRead::tier_grant(grant(node).seal(key)).into() });
    Ok(wire::PlannedCopy {
        replica: replica.to_bytes().to_vec().into(),
        disk_id: pick.disk.bytes().to_vec().into(),
        upload_number: pick.upload.get(),
        version: chunk.version.get(),
        index: chunk.index,
        length: chunk.length,
        digest: chunk.digest.bytes().to_vec().into(),
        sources: sources.chain(from_tier).collect(),
        has_stripe: chunk.stripe.is_some(),
    })
}
