//! A snapshot of the cluster's nodes and disks, and the availability of the replicas on them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use common::ids::{DiskId, NodeId};
use common::lifecycle::Node;
use common::time::ClusterTime;
use proto::kv::v1::StoreDefinition;
use proto::kv_log::v1::Placement;
use rusqlite::Connection;

use super::disk::{self, DiskRow};
use super::kv_placement;
use super::node::{self, NodeRow};
use super::replica::ReplicaRow;
use crate::cluster::core::copy_sets::{CopySets, Domain};
use crate::cluster::core::redundancy::{self, Copy, ReplicaAvailability};
use crate::cluster::core::spread::Domains;

#[derive(Debug, Default)]
pub(crate) struct ClusterTopology {
    pub(crate) nodes: BTreeMap<NodeId, NodeRow>,
    pub(crate) disks: BTreeMap<i64, DiskRow>,
    /// The placements of the key-value stores.
    pub(crate) stores: Arc<Vec<Placement>>,
    /// Failing, newly returned or unreachable disks on nodes that are up. Their replicas do not count towards the
    /// replication factor. This set is not in the log, so it affects only the leader's planning.
    doubtful: BTreeSet<i64>,
    sets: OnceLock<CopySets>,
}

impl ClusterTopology {
    pub(crate) fn new(nodes: Vec<NodeRow>, disks: Vec<DiskRow>) -> Self {
        Self {
            nodes: nodes.into_iter().map(|row| (row.node, row)).collect(),
            disks: disks.into_iter().map(|row| (row.disk, row)).collect(),
            stores: Arc::default(),
            doubtful: BTreeSet::new(),
            sets: OnceLock::new(),
        }
    }

    /// Returns the same topology with the disks in `doubtful` marked as doubtful.
    pub(crate) fn with_doubtful(&self, doubtful: BTreeSet<i64>) -> Self {
        let same = Self::new(self.nodes.values().cloned().collect(), self.disks.values().copied().collect());
        Self { doubtful, stores: Arc::clone(&self.stores), ..same }
    }

    /// Whether the disk is failing, is unreachable or has just returned, even if it is also draining.
    pub(crate) fn is_doubtful(&self, disk: i64) -> bool {
        self.doubtful.contains(&disk)
    }

    pub(crate) fn read(tables: &Connection) -> rusqlite::Result<Self> {
        Ok(Self { stores: Arc::new(kv_placement::all(tables)?), ..Self::new(node::all(tables)?, disk::all(tables)?) })
    }

    /// The key-value stores that need their replicas on `node`. A dropped store does not, if other live nodes have a
    /// majority of each shard.
    pub(crate) fn stores_needing(&self, node: NodeId) -> impl Iterator<Item = &StoreDefinition> {
        let stays = move |id: NodeId| id != node && self.nodes.get(&id).is_some_and(|row| row.state == Node::Live);
        let needs_node = move |placement: &&Placement| {
            let is_dropped = placement.definition.as_ref().is_some_and(|store| store.dropped_millis.is_some());
            placement.shards.iter().any(|shard| {
                let holders = || shard.replicas.iter().map(|replica| NodeId::new(replica.node_id));
                let has_majority_elsewhere = holders().filter(|id| stays(*id)).count() * 2 > shard.replicas.len();
                holders().any(|id| id == node) && !(is_dropped && has_majority_elsewhere)
            })
        };
        self.stores.iter().filter(needs_node).filter_map(|placement| placement.definition.as_ref())
    }

    /// The availability of replicas on `disk`.
    pub(crate) fn availability(&self, disk: &DiskRow) -> ReplicaAvailability {
        let node = self.nodes.get(&disk.node);
        let is_to_empty = disk.drain_ordered || node.is_some_and(|node| node.drain_ordered);
        match node.map_or(ReplicaAvailability::Away, |node| ReplicaAvailability::of(node.state, disk.present)) {
            ReplicaAvailability::Sound | ReplicaAvailability::Silent if is_to_empty => ReplicaAvailability::Draining,
            ReplicaAvailability::Sound | ReplicaAvailability::Silent if self.doubtful.contains(&disk.disk) => {
                ReplicaAvailability::Doubtful
            }
            availability => availability,
        }
    }

    /// Since when the disk has been absent, or `None` if it is present or its node is gone.
    pub(crate) fn absent_since(&self, disk: &DiskRow) -> Option<ClusterTime> {
        let node = self.nodes.get(&disk.node)?;
        match node.state {
            Node::Dead => Some(node.changed),
            Node::Gone => None,
            _ => (!disk.present).then_some(disk.changed),
        }
    }

    /// The replicas of one chunk, with the availability of each.
    pub(crate) fn copies(&self, rows: &[ReplicaRow]) -> Vec<Copy> {
        let copy = |row: &ReplicaRow| {
            let disk = self.disks.get(&row.disk)?;
            let (generation, state, availability) = (row.generation, row.state, self.availability(disk));
            Some(Copy { disk: row.disk, node: disk.node, generation, state, availability })
        };
        rows.iter().filter_map(copy).collect()
    }

    /// Whether `node` may be chosen to store a new replica.
    pub(crate) fn accepts_copies(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.state.may_be_chosen())
    }

    /// The nodes that may hold copies, including those with late heartbeats. Each has a disk that is not draining.
    pub(crate) fn eligible_nodes(&self) -> impl Iterator<Item = NodeId> {
        let takes = |disk: &DiskRow| disk.present && !disk.drain_ordered;
        let staying = self.nodes.values().filter(move |row| match row.state {
            Node::Joining | Node::Live | Node::Suspect => !row.drain_ordered && self.disks_of(row.node).any(takes),
            Node::Dead | Node::Draining | Node::Drained | Node::Gone => false,
        });
        staying.map(|row| row.node)
    }

    /// Whether the log records a disk of `node`. An arbiter has none.
    pub(crate) fn has_disks(&self, node: NodeId) -> bool {
        self.disks_of(node).next().is_some()
    }

    /// The nodes with disks that are not drained or gone, whether they are up or not.
    pub(crate) fn storage_nodes(&self) -> impl Iterator<Item = &NodeRow> {
        self.nodes.values().filter(|row| !matches!(row.state, Node::Drained | Node::Gone) && self.has_disks(row.node))
    }

    /// The failure domains of the nodes that may hold copies.
    pub(crate) fn domains(&self) -> Domains {
        Domains::new(self.eligible_nodes().filter_map(|node| self.nodes.get(&node)).map(domain))
    }

    pub(crate) fn domains_of(&self, nodes: impl IntoIterator<Item = NodeId>) -> Vec<Domain> {
        nodes.into_iter().filter_map(|node| self.nodes.get(&node)).map(domain).collect()
    }

    /// Whether a drain has replicas to move.
    pub(crate) fn is_draining(&self) -> bool {
        self.disks.values().any(|disk| disk.replicas > 0 && self.availability(disk) == ReplicaAvailability::Draining)
    }

    /// How many of a chunk's copies must count towards its replication factor, `wanted`, before another copy may be
    /// dropped.
    pub(crate) fn attainable_copies(&self, wanted: u32) -> u32 {
        redundancy::attainable_copies(wanted, self.eligible_nodes().count())
    }

    /// The number of replicas assigned to `node`.
    pub(crate) fn assigned_replicas(&self, node: NodeId) -> u64 {
        self.disks_of(node).map(|disk| disk.replicas).sum()
    }

    /// The copy sets over the storage nodes that are not draining.
    pub(crate) fn copy_sets(&self) -> &CopySets {
        self.sets.get_or_init(|| {
            let staying = self.storage_nodes().filter(|row| row.state != Node::Draining);
            CopySets::new(&staying.map(domain).collect::<Vec<_>>())
        })
    }

    pub(crate) fn disks_of(&self, node: NodeId) -> impl Iterator<Item = &DiskRow> {
        self.disks.values().filter(move |disk| disk.node == node)
    }

    /// Returns the disks on which a seal may record a copy, and whether a copy on each disk counts. A copy counts only
    /// on a live or draining node.
    pub(crate) fn disks_for_seal(&self) -> BTreeMap<(NodeId, DiskId), bool> {
        let present = self.disks.values().filter(|disk| disk.present && !disk.is_drained());
        present
            .filter_map(|disk| {
                let counts = match self.nodes.get(&disk.node)?.state {
                    Node::Live | Node::Draining => true,
                    Node::Joining | Node::Suspect => false,
                    Node::Dead | Node::Drained | Node::Gone => return None,
                };
                Some(((disk.node, disk.id), counts))
            })
            .collect()
    }
}

/// The failure domains of a node.
pub(crate) fn domain(row: &NodeRow) -> Domain {
    Domain { node: row.node, zone: row.zone.clone(), host: row.host.clone() }
}

#[cfg(test)]
mod tests {
    use proto::kv_log::v1::{ReplicaPlacement, ShardPlacement};

    use super::*;

    #[test]
    fn dropped_store_needs_a_node_only_for_its_majority() {
        for (dropped_millis, third, needed) in
            [(None, Node::Live, 1), (Some(1), Node::Live, 0), (Some(1), Node::Drained, 1)]
        {
            let replicas = (1..=3).map(|node_id| ReplicaPlacement { node_id, ..Default::default() }).collect();
            let placement = Placement {
                definition: Some(StoreDefinition { dropped_millis, ..Default::default() }),
                shards: vec![ShardPlacement { replicas, ..Default::default() }],
                ..Default::default()
            };
            let nodes = (1..).zip([Node::Live, Node::Live, third]).map(|(id, state)| NodeRow::sample(id, state));
            let topology = ClusterTopology {
                stores: Arc::new(vec![placement]),
                ..ClusterTopology::new(nodes.collect(), Vec::new())
            };
            assert_eq!(topology.stores_needing(NodeId::new(1)).count(), needed, "{dropped_millis:?} {third:?}");
        }
    }

    #[test]
    fn seal_counts_only_copies_on_live_or_draining_nodes() {
        let states = [
            (Node::Live, Some(true)),
            (Node::Draining, Some(true)),
            (Node::Joining, Some(false)),
            (Node::Suspect, Some(false)),
            (Node::Dead, None),
            (Node::Drained, None),
            (Node::Gone, None),
        ];
        for (state, counts) in states {
            let (node, id) = (NodeId::new(1), DiskId::new([1; 16]));
            let row = NodeRow::sample(1, state);
            let disk = |present| DiskRow { present, ..DiskRow::absent(1, node, id) };
            let with = |present| ClusterTopology::new(vec![row.clone()], vec![disk(present)]).disks_for_seal();
            assert_eq!(with(true).get(&(node, id)).copied(), counts, "{state:?}");
            assert!(with(false).is_empty());
        }
    }
}
