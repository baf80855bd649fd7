//! Manifests: the chunks of each version in order, and the locations of each chunk's replicas.

use std::collections::BTreeSet;

use common::ids::{AttemptId, Digest, NodeId, VersionId};
use common::time::ClusterTime;
use raft_server::row::{self, sql};
use rusqlite::{Connection, params};

use super::chunk::{self, ChunkRow};
use super::replica::ReplicaRow;
use super::stripe::Stripe;
use super::topology::ClusterTopology;
use super::version::VersionRow;
use super::{replica, tiering, version};
use crate::cluster::core::durability::Spread;

raft_server::row! {
    pub(super) struct ManifestRow in manifest {
        pub(super) version: VersionId,
        pub(super) index: u32 = idx,
        pub(super) attempt: AttemptId,
        /// Whether the chunk was written for another version.
        pub(super) shared: bool,
    }
}

/// One chunk of a manifest with its copies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PlacedChunk {
    pub(crate) chunk: ChunkRow,
    /// In order of their disks and generations.
    pub(crate) replicas: Vec<ReplicaRow>,
    /// Whether a tier has a record of the chunk.
    pub(crate) is_in_tier: bool,
    pub(crate) stripe: Option<Box<Stripe>>,
}

impl PlacedChunk {
    pub(crate) fn load(tables: &Connection, chunk: ChunkRow) -> rusqlite::Result<Self> {
        let is_in_tier = tiering::chunks::find_with_record(tables, chunk.attempt)?.is_some();
        let stripe = Stripe::read(tables, chunk.attempt)?.map(Box::new);
        Ok(Self { chunk, replicas: replica::of_attempt(tables, chunk.attempt)?, is_in_tier, stripe })
    }

    /// Reads the mutable fields from the tables again.
    pub(crate) fn refreshed(&self, tables: &Connection) -> rusqlite::Result<Self> {
        let mut placed = Self::load(tables, self.chunk)?;
        if [&placed, self].iter().any(|it| it.is_in_tier || it.stripe.is_some()) {
            placed.chunk = chunk::find(tables, self.chunk.attempt)?.unwrap_or(self.chunk);
        }
        Ok(placed)
    }
}

/// Returns at most `limit` chunks of `version`, from index `first`, in order.
pub(crate) fn placed_chunks(
    tables: &Connection,
    version: VersionId,
    first: u32,
    limit: u32,
) -> rusqlite::Result<Vec<PlacedChunk>> {
    let query = "SELECT * FROM (SELECT version AS holder, idx AS place, attempt AS named FROM manifest)
                 JOIN chunks ON attempt = named WHERE holder = ?1 AND place >= ?2 ORDER BY place LIMIT ?3";
    row::all(tables, query, params![sql(version), first, limit])?
        .into_iter()
        .map(|chunk| PlacedChunk::load(tables, chunk))
        .collect()
}

/// Returns the first `limit` chunks of `version` that were not moved to a tier.
pub(super) fn chunks_on_disks(
    tables: &Connection,
    version: VersionId,
    limit: u32,
) -> rusqlite::Result<Vec<PlacedChunk>> {
    let query = "SELECT m.attempt FROM manifest m WHERE m.version = ?1
                 AND NOT EXISTS (SELECT 1 FROM tier_chunks t WHERE t.attempt = m.attempt AND t.moved)
                 ORDER BY m.idx LIMIT ?2";
    let mut chunks = Vec::new();
    for attempt in row::all(tables, query, params![sql(version), limit])? {
        if let Some(row) = chunk::find(tables, attempt)? {
            chunks.push(PlacedChunk::load(tables, row)?);
        }
    }
    Ok(chunks)
}

/// A version with the length and the digest of each of its chunks.
pub(crate) struct ChunkList {
    pub(crate) version: VersionRow,
    pub(crate) chunks: Vec<(u64, Digest)>,
}

/// Returns `None` unless the version `id` holds all its chunks.
pub(crate) fn chunk_list(tables: &Connection, id: VersionId) -> rusqlite::Result<Option<ChunkList>> {
    let Some(version) = version::find(tables, id)?.filter(|row| row.state.holds_chunks()) else { return Ok(None) };
    let query = "SELECT c.length, c.digest FROM manifest m CROSS JOIN chunks c ON c.attempt = m.attempt
                 WHERE m.version = ?1 ORDER BY m.idx";
    let chunks: Vec<_> = row::all(tables, query, [sql(id)])?;
    Ok((chunks.len() == version.chunk_count as usize).then_some(ChunkList { version, chunks }))
}

/// Returns the indices and attempts of at most `limit` chunks of `version`, from index `first`, in order.
pub(super) fn attempts(
    tables: &Connection,
    version: VersionId,
    first: u32,
    limit: u32,
) -> rusqlite::Result<Vec<(u32, AttemptId)>> {
    let query = "SELECT idx, attempt FROM manifest WHERE version = ?1 AND idx >= ?2 ORDER BY idx LIMIT ?3";
    row::all(tables, query, params![sql(version), first, limit])
}

/// Returns the manifest rows after the given position, each with a flag that says whether its chunk is missing.
pub(crate) fn check_chunks_exist(
    tables: &Connection,
    (version, index): (VersionId, u32),
    limit: u32,
) -> rusqlite::Result<Vec<(VersionId, u32, bool)>> {
    let query = "SELECT m.version, m.idx, c.attempt IS NULL FROM manifest m LEFT JOIN chunks c ON c.attempt = m.attempt
                 WHERE (m.version, m.idx) > (?1, ?2) ORDER BY m.version, m.idx LIMIT ?3";
    row::all(tables, query, params![sql(version), index, limit])
}

/// Returns the versions that hold any of `chunks`, sorted. Stops after about `limit` versions.
pub(crate) fn holders_of(
    tables: &Connection,
    chunks: &[AttemptId],
    limit: usize,
) -> rusqlite::Result<BTreeSet<VersionId>> {
    let mut holders = BTreeSet::new();
    for attempt in chunks.iter().copied() {
        let Some(chunk) = chunk::find(tables, attempt)?.filter(|_| holders.len() < limit) else {
            continue;
        };
        for (version, _) in references_to(tables, &chunk)? {
            if version::holds_chunks(tables, version)? {
                holders.insert(version);
            }
        }
    }
    Ok(holders)
}

/// Returns how the stored copies of the chunks of `version` are distributed over the nodes.
pub(crate) fn spread(tables: &Connection, version: VersionId) -> rusqlite::Result<Spread> {
    let query = "SELECT m.attempt, d.node_id FROM manifest m
                 LEFT JOIN replicas r ON r.attempt = m.attempt AND r.state = 2 LEFT JOIN disks d ON d.disk = r.disk
                 WHERE m.version = ?1 ORDER BY m.idx";
    let copies: Vec<(AttemptId, Option<NodeId>)> = row::all(tables, query, [sql(version)])?;
    let (mut spread, topology) = (Spread::new(), ClusterTopology::read(tables)?);
    for chunk in copies.chunk_by(|(one, _), (next, _)| one == next) {
        let nodes = match chunk {
            [(attempt, None)] => Stripe::read(tables, *attempt)?
                .map(|it| it.receipt_nodes(&topology, |copy| copy.state.counts()))
                .unwrap_or_default(),
            _ => chunk.iter().filter_map(|(_, node)| *node).collect(),
        };
        *spread.entry(nodes.into_iter().collect()).or_default() += 1;
    }
    Ok(spread)
}

/// Returns every version whose manifest lists the chunk, with the chunk's index in that manifest. This covers the
/// version that the chunk was written for and any versions that share the chunk.
pub(super) fn references_to(tables: &Connection, chunk: &ChunkRow) -> rusqlite::Result<Vec<(VersionId, u32)>> {
    let query = "SELECT version, idx FROM manifest WHERE version = ?1 AND idx = ?2 AND attempt = ?3
                 UNION SELECT version, idx FROM manifest WHERE shared = 1 AND attempt = ?3 ORDER BY 1, 2";
    row::all(tables, query, params![sql(chunk.version), chunk.index, sql(chunk.attempt)])
}

/// The newest version that holds `chunk` and has a replication factor of at least `copies_min`. Thousands of versions
/// can hold a chunk of a frequently updated file, so the search stops at the first match.
fn find_holder(tables: &Connection, chunk: &ChunkRow, copies_min: u32) -> rusqlite::Result<Option<VersionRow>> {
    let keeping = "SELECT * FROM (SELECT version AS holder FROM manifest WHERE shared = 1 AND attempt = ?1)
                   CROSS JOIN versions ON version = holder WHERE state IN (1, 2, 4) AND copies >= ?2
                   ORDER BY holder DESC LIMIT 1";
    if let Some(row) = row::first(tables, keeping, params![sql(chunk.attempt), copies_min])? {
        return Ok(Some(row));
    }
    Ok(version::find(tables, chunk.version)?.filter(|row| row.state.holds_chunks() && row.copies >= copies_min))
}

/// Whether `chunk` is in the manifest of a sealed, published or trashed version. Such a version *holds* the chunk.
pub(super) fn is_held(tables: &Connection, chunk: &ChunkRow) -> rusqlite::Result<bool> {
    Ok(find_holder(tables, chunk, 0)?.is_some())
}

/// The newest version that holds `chunk`, or else the newest whose manifest lists it. Use the result instead of
/// `chunk.version` to look up the chunk's file: a shared chunk can outlive the row of its original version.
pub(crate) fn newest_holder(tables: &Connection, chunk: &ChunkRow) -> rusqlite::Result<VersionId> {
    match find_holder(tables, chunk, 0)? {
        Some(row) => Ok(row.version),
        None => Ok(references_to(tables, chunk)?.last().map_or(chunk.version, |(version, _)| *version)),
    }
}

/// The highest replication factor of the versions that hold `chunk`; `None` if none holds it.
pub(super) fn copies_wanted(tables: &Connection, chunk: &ChunkRow) -> rusqlite::Result<Option<u32>> {
    let mut copies = None;
    while let Some(row) = find_holder(tables, chunk, copies.map_or(0, |copies| copies + 1))? {
        copies = Some(row.copies);
        // No holder has a replication factor above `chunk.copies`, unless the chunk needs no replicas.
        if row.copies == chunk.copies || row.copies >= proto::COPIES_MAX {
            break;
        }
    }
    Ok(copies)
}

/// Sets a chunk's replication factor to the maximum over the versions that still hold it. Called when a version has
/// released the chunk.
pub(super) fn recompute_copies(tables: &Connection, chunk: &ChunkRow) -> rusqlite::Result<()> {
    if chunk.needs_replicas()
        && let Some(copies) = copies_wanted(tables, chunk)?.filter(|copies| *copies != chunk.copies)
    {
        chunk::set_copies(tables, chunk, copies)?;
    }
    Ok(())
}

/// Removes a chunk from a manifest. Returns how many versions lost their last chunk.
pub(super) fn remove(tables: &Connection, version: VersionId, index: u32, now: ClusterTime) -> rusqlite::Result<u32> {
    row::execute(tables, "DELETE FROM manifest WHERE version = ?1 AND idx = ?2", params![sql(version), index])?;
    version::end_if_empty(tables, version, now)
}
