//! Records the copy operations that a node has completed and those that have failed. Partial data of a failed operation
//! is dropped. Ignores operations that have already ended.

use common::ids::{NodeId, ReplicaId};
use common::lifecycle::{Replica, ReplicaEvent};
use proto::cluster_log::v1 as log;

use super::ApplyContext;
use crate::cluster::store::drop_order::Reason;
use crate::cluster::store::{chunk, drop_order, replica};
use crate::id_list;

pub(super) fn apply(at: ApplyContext<'_>, command: &log::EndCopies) -> rusqlite::Result<()> {
    let node = NodeId::new(command.node_id);
    for copy in id_list::decode(&command.stored) {
        end(at, node, copy, ReplicaEvent::Store)?;
    }
    for copy in id_list::decode(&command.failed) {
        end(at, node, copy, ReplicaEvent::Leave)?;
    }
    Ok(())
}

fn end(at: ApplyContext<'_>, node: NodeId, copy: ReplicaId, event: ReplicaEvent) -> rusqlite::Result<()> {
    let row = replica::at_node(at.tables, node, copy)?.filter(|row| row.state == Replica::Writing);
    if let Some(row) = row
        && chunk::transition_replica(at.tables, &row, event)? == Some(Replica::Leaving)
    {
        drop_order::add(at.tables, &row, Reason::Useless, at.now)?;
    }
    Ok(())
}
