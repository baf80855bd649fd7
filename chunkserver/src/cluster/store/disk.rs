//! Rows of disks: which disks each node has, and how many replicas are on each.

use std::collections::BTreeSet;

use common::ids::{DiskId, NodeId};
use common::time::ClusterTime;
use proto::cluster_log::v1 as log;
use raft_server::row::{self, TableRow, amount, sql};
use rusqlite::{Connection, params};

use super::counter;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DiskKind {
    /// A data directory of a node.
    Local,
}

raft_server::coded_column!(DiskKind { Local = 1 });

raft_server::row! {
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub(crate) struct DiskRow in disks {
        /// The disk's number in this log.
        pub(crate) disk: i64,
        pub(crate) node: NodeId = node_id,
        pub(crate) id: DiskId = disk_id,
        pub(crate) kind: DiskKind,
        /// Whether the node's last recorded report lists it.
        pub(crate) present: bool,
        /// When `present` last changed.
        pub(crate) changed: ClusterTime = changed_millis,
        /// The number of replicas assigned to the disk: all except those that are leaving.
        pub(crate) replicas: u64,
        /// Total bytes of those replicas.
        pub(crate) bytes: u64,
        /// Whether an administrator has ordered the disk to be drained.
        pub(crate) drain_ordered: bool,
    }
}

impl DiskRow {
    /// Whether the disk may be removed: it has no replicas, and gets no new ones while the drain order is in force.
    pub(crate) const fn is_drained(&self) -> bool {
        self.drain_ordered && self.replicas == 0
    }

    /// An empty disk that its node does not currently report.
    pub(crate) fn absent(disk: i64, node: NodeId, id: DiskId) -> Self {
        Self {
            disk,
            node,
            id,
            kind: DiskKind::Local,
            present: false,
            changed: ClusterTime::default(),
            replicas: 0,
            bytes: 0,
            drain_ordered: false,
        }
    }
}

/// Returns all disks in order of their numbers.
pub(crate) fn all(tables: &Connection) -> rusqlite::Result<Vec<DiskRow>> {
    row::all(tables, "SELECT * FROM disks ORDER BY disk", [])
}

/// Returns the numbers of the disks of `node`, in order.
pub(super) fn of_node(tables: &Connection, node: NodeId) -> rusqlite::Result<Vec<i64>> {
    let mut disks = row::all(tables, "SELECT disk FROM disks WHERE node_id = ?1", [sql(node)])?;
    disks.sort_unstable();
    Ok(disks)
}

/// Returns the number of replicas assigned to the disks of `node`.
pub(super) fn count_replicas_on(tables: &Connection, node: NodeId) -> rusqlite::Result<u64> {
    let kept: Vec<u64> = row::all(tables, "SELECT replicas FROM disks WHERE node_id = ?1", [sql(node)])?;
    Ok(kept.into_iter().sum())
}

/// Deletes the disks of a node that is gone.
pub(super) fn delete_for_node(tables: &Connection, node: NodeId) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM disks WHERE node_id = ?1", [sql(node)])
}

/// Returns the number of a disk, if its node still has it.
pub(crate) fn find_present(tables: &Connection, node: NodeId, id: DiskId) -> rusqlite::Result<Option<i64>> {
    let query = "SELECT disk FROM disks WHERE node_id = ?1 AND disk_id = ?2 AND present = 1";
    row::first(tables, query, params![sql(node), sql(id)])
}

/// Like [`find_present`], but leaves out a disk that is drained.
pub(super) fn find_undrained(tables: &Connection, node: NodeId, id: DiskId) -> rusqlite::Result<Option<i64>> {
    let query = "SELECT disk FROM disks WHERE node_id = ?1 AND disk_id = ?2 AND present = 1
        AND (drain_ordered = 0 OR replicas > 0)";
    row::first(tables, query, params![sql(node), sql(id)])
}

/// Starts or cancels the drain of a disk. Ignores an unknown disk.
pub(super) fn order_drain(tables: &Connection, order: &log::DrainDisk) -> rusqlite::Result<()> {
    let statement = "UPDATE disks SET drain_ordered = ?1 WHERE node_id = ?2 AND disk_id = ?3";
    let node = NodeId::new(order.node_id);
    row::execute(tables, statement, params![order.ordered, sql(node), order.disk_id.as_ref()])
}

/// Records that `node` has exactly the disks `reported`.
pub(super) fn record(
    tables: &Connection,
    node: NodeId,
    reported: &BTreeSet<DiskId>,
    now: ClusterTime,
) -> rusqlite::Result<()> {
    let mut known = all(tables)?;
    known.retain(|disk| disk.node == node);
    for disk in known.iter().filter(|disk| disk.present != reported.contains(&disk.id)) {
        let change = "UPDATE disks SET present = ?1, changed_millis = ?2 WHERE disk = ?3";
        row::execute(tables, change, params![!disk.present, sql(now), disk.disk])?;
    }
    for id in reported.iter().copied().filter(|id| known.iter().all(|disk| disk.id != *id)) {
        let disk = amount(counter::DISK.next(tables)?)?;
        DiskRow { present: true, changed: now, ..DiskRow::absent(disk, node, id) }.insert(tables)?;
    }
    Ok(())
}

/// Deletes a disk that its node does not have any more, once no replica is recorded on it.
pub(super) fn delete_if_forgotten(tables: &Connection, disk: i64) -> rusqlite::Result<()> {
    let statement = "DELETE FROM disks WHERE disk = ?1 AND present = 0
                     AND NOT EXISTS (SELECT 1 FROM replicas WHERE disk = ?1)";
    row::execute(tables, statement, [disk])
}

/// Adds `replicas` and `bytes` to the counters of a disk.
pub(super) fn adjust_counters(tables: &Connection, disk: i64, replicas: i64, bytes: i64) -> rusqlite::Result<()> {
    let statement = "UPDATE disks SET replicas = max(0, replicas + ?1), bytes = max(0, bytes + ?2) WHERE disk = ?3";
    row::execute(tables, statement, [replicas, bytes, disk])
}
