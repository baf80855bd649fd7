//! Operations on the replicas of individual chunks: counting the missing ones (the deficit), ending a copy operation,
//! and recording a lost replica.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use common::ids::{AttemptId, NodeId, ReplicaId};
use common::lifecycle::Replica;
use prost::bytes::Bytes;
use proto::cluster_log::v1::{EndCopies, Seal, SealedChunk, SuspectReplicas};
use proto::cluster_log::v1::{command::Command, reply::Reply};
use proto::erasure::{Fragment, chunk_of};
use proto::error::RpcError;
use rusqlite::Connection;

use super::damage_log::{ChunkDamage, FINDINGS_MAX};
use super::queue::{ChunkDeficit, ReplicaDeficit};
use crate::cluster::Cluster;
use crate::cluster::core::balance::ChunkCopies;
use crate::cluster::core::copy_sets::{Domain, count_siblings};
use crate::cluster::core::placement::Candidate;
use crate::cluster::core::redundancy::{self, Copy};
use crate::cluster::core::stripe::StripeCopies;
use crate::cluster::leadership::Leadership;
use crate::cluster::store::chunk::{self, ChunkRow};
use crate::cluster::store::stripe::Stripe;
use crate::cluster::store::tiering::chunks::TierChunk;
use crate::cluster::store::topology::{ClusterTopology, domain};
use crate::cluster::store::{manifest, replica, tiering};
use crate::id_list;

/// Commits the results of the copy operations that `node` has ended, successfully or not.
pub(crate) async fn end_copies(
    cluster: &Cluster,
    leadership: &Leadership,
    node: NodeId,
    stored: &[ReplicaId],
    failed: &[ReplicaId],
) -> Result<(), RpcError> {
    if stored.is_empty() && failed.is_empty() {
        return Ok(());
    }
    let ids = |copies: &[ReplicaId]| id_list::encode(copies.iter().map(|copy| copy.to_bytes()));
    let command = EndCopies { node_id: node.get(), stored: ids(stored), failed: ids(failed) };
    cluster.commit(leadership.epoch, Command::EndCopies(command)).await?;
    leadership.repairs.end_leases(node, stored, failed, cluster.clock.now());
    Ok(())
}

/// Records in the log that replicas on the node `node_id` are damaged or have vanished. Returns whether any of them
/// counted towards the replication factor until now.
pub(crate) async fn suspect_copies(
    cluster: &Cluster,
    leadership: &Leadership,
    node_id: u64,
    replicas: &[Bytes],
) -> Result<bool, RpcError> {
    let command = SuspectReplicas { node_id, replicas: replicas.to_vec() };
    let reply = cluster.commit(leadership.epoch, Command::SuspectReplicas(command)).await?;
    let lost = reply != Reply::Rows(0);
    if lost {
        leadership.repairs.request_survey();
        // Refresh now, because repair may replace the copy before the next status report.
        refresh_damage_log(cluster, leadership).await?;
    }
    Ok(lost)
}

/// Updates the list of damaged copies from the tables. Runs no query of its own while nothing is damaged.
pub(crate) async fn refresh_damage_log(cluster: &Cluster, leadership: &Leadership) -> Result<(), RpcError> {
    let mut attempts = leadership.repairs.unrepaired_damage();
    if attempts.is_empty() && !cluster.overview.current().await?.has_damaged_replicas {
        return Ok(());
    }
    let topology = cluster.topology.view().await?;
    let read = move |tables: &Connection| -> rusqlite::Result<BTreeMap<AttemptId, Option<ChunkDamage>>> {
        // Read one more than the limit, so that the list can detect that it is incomplete.
        attempts.extend(replica::attempts_damaged(tables, None, FINDINGS_MAX + 1)?);
        attempts.into_iter().map(|attempt| Ok((attempt, damage_of(tables, &topology, attempt)?))).collect()
    };
    let chunks = cluster.read_local(read).await?;
    leadership.repairs.record_damage(chunks, cluster.clock.now());
    Ok(())
}

fn damage_of(
    tables: &Connection,
    topology: &ClusterTopology,
    attempt: AttemptId,
) -> rusqlite::Result<Option<ChunkDamage>> {
    let Some((chunk, copies)) = read_with_copies(tables, topology, attempt)? else {
        return Ok(None);
    };
    let suspects = copies.iter().filter(|copy| copy.state == Replica::Suspect);
    Ok(Some(ChunkDamage {
        version: manifest::newest_holder(tables, &ChunkRow { attempt: chunk_of(attempt), ..*chunk })?,
        index: chunk.index,
        suspects: suspects.map(|copy| (copy.disk, copy.generation)).collect(),
        is_repaired: redundancy::has_enough(&copies, topology.attainable_copies(chunk.copies)),
    }))
}

/// A chunk or a fragment that repair must keep at its replication factor.
pub(crate) struct LiveChunk {
    row: ChunkRow,
    /// The chunk's record in a tier, if it has one.
    pub(crate) record: Option<TierChunk>,
    pub(crate) stripe: Option<StripeCopies>,
    /// For a fragment, where the other fragments of its chunk are.
    pub(crate) siblings: Vec<Domain>,
}

impl Deref for LiveChunk {
    type Target = ChunkRow;

    fn deref(&self) -> &ChunkRow {
        &self.row
    }
}

impl LiveChunk {
    /// Like [`deficit`], but the chunk's copy in a tier (its record) is a source too. A chunk with an intact record is
    /// not at risk. A stripe counts as the number of replicas that would be equally safe.
    pub(crate) fn deficit(&self, topology: &ClusterTopology, copies: &[Copy]) -> ReplicaDeficit {
        let mut local = deficit(topology, copies, self.copies, self.length);
        if let Some(stripe) = &self.stripe {
            local.copies = stripe.equivalent_copies();
            local.has_source |= stripe.has_source();
            local.places = topology.eligible_nodes().filter(|node| self.may_hold(copies, *node)).count() as u32;
            if stripe.is_coded {
                local.wanted = stripe.code.parity() + 1;
            }
        }
        let safe = if self.record.is_some_and(|record| !record.damaged) { local.wanted.clamp(1, 2) } else { 0 };
        ReplicaDeficit {
            copies: local.copies.max(safe),
            has_source: local.has_source || self.record.is_some(),
            needs_tier: local.copies == 0 && self.record.is_some(),
            ..local
        }
    }

    /// The deficit for the repair queue. A fragment has few possible nodes, and must not hold up other work while all
    /// of them are `full`.
    pub(crate) fn queued_deficit(
        &self,
        topology: &ClusterTopology,
        copies: &[Copy],
        full: &BTreeSet<NodeId>,
    ) -> ReplicaDeficit {
        let mut deficit = self.deficit(topology, copies);
        if self.is_fragment() && deficit.copies > 0 {
            let with_room = topology.eligible_nodes().filter(|node| !full.contains(node));
            deficit.places = with_room.filter(|node| self.may_hold(copies, *node)).count() as u32;
        }
        deficit
    }

    /// Whether `copy` may be copied as it is. A fragment has no digest, and a leaving one may have failed verification.
    pub(crate) fn may_copy_from(&self, copy: &Copy) -> bool {
        copy.is_source() && !(self.is_fragment() && copy.state == Replica::Leaving)
    }

    fn is_fragment(&self) -> bool {
        Fragment::from_id(self.attempt).is_some()
    }

    pub(crate) fn may_hold(&self, copies: &[Copy], node: NodeId) -> bool {
        redundancy::may_hold(copies, node) && self.siblings.iter().all(|sibling| sibling.node != node)
    }

    /// See [`redundancy::is_best_target`]. A fragment goes to the failure domains with the fewest siblings.
    pub(crate) fn is_best_target(
        &self,
        topology: &ClusterTopology,
        copies: &[Copy],
        candidates: &[Candidate],
        node: NodeId,
    ) -> bool {
        if self.siblings.is_empty() {
            let domain = |node| topology.nodes.get(&node).map(domain);
            return redundancy::is_best_target(node, copies, self.length, candidates, topology.copy_sets(), domain);
        }
        let possible =
            candidates.iter().filter(|it| it.free_bytes >= self.length && self.may_hold(copies, it.domain.node));
        let best = possible.min_by_key(|it| (count_siblings(&it.domain, &self.siblings), it.domain.node != node));
        best.is_some_and(|best| best.domain.node == node)
    }

    pub(crate) fn with_copies<'a>(&'a self, copies: &'a [Copy]) -> ChunkCopies<'a> {
        ChunkCopies { copies, wanted: self.copies, length: self.length, siblings: &self.siblings }
    }
}

/// Returns a chunk with its copies, or `None` if it is doomed, deleted, or damaged and no longer needed.
pub(crate) fn read_with_copies(
    tables: &Connection,
    topology: &ClusterTopology,
    attempt: AttemptId,
) -> rusqlite::Result<Option<(LiveChunk, Vec<Copy>)>> {
    let Some(row) = chunk::find(tables, attempt)?.filter(|chunk| chunk.state.may_be_named()) else { return Ok(None) };
    let stripe = Stripe::read(tables, attempt)?.map(|stripe| stripe.copies(topology));
    if row.is_obsolete_damage() && stripe.as_ref().is_none_or(|stripe| stripe.equivalent_copies() == 0) {
        return Ok(None);
    }
    let siblings = Fragment::from_id(attempt).zip(stripe.as_ref()).map(|(it, stripe)| stripe.siblings(it.number));
    let record = tiering::chunks::find_with_record(tables, chunk_of(attempt))?;
    let chunk = LiveChunk { row, record, stripe, siblings: topology.domains_of(siblings.into_iter().flatten()) };
    Ok(Some((chunk, topology.copies(&replica::of_attempt(tables, attempt)?))))
}

/// Returns the deficit of a chunk of `length` bytes with replication factor `wanted`.
pub(crate) fn deficit(topology: &ClusterTopology, copies: &[Copy], wanted: u32, length: u64) -> ReplicaDeficit {
    let good: BTreeSet<NodeId> = copies.iter().filter(|copy| copy.is_good()).map(|copy| copy.node).collect();
    let places = topology.eligible_nodes().filter(|node| redundancy::may_hold(copies, *node)).count();
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    ReplicaDeficit {
        copies: count(good.len()),
        has_source: copies.iter().any(Copy::is_source),
        needs_tier: false,
        wanted,
        missing: redundancy::missing_copies(copies, wanted),
        places: count(places),
        length,
    }
}

/// Returns the deficits of the chunks in `seal`. An upload writes at most two copies, whatever its bucket's replication
/// factor.
pub(crate) fn deficits_of(topology: &ClusterTopology, seal: &Seal) -> Vec<ChunkDeficit> {
    let deficit_of = |chunk: &SealedChunk| {
        let copies: Vec<Copy> = chunk.copies.iter().map(|copy| Copy::sound(0, NodeId::new(copy.node_id))).collect();
        let deficit = deficit(topology, &copies, seal.copies, chunk.length);
        let attempt = AttemptId::try_from(chunk.attempt.as_ref()).ok()?;
        (deficit.missing > 0).then_some(ChunkDeficit { attempt, deficit })
    };
    // The seal lists no copies for chunks kept from a base version. The repair scan (survey) finds their deficits.
    seal.chunks.iter().filter(|chunk| !chunk.copies.is_empty()).filter_map(deficit_of).collect()
}
