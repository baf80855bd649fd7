//! Rows of nodes: identity, addresses and state.
//!
//! A node's load and the time of its last heartbeat are the leader's soft state and not in the log.

use common::ids::NodeId;
use common::lifecycle::{Node, NodeEvent};
use common::time::ClusterTime;
use consensus::Member;
use raft_server::row::{self, TableRow, sql};
use rusqlite::Connection;

/// Whether a node stores chunks that this cluster never planned.
///
/// Each chunk is stored on two nodes, so reports from two nodes prove that the cluster's state was lost. Nothing is
/// then reclaimed until an operator intervenes (P6). If only one node reports unplanned chunks, it may be faulty or
/// have a disk from another cluster. Drops are then suspended on that node only, and the other nodes reclaim as before
/// (P8).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum UnplannedChunks {
    /// No such chunks have been reported.
    Nothing,
    Reported,
    /// An operator has acknowledged the chunks. They are kept, and no longer suspend reclamation.
    Accepted,
}

raft_server::coded_column!(UnplannedChunks { Nothing = 1, Reported = 2, Accepted = 3 });

raft_server::row! {
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub(crate) struct NodeRow in nodes {
        pub(crate) node: NodeId = node_id,
        pub(crate) name: String,
        /// `host:port` of gRPC.
        pub(crate) control: String,
        /// `host:port` of the data plane.
        pub(crate) data: String,
        pub(crate) zone: String,
        pub(crate) host: String,
        pub(crate) state: Node,
        /// When its state changed last.
        pub(crate) changed: ClusterTime = changed_millis,
        /// Whether an administrator has ordered a drain. This is independent of `state`.
        pub(crate) drain_ordered: bool,
        pub(crate) unplanned: UnplannedChunks,
    }
}

impl NodeRow {
    /// The row that a group member gets when it sends its first heartbeat.
    pub(crate) fn joining(member: &Member) -> Self {
        Self {
            node: member.node_id,
            name: member.name.clone(),
            control: member.control.clone(),
            data: member.data.clone(),
            zone: member.zone.clone(),
            host: member.host.clone(),
            state: Node::Joining,
            changed: ClusterTime::default(),
            drain_ordered: false,
            unplanned: UnplannedChunks::Nothing,
        }
    }

    /// Whether this node's unplanned chunks suspend reclamation until an operator intervenes.
    pub(crate) fn holds_reclaim(&self) -> bool {
        self.unplanned == UnplannedChunks::Reported && self.state != Node::Gone
    }

    /// Returns the row after a transition to `state`. An ordered drain begins as soon as the node is live.
    pub(super) fn with_state(self, state: Node, now: ClusterTime) -> Self {
        let drained = (state == Node::Live && self.drain_ordered).then(|| state.next(NodeEvent::Drain));
        let state = drained.and_then(Result::ok).unwrap_or(state);
        let changed = if state == self.state { self.changed } else { now };
        Self { state, changed, ..self }
    }
}

#[cfg(test)]
impl NodeRow {
    /// A node that shares neither its zone nor its host with another.
    pub(crate) fn sample(number: u64, state: Node) -> Self {
        Self {
            node: NodeId::new(number),
            name: String::new(),
            control: String::new(),
            data: String::new(),
            zone: format!("z{number}"),
            host: format!("h{number}"),
            state,
            changed: ClusterTime::default(),
            drain_ordered: false,
            unplanned: UnplannedChunks::Nothing,
        }
    }
}

/// Returns all nodes in order of their ids.
pub(crate) fn all(tables: &Connection) -> rusqlite::Result<Vec<NodeRow>> {
    row::all(tables, "SELECT * FROM nodes ORDER BY node_id", [])
}

/// Returns a node that is gone but still has disks. The replicas on these disks must be forgotten.
pub(crate) fn find_gone_with_disks(tables: &Connection) -> rusqlite::Result<Option<NodeId>> {
    let query = "SELECT node_id FROM nodes WHERE state = 6 AND node_id IN (SELECT node_id FROM disks)
                 ORDER BY node_id LIMIT 1";
    row::first(tables, query, [])
}

/// The nodes for which [`NodeRow::holds_reclaim`] is true.
pub(super) fn with_unplanned_chunks(tables: &Connection) -> rusqlite::Result<Vec<NodeId>> {
    row::all(tables, "SELECT node_id FROM nodes WHERE unplanned = 2 AND state != 6 ORDER BY node_id", [])
}

/// Records that `node` stores chunks that this cluster never planned, unless an operator has already accepted them.
pub(super) fn hold_reclaim(tables: &Connection, node: NodeId) -> rusqlite::Result<()> {
    row::execute(tables, "UPDATE nodes SET unplanned = 2 WHERE node_id = ?1 AND unplanned = 1", [sql(node)])
}

/// Records that an operator has accepted all reported unplanned chunks.
pub(super) fn accept_unplanned(tables: &Connection) -> rusqlite::Result<()> {
    row::execute(tables, "UPDATE nodes SET unplanned = 3 WHERE unplanned = 2", [])
}

pub(super) fn find(tables: &Connection, node: NodeId) -> rusqlite::Result<Option<NodeRow>> {
    row::first(tables, "SELECT * FROM nodes WHERE node_id = ?1", [sql(node)])
}

/// Inserts the row, or replaces the one of the same node.
pub(super) fn put(tables: &Connection, node: &NodeRow) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM nodes WHERE node_id = ?1", [sql(node.node)])?;
    node.insert(tables)
}
