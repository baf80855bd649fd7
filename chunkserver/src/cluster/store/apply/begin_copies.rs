//! Plans new replicas on the disks of one node. Returns the generation of each replica, or 0 if the current state no
//! longer allows that replica.
//!
//! Invariant (P7): every new replica gets a generation that is higher than all earlier ones, so that an order to drop
//! an earlier replica never affects the new one.

use common::ids::{AttemptId, DiskId, Generation, NodeId};
use common::lifecycle::Replica;
use proto::cluster_log::v1 as log;
use proto::erasure::Fragment;
use raft_server::row::amount;

use super::ApplyContext;
use crate::cluster::core::redundancy;
use crate::cluster::store::replica::{self, ReplicaRow, Role};
use crate::cluster::store::stripe::Stripe;
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::store::{chunk, counter, disk};

pub(super) fn apply(at: ApplyContext<'_>, command: &log::BeginCopies) -> rusqlite::Result<log::CopiesReply> {
    let topology = ClusterTopology::read(at.tables)?;
    let node = NodeId::new(command.node_id);
    let begin = |copy| Ok(begin(at, &topology, node, copy)?.map_or(0, Generation::get));
    Ok(log::CopiesReply { generations: command.copies.iter().map(begin).collect::<rusqlite::Result<_>>()? })
}

fn begin(
    at: ApplyContext<'_>,
    topology: &ClusterTopology,
    node: NodeId,
    copy: &log::PlannedCopy,
) -> rusqlite::Result<Option<Generation>> {
    let (Ok(attempt), Ok(disk_id)) =
        (AttemptId::try_from(copy.attempt.as_ref()), DiskId::try_from(copy.disk_id.as_ref()))
    else {
        return Ok(None);
    };
    let Some(chunk) = chunk::find(at.tables, attempt)?.filter(|chunk| chunk.state.may_be_named()) else {
        return Ok(None);
    };
    let copies = topology.copies(&replica::of_attempt(at.tables, attempt)?);
    let has_sibling = match Fragment::from_id(attempt) {
        Some(it) => Stripe::read(at.tables, attempt)?
            .is_none_or(|stripe| stripe.copies(topology).siblings(it.number).contains(&node)),
        None => false,
    };
    let may_begin = topology.accepts_copies(node) && redundancy::may_hold(&copies, node) && !has_sibling;
    let stays = |disk: &i64| topology.disks.get(disk).is_some_and(|row| !row.drain_ordered);
    let Some(disk) = disk::find_undrained(at.tables, node, disk_id)?.filter(|disk| may_begin && stays(disk)) else {
        return Ok(None);
    };
    let generation = Generation::new(Generation::FIRST.get() + counter::GENERATION.next(at.tables)?);
    let row = ReplicaRow { attempt, disk, generation, state: Replica::Writing, role: Role::Whole };
    replica::insert_all(at.tables, &[row])?;
    disk::adjust_counters(at.tables, disk, 1, amount(chunk.length)?)?;
    Ok(Some(generation))
}
