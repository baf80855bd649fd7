//! Finds the copies that must be verified before a drop (`core/verifications.rs`). Call these functions in the same
//! query that finds the copies sufficient.

use common::ids::{AttemptId, NodeId, ReplicaId};
use rusqlite::Connection;

use super::stripe::{self, StripeRow};
use super::topology::ClusterTopology;
use super::{drop_order, replica};
use crate::cluster::core::redundancy::{Copy, has_enough};
use crate::cluster::core::verifications::{PlannedDrop, RemainingCopy};

/// The copies that a chunk or a fragment relies on without the `surplus` ones. A coded chunk relies on its fragments.
pub(crate) fn copies(
    tables: &Connection,
    topology: &ClusterTopology,
    attempt: AttemptId,
    surplus: &[Copy],
) -> rusqlite::Result<Vec<RemainingCopy>> {
    let attempts = match stripe::find(tables, attempt)?.filter(StripeRow::is_coded) {
        Some(row) => row.fragment_ids().collect(),
        None => vec![attempt],
    };
    let mut remaining = Vec::new();
    for attempt in attempts {
        for copy in topology.copies(&replica::of_attempt(tables, attempt)?) {
            if has_enough(&[copy], 1) && !surplus.contains(&copy) {
                remaining.push(RemainingCopy { disk: copy.disk, replica: ReplicaId::new(attempt, copy.generation) });
            }
        }
    }
    Ok(remaining)
}

/// Adds the remaining copies to the due `orders` of `node`. Only the orders for surplus copies have any.
pub(crate) fn after_orders(
    tables: &Connection,
    topology: &ClusterTopology,
    node: NodeId,
    orders: Vec<ReplicaId>,
) -> rusqlite::Result<Vec<PlannedDrop<ReplicaId>>> {
    let mut drops = Vec::new();
    for item in orders {
        let remaining = match replica::at_node(tables, node, item)? {
            None => Vec::new(),
            Some(row) if drop_order::is_useless(tables, &row)? => Vec::new(),
            // A failing disk cannot carry out the order, so the verification would repeat without end.
            Some(row) if topology.is_doubtful(row.disk) => continue,
            Some(row) => copies(tables, topology, row.attempt, &[])?,
        };
        drops.push(PlannedDrop { item, remaining });
    }
    Ok(drops)
}
