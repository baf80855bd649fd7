//! Applies the setting `durability`: the voters and the copies that an upload needs.
//!
//! Invariant (P1): under `full`, nothing is planned or sealed while the loss of one voter could lose metadata. A new
//! group grows by one voter at a time. Until it has three, requests fail with a retryable error.
//!
//! `automatic` follows the number of registered nodes, so no failure lowers the durability of a grown cluster. It never
//! waits for voters, because a joining node must not interrupt uploads.

use common::error::Kind;
use proto::error::{ErrorCode, RpcError};

use crate::cluster::Cluster;
use crate::cluster::leadership::Leadership;
use crate::cluster::store::topology::ClusterTopology;
use crate::config::Durability;

/// The minimum number of voters with which a group keeps its metadata and its quorum after losing one voter.
const VOTERS_MIN: usize = 3;
/// The minimum number of nodes with which a cluster can still write two copies after losing one node.
const NODES_MIN: usize = 3;

impl Cluster {
    /// Fails while the group has too few voters for the configured durability.
    /// Errors: `Retry` until enough voters have joined.
    pub(crate) fn check_formed(&self) -> Result<(), RpcError> {
        let voters = self.group.voters();
        if self.config.durability != Durability::Full || voters >= VOTERS_MIN {
            return Ok(());
        }
        let message = format!("the cluster needs {VOTERS_MIN} voters, but has only {voters} so far");
        Err(RpcError::new(Kind::Retry, ErrorCode::NotEnoughNodes, message)
            .hint("start three chunkservers, or set `durability: reduced` to allow fewer"))
    }

    pub(crate) fn has_automatic_durability(&self) -> bool {
        self.config.durability == Durability::Automatic
    }

    /// Whether one copy may be accepted, or the group has too few voters for full durability.
    pub(crate) fn has_reduced_durability(&self, topology: &ClusterTopology) -> bool {
        self.copies_min(topology) < 2 || self.group.voters() < VOTERS_MIN
    }

    /// The copies of each chunk that an upload needs to be acknowledged, unless its bucket keeps a single copy.
    pub(crate) fn copies_min(&self, topology: &ClusterTopology) -> usize {
        match self.config.durability {
            Durability::Reduced => 1,
            Durability::Automatic if topology.storage_nodes().count() < NODES_MIN => 1,
            Durability::Automatic | Durability::Full => 2,
        }
    }

    /// The nodes that the plan of a chunk needs. Under `automatic`, two nodes are a mirror: a write leaves out a node
    /// only if that node has failed, not if it is full or if a client avoids it.
    pub(crate) fn planned_copies_min(&self, leadership: &Leadership, topology: &ClusterTopology) -> usize {
        match self.copies_min(topology) {
            1 if self.has_automatic_durability() => leadership.nodes.count_working(topology).clamp(1, 2),
            copies => copies,
        }
    }

    /// Whether chunks with one copy are complete for now, because the cluster has not grown beyond one node.
    pub(crate) fn expects_single_copies(&self, topology: &ClusterTopology) -> bool {
        self.has_automatic_durability() && topology.storage_nodes().count() == 1
    }
}
