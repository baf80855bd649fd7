//! [`NodeContext`]: the node's view of its cluster, cheap to clone and to read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::ids::{ClusterId, DiskId, Epoch, NodeId};
use common::time::{Clock, ClusterTime, Instant};
use parking_lot::RwLock;
use proto::bulk::dial::Target;
use proto::bulk::grant::DataPlaneKeys;

use super::continuity::Continuity;
use super::stored_bytes::StoredBytes;

/// A cloneable view of the state that this node last received from its leader. Reads are from memory and never block.
#[derive(Clone)]
pub struct NodeContext(Arc<Inner>);

struct Inner {
    node_id: NodeId,
    cluster_id: ClusterId,
    clock: Clock,
    /// Guards the view as a whole, so that readers see the keys, time and peers of the same heartbeat.
    view: RwLock<View>,
    stored: StoredBytes,
}

#[derive(Default)]
struct View {
    keys: Arc<DataPlaneKeys>,
    epoch: Epoch,
    time: ClusterTime,
    as_of: Instant,
    continuity: Continuity,
    peers: Arc<BTreeMap<NodeId, String>>,
    unresponsive: Unresponsive,
}

/// The data ports and disks that do not respond although their nodes send heartbeats, as the leader judges them.
#[derive(Clone, Debug, Default)]
pub struct Unresponsive {
    pub nodes: BTreeSet<NodeId>,
    pub disks: BTreeSet<DiskId>,
}

/// The content of a heartbeat reply.
#[derive(Clone, Debug)]
pub struct HeartbeatUpdate {
    /// Cluster time when the reply was made.
    pub time: ClusterTime,
    /// The epoch of the leader that sent it.
    pub epoch: Epoch,
    /// Data-plane keys, the current one first.
    pub keys: DataPlaneKeys,
    /// Data addresses (`host:port`) of the cluster's nodes, this one included.
    pub peers: BTreeMap<NodeId, String>,
    pub unresponsive: Unresponsive,
}

impl NodeContext {
    /// Creates the view that applies before the first heartbeat reply. Its time is zero and it has no keys, so every
    /// grant is answered with `Retry`.
    pub fn new(node_id: NodeId, cluster_id: ClusterId, clock: Clock) -> Self {
        let view = View { as_of: clock.now(), ..View::default() };
        Self(Arc::new(Inner { node_id, cluster_id, clock, view: RwLock::new(view), stored: StoredBytes::default() }))
    }

    /// This node's id, which is the log index of the entry that added the node to the cluster.
    pub fn node_id(&self) -> NodeId {
        self.0.node_id
    }

    /// The cluster that this node belongs to.
    pub fn cluster_id(&self) -> ClusterId {
        self.0.cluster_id
    }

    /// The data-plane keys that this node accepts, the current one first. Empty before the first heartbeat reply.
    pub fn keys(&self) -> Arc<DataPlaneKeys> {
        Arc::clone(&self.0.view.read().keys)
    }

    /// Returns cluster time: the time of the last reply, advanced by this node's monotonic clock. While there is no
    /// leader, this time runs ahead of the time in the log, so that grants expire early rather than late (P7).
    pub fn now(&self) -> ClusterTime {
        let view = self.0.view.read();
        view.time + self.0.clock.now().since(view.as_of)
    }

    /// Returns the data-plane address (`host:port`) of `node`, or `None` if it is not known as a node of this
    /// cluster.
    pub fn peer_address(&self, node: NodeId) -> Option<String> {
        self.0.view.read().peers.get(&node).cloned()
    }

    /// The data addresses of the cluster's other nodes.
    pub(crate) fn other_nodes(&self) -> Vec<Target> {
        let view = self.0.view.read();
        let others = view.peers.iter().filter(|(node, _)| **node != self.node_id());
        others.map(|(node, address)| Target { node: *node, address: address.clone() }).collect()
    }

    /// Whether most nodes cannot connect to the data port of `node`.
    pub(crate) fn is_unreachable(&self, node: NodeId) -> bool {
        self.0.view.read().unresponsive.nodes.contains(&node)
    }

    /// Whether `disk` does not respond while enough other disks do.
    pub(crate) fn is_stalled(&self, disk: DiskId) -> bool {
        self.0.view.read().unresponsive.disks.contains(&disk)
    }

    /// The bytes that this node has stored as a primary, and has yet to report to its leader.
    pub(crate) fn stored(&self) -> &StoredBytes {
        &self.0.stored
    }

    /// The highest epoch that this process has heard of. It may not be durable yet.
    pub fn epoch(&self) -> Epoch {
        self.0.view.read().epoch
    }

    /// Whether the expiry times from `epoch` can be compared with [`NodeContext::now`].
    pub(crate) fn has_time_of(&self, epoch: Epoch) -> bool {
        self.0.view.read().continuity.covers(epoch)
    }

    /// Applies a heartbeat reply. Ignores epochs below the highest known one (P7), because the reply of a deposed
    /// leader may arrive late.
    pub fn learn(&self, learned: HeartbeatUpdate) {
        let now = self.0.clock.now();
        let mut view = self.0.view.write();
        if learned.epoch < view.epoch {
            return;
        }
        let mut continuity = view.continuity;
        continuity.record(learned.epoch, learned.time, now);
        *view = View {
            keys: Arc::new(learned.keys),
            epoch: learned.epoch,
            time: learned.time,
            as_of: now,
            continuity,
            peers: Arc::new(learned.peers),
            unresponsive: learned.unresponsive,
        };
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use common::ids::KeyId;
    use common::time::ManualTime;
    use proto::bulk::grant::DataPlaneKey;

    use super::*;

    fn heartbeat_update(time: u64, epoch: u64) -> HeartbeatUpdate {
        let key = DataPlaneKey::new(KeyId::new(epoch), &[1; 32]);
        HeartbeatUpdate {
            time: ClusterTime::from_millis(time),
            epoch: Epoch::new(epoch),
            keys: DataPlaneKeys::new(vec![key]),
            peers: BTreeMap::from([(NodeId::new(2), "127.0.0.1:9".to_owned())]),
            unresponsive: Unresponsive::default(),
        }
    }

    #[test]
    fn time_advances_between_heartbeats() {
        let time = ManualTime::default();
        let context = NodeContext::new(NodeId::new(1), ClusterId::new([1; 16]), time.clock());
        assert!(context.keys().current().is_none());
        context.learn(heartbeat_update(1_000, 5));
        time.advance(Duration::from_millis(300));
        assert_eq!(context.now(), ClusterTime::from_millis(1_300));
        assert_eq!(context.peer_address(NodeId::new(2)).as_deref(), Some("127.0.0.1:9"));
        assert_eq!(context.peer_address(NodeId::new(3)), None);
    }

    #[test]
    fn update_from_a_deposed_leader_is_ignored() {
        let clock = ManualTime::default().clock();
        let context = NodeContext::new(NodeId::new(1), ClusterId::new([1; 16]), clock);
        context.learn(heartbeat_update(1_000, 5));
        context.learn(heartbeat_update(9_000, 4));
        assert_eq!(context.epoch(), Epoch::new(5));
        assert_eq!(context.now(), ClusterTime::from_millis(1_000));
        context.learn(heartbeat_update(900, 6));
        assert_eq!(context.now(), ClusterTime::from_millis(900));
        // Every reply of the current leader is applied.
        context.learn(heartbeat_update(950, 6));
        assert_eq!(context.now(), ClusterTime::from_millis(950));
    }
}
