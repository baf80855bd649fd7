//! Records replicas and fragments whose log entries were lost in a rebuild of the group. Repair, rebalancing or a
//! conversion wrote them, and they may be the last copies of their chunks.

use common::ids::{AttemptId, DiskId, Generation, NodeId, ReplicaId};
use common::lifecycle::Replica;
use proto::cluster_log::v1 as log;
use proto::erasure::{Fragment, chunk_of};
use raft_server::recovery;
use raft_server::row::{NUMBER_MAX, amount};

use super::ApplyContext;
use super::convert_chunks::{add_fragments, doom_fragments, fragment_rows, rely_on_fragments, rely_on_replicas};
use crate::cluster::store::replica::{self, ReplicaRow, Role};
use crate::cluster::store::stripe::{self, StoredCode, Stripe, StripeRow};
use crate::cluster::store::{chunk, disk, manifest, tiering, upgrade};
use crate::id_list;

pub(super) fn apply(at: ApplyContext<'_>, command: &log::AdoptReplicas) -> rusqlite::Result<()> {
    let copies = id_list::decode::<ReplicaId>(&command.replicas);
    copies.into_iter().try_for_each(|copy| adopt(at, command.node_id, &command.disk_id, copy))
}

pub(super) fn adopt(at: ApplyContext<'_>, node_id: u64, disk_id: &[u8], copy: ReplicaId) -> rusqlite::Result<()> {
    let (tables, node) = (at.tables, NodeId::new(node_id.min(NUMBER_MAX)));
    let (attempt, generation) = (copy.attempt(), copy.generation());
    let Some(disk) = DiskId::try_from(disk_id).map_or(Ok(None), |id| disk::find_present(tables, node, id))? else {
        return Ok(());
    };
    if generation.get() >= recovery::end_of_lost_ids(tables)? || replica::at_node(tables, node, copy)?.is_some() {
        return Ok(());
    }
    if let Some(fragment) = Fragment::from_id(attempt) {
        adopt_code(at, fragment, generation)?;
    } else if let Some(row) = stripe::find(tables, attempt)?.filter(StripeRow::is_coded) {
        // The chunk may have been converted back.
        rely_on_replicas(tables, row)?;
    }
    if let Some(chunk) = chunk::find(tables, attempt)?.filter(|chunk| chunk.state.may_be_named()) {
        let row = ReplicaRow { attempt, disk, generation, state: Replica::Stored, role: Role::Whole };
        replica::insert_all(tables, &[row])?;
        disk::adjust_counters(tables, disk, 1, amount(chunk.length)?)?;
        chunk::adjust_stored_count(tables, &chunk, 1)?;
    }
    recognize_coded(at, chunk_of(attempt))
}

/// Gives the chunk of `fragment` the rows for that code. A chunk has one code at a time, and generations only grow, so
/// the code of the newest fragment is the one in use.
fn adopt_code(at: ApplyContext<'_>, fragment: Fragment, generation: Generation) -> rusqlite::Result<()> {
    let tables = at.tables;
    let stays = |known: Stripe| {
        known.code == fragment.code || known.fragments.iter().flatten().any(|row| row.generation > generation)
    };
    if upgrade::is_below(tables, upgrade::ERASURE)? || Stripe::read(tables, fragment.chunk)?.is_some_and(stays) {
        return Ok(());
    }
    let Some(chunk) = chunk::find(tables, fragment.chunk)?.filter(|chunk| chunk.state.may_be_named()) else {
        return Ok(());
    };
    if let Some(row) = stripe::find(tables, chunk.attempt)? {
        if row.is_coded() {
            rely_on_replicas(tables, row)?;
        }
        doom_fragments(at, row, at.now)?;
    }
    // The chunk keeps this code until its policy has been fetched again.
    tiering::queue::add(tables, manifest::newest_holder(tables, &chunk)?)?;
    add_fragments(
        tables,
        StripeRow { wanted: StoredCode(Some(fragment.code)), ..StripeRow::replicated(&chunk) },
        fragment.code,
    )
}

/// After a rebuild, records a chunk as coded once its replicas have turned out to be gone and K fragments were found.
/// Otherwise repair would decode every chunk that was coded since the backup, which may not fit on the disks.
pub(super) fn recognize_coded(at: ApplyContext<'_>, attempt: AttemptId) -> rusqlite::Result<()> {
    if let Some(row @ StripeRow { code: StoredCode(Some(code)), .. }) = stripe::find(at.tables, attempt)?
        && recovery::is_unconfirmed(at.tables)?
        && chunk::find(at.tables, attempt)?.is_some_and(|chunk| chunk.stored == 0 && chunk.needs_replicas())
        && fragment_rows(at.tables, row)?.iter().filter(|it| it.stored > 0).count() >= code.data() as usize
    {
        rely_on_fragments(at.tables, row, at.now)?;
    }
    Ok(())
}
