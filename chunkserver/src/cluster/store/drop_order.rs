//! Rows of drop orders: one per replica to drop, kept until its node reports the tombstone.
//!
//! Invariant (P6): a surplus copy is checked again when its order is due. If the chunk has too few other copies by
//! then, the copy is kept and can serve as a source for new ones.

use std::collections::BTreeSet;

use common::ids::{AttemptId, Generation, NodeId, ReplicaId};
use common::time::ClusterTime;
use raft_server::row::{self, sql};
use rusqlite::{Connection, Params, params};

use super::replica::{self, ReplicaRow};
use super::safeguard::{self, Target};
use super::stripe::lacks_fragments;
use super::topology::ClusterTopology;
use super::{chunk, disk};
use crate::cluster::core::redundancy::has_enough;

/// Why a replica must be dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Reason {
    /// Its chunk is doomed, or the replica was never completed.
    Useless,
    /// Its chunk has enough other replicas.
    Surplus,
}

/// Returns the replicas that `node` must drop at `now`. Useless replicas are always included. Surplus replicas are
/// included only if `surplus` provides the current topology. Every disk gets an equal share of `limit`, so that a stuck
/// disk does not block the others.
pub(crate) fn due(
    tables: &Connection,
    node: NodeId,
    surplus: Option<&ClusterTopology>,
    now: ClusterTime,
    limit: u32,
) -> rusqlite::Result<Vec<ReplicaId>> {
    if !safeguard::allows(tables, Target::Replicas(node))? {
        return Ok(Vec::new());
    }
    let disks = disk::of_node(tables, node)?;
    let share = limit / u32::try_from(disks.len()).unwrap_or(u32::MAX).max(1);
    let mut due = Vec::new();
    for disk in disks {
        let of = |reason: Reason| {
            let query = "SELECT attempt, generation FROM drops WHERE disk = ?1 AND surplus = ?2 AND due_millis <= ?3
                         ORDER BY due_millis, attempt, generation LIMIT ?4";
            query_replicas(tables, query, params![disk, reason == Reason::Surplus, sql(now), share.max(1)])
        };
        due.extend(of(Reason::Useless)?);
        if let Some(topology) = surplus {
            for replica in of(Reason::Surplus)? {
                let chunk = chunk::find(tables, replica.attempt())?;
                let copies = topology.copies(&replica::of_attempt(tables, replica.attempt())?);
                if chunk.is_none_or(|chunk| has_enough(&copies, topology.attainable_copies(chunk.copies)))
                    && !lacks_fragments(tables, topology, replica.attempt())?
                {
                    due.push(replica);
                }
            }
        }
    }
    Ok(due)
}

/// Whether any node has something to drop, now or later.
pub(super) fn exists(tables: &Connection) -> rusqlite::Result<bool> {
    tables.prepare_cached("SELECT 1 FROM drops LIMIT 1")?.exists([])
}

/// Whether the replica has an order with [`Reason::Useless`].
pub(super) fn is_useless(tables: &Connection, of: &ReplicaRow) -> rusqlite::Result<bool> {
    let query = "SELECT 1 FROM drops WHERE disk = ?1 AND attempt = ?2 AND generation = ?3 AND NOT surplus";
    tables.prepare_cached(query)?.exists(params![of.disk, sql(of.attempt), sql(of.generation)])
}

/// Returns the `attempts` that `node` may drop because no version references them. Returns an empty list while
/// reclamation is suspended on `node`.
pub(crate) fn unreferenced(
    tables: &Connection,
    node: NodeId,
    attempts: &BTreeSet<AttemptId>,
) -> rusqlite::Result<Vec<AttemptId>> {
    if attempts.is_empty() || !safeguard::allows(tables, Target::Replicas(node))? {
        return Ok(Vec::new());
    }
    let named = chunk::versions_of(tables, attempts)?;
    Ok(attempts.iter().copied().filter(|attempt| !named.contains_key(attempt)).collect())
}

/// Runs a query for attempts and generations.
fn query_replicas(tables: &Connection, query: &str, parameters: impl Params) -> rusqlite::Result<Vec<ReplicaId>> {
    let found: Vec<(AttemptId, Generation)> = row::all(tables, query, parameters)?;
    Ok(found.into_iter().map(|(attempt, generation)| ReplicaId::new(attempt, generation)).collect())
}

/// Orders the drop of a replica. A later order replaces an earlier one, so that a surplus copy becomes `Useless` when
/// its chunk is doomed.
pub(super) fn add(tables: &Connection, of: &ReplicaRow, reason: Reason, due: ClusterTime) -> rusqlite::Result<()> {
    let statement = "INSERT OR REPLACE INTO drops (disk, attempt, generation, due_millis, surplus)
                     VALUES (?1, ?2, ?3, ?4, ?5)";
    let is_surplus = reason == Reason::Surplus;
    row::execute(tables, statement, params![of.disk, sql(of.attempt), sql(of.generation), sql(due), is_surplus])
}
