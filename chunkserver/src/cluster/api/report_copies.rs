//! `ReportCopies`: readers report replicas that they could not read. The leader orders the owning nodes to verify those
//! replicas.
//!
//! Invariant (P9): a report changes nothing in the log. A replica counts as damaged only if its node detects the
//! damage. The node then reports the damage in its heartbeat, as it does after any other read. A caller can report a
//! replica only with a grant to read that replica.

use std::sync::Arc;

use common::error::Kind;
use common::ids::{NodeId, ReplicaId};
use common::lifecycle::Replica;
use proto::bulk::grant::{self, DataPlaneKeys, Grant, Operation};
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as wire;

use crate::cluster::Cluster;
use crate::cluster::leadership::Leadership;
use crate::cluster::store::replica;

/// Limit on the grants in one request.
const GRANTS_MAX: usize = 64;

pub(super) async fn report_copies(
    cluster: Arc<Cluster>,
    request: wire::ReportCopiesRequest,
) -> Result<wire::ReportCopiesReply, RpcError> {
    let leadership = cluster.require_leadership()?;
    if request.read_grants.len() > GRANTS_MAX {
        return Err(RpcError::new(Kind::Invalid, ErrorCode::Invalid, "the report names too many copies"));
    }
    let (keys, now) = (leadership.keys(), cluster.clock.now());
    let mut refusal = Some(grant::Error::Invalid);
    for sealed in &request.read_grants {
        match verify_grant(&cluster, &keys, sealed) {
            Ok(read) => {
                refusal = None;
                let (user, node, attempt) = (read.principal.user, read.node, read.attempt);
                if leadership.repairs.add_reader_report(user, node, attempt, now) {
                    tracing::info!(%user, %node, %attempt, "a reader could not read a copy; asking its node to verify it");
                }
            }
            Err(error) => refusal = refusal.map(|_| error),
        }
    }
    match refusal {
        None => Ok(wire::ReportCopiesReply {}),
        Some(error) => Err(RpcError::new(error.kind(), error.code(), error.to_string())),
    }
}

/// Verifies a read grant, whichever node it was issued for.
fn verify_grant(cluster: &Cluster, keys: &DataPlaneKeys, sealed: &[u8]) -> Result<Grant, grant::Error> {
    let grant = Grant::open_anywhere(sealed, keys, cluster.context.now())?;
    match cluster.names.has_ended(&grant.principal) {
        _ if grant.operation != Operation::Read => Err(grant::Error::Invalid),
        Some(false) => Ok(grant),
        Some(true) => Err(grant::Error::Revoked),
        None => Err(grant::Error::UnknownKey),
    }
}

/// Returns the replicas that `node` must verify: those that readers reported and that the log records as stored on
/// `node`.
pub(super) async fn replicas_to_verify(
    cluster: &Cluster,
    leadership: &Leadership,
    node: NodeId,
) -> Result<Vec<ReplicaId>, RpcError> {
    let due = leadership.repairs.due_reader_reports(node);
    if due.is_empty() {
        return Ok(Vec::new());
    }
    let topology = cluster.topology.view().await?;
    let asked = due.clone();
    let rows = cluster.read_local(move |tables| {
        asked.iter().map(|attempt| replica::of_attempt(tables, *attempt)).collect::<rusqlite::Result<Vec<_>>>()
    });
    let here = |disk: i64| topology.disks.get(&disk).is_some_and(|disk| disk.node == node);
    let counting = rows.await?.into_iter().flatten().filter(|row| row.state == Replica::Stored && here(row.disk));
    let replicas: Vec<ReplicaId> = counting.map(|row| row.id()).collect();
    // Forget reports of replicas that the log does not record as stored on `node`: the reader may have used an outdated
    // manifest.
    let is_settled = |attempt: &_| replicas.iter().all(|replica| replica.attempt() != *attempt);
    for attempt in due.into_iter().filter(is_settled) {
        leadership.repairs.forget_reader_report(node, attempt);
    }
    Ok(replicas)
}
