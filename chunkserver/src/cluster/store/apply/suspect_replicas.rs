//! Marks damaged copies as suspect. Returns how many changed their state.

use common::ids::NodeId;
use common::lifecycle::ReplicaEvent;
use proto::cluster_log::v1 as log;

use super::ApplyContext;
use super::adopt_replicas::recognize_coded;
use crate::cluster::store::{chunk, replica};
use crate::id_list;

pub(super) fn apply(at: ApplyContext<'_>, command: &log::SuspectReplicas) -> rusqlite::Result<u32> {
    let mut moved = 0;
    for id in id_list::decode(&command.replicas) {
        if let Some(row) = replica::at_node(at.tables, NodeId::new(command.node_id), id)?
            && chunk::transition_replica(at.tables, &row, ReplicaEvent::Suspect)?.is_some()
        {
            recognize_coded(at, row.attempt)?;
            moved += 1;
        }
    }
    Ok(moved)
}
