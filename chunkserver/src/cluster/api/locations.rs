//! Where to read the copies of a chunk, with a read grant for each.
//!
//! Invariant (P9): grants are made with the current key and expire by cluster time. Callers check first that the user
//! may read the chunk.

use std::sync::Arc;

use common::error::Kind;
use common::ids::NodeId;
use common::lifecycle::{Node, Replica};
use proto::bulk::grant::{DataPlaneKey, Grant, Operation};
use proto::bulk::receipt::Statement;
use proto::erasure::Layout;
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as wire;
use proto::load::LoadKey;
use proto::names::v1 as names;
use proto::overlay::v1::CacheRead;
use proto::ticket::Principal;

use crate::cluster::Cluster;
use crate::cluster::store::manifest::PlacedChunk;
use crate::cluster::store::node::NodeRow;
use crate::cluster::store::replica::ReplicaRow;
use crate::cluster::store::topology::ClusterTopology;
use crate::node::NodeContext;
use proto::bulk::ranking::{position, rank};

/// Locates chunks for one reader.
pub(crate) struct Locator<'a> {
    cluster: &'a Cluster,
    pub(super) topology: Arc<ClusterTopology>,
    key: DataPlaneKey,
    reader: Principal,
    /// As in [`CacheRead`].
    pub(super) place_revision: u64,
    /// As in [`Grant`].
    pub(super) load_key: Option<LoadKey>,
}

impl<'a> Locator<'a> {
    pub(crate) async fn new(cluster: &'a Cluster, reader: Principal) -> Result<Self, RpcError> {
        let keys = cluster.context.keys();
        let key = keys.current().cloned().ok_or_else(|| {
            RpcError::new(Kind::Retry, ErrorCode::Starting, "this node has not heard from its leader yet")
        })?;
        Ok(Self { cluster, topology: cluster.topology.view().await?, key, reader, place_revision: 0, load_key: None })
    }

    /// Returns the locations from which `stored` can be read, most reliable copy first. `copies` lists each disk that
    /// holds the chunk, with the state of its replica.
    pub(crate) fn locate(
        &self,
        stored: &Statement,
        copies: impl Iterator<Item = (i64, Replica)>,
        is_in_tier: bool,
    ) -> wire::ChunkLocation {
        // A replica that is due to be dropped can vanish during a read. Such a replica is still worth trying if the
        // chunk's tier fails.
        let readable = copies.filter(|(_, state)| state.may_be_read() || is_in_tier && *state == Replica::Leaving);
        let mut replicas: Vec<(u8, u64, wire::ReplicaLocation)> = readable
            .filter_map(|(disk, state)| {
                let mut location = location(&self.topology, &self.cluster.context, disk, state)?;
                location.grant = self.grant(stored, NodeId::new(location.node_id)).into();
                Some((read_rank(&location), position(stored.attempt, NodeId::new(location.node_id)), location))
            })
            .collect();
        // Most reliable first, and otherwise in the order that readers prefer.
        replicas.sort_by_key(|(read_rank, position, _)| (*read_rank, *position));
        let has_good_replica = replicas.first().is_some_and(|(read_rank, ..)| *read_rank <= 1);
        let from_tier = if is_in_tier { self.tier_readers(stored, has_good_replica) } else { Vec::new() };
        wire::ChunkLocation {
            index: stored.index,
            length: stored.length,
            digest: stored.digest.bytes().to_vec().into(),
            attempt: stored.attempt.to_bytes().to_vec().into(),
            replicas: replicas.into_iter().map(|(_, _, location)| location).chain(from_tier).collect(),
            ..wire::ChunkLocation::default()
        }
    }

    /// Like [`Locator::locate`], for a chunk of a manifest. Without a good replica, it is read from its fragments.
    pub(crate) fn locate_placed(
        &self,
        stored: &Statement,
        placed: &PlacedChunk,
        with_fragments: bool,
    ) -> wire::ChunkLocation {
        let copies = |rows: &[ReplicaRow]| Vec::from_iter(rows.iter().map(|row| (row.disk, row.state))).into_iter();
        let mut found = self.locate(stored, copies(&placed.replicas), placed.is_in_tier);
        found.copies_wanted = placed.chunk.copies;
        let has_good_replica = found.replicas.iter().any(|it| !it.from_tier && read_rank(it) <= 1);
        let Some(stripe) = placed.stripe.as_ref().filter(|stripe| stripe.is_coded || !has_good_replica) else {
            return found;
        };
        found.code = Some(stripe.code.into());
        for tier_reader in found.replicas.iter_mut().filter(|it| it.from_tier) {
            tier_reader.set_state(wire::ReplicaState::Leaving);
        }
        // One of the decoding nodes must survive the loss of M nodes.
        let decoders = self.ranked_nodes(stored).into_iter().take(stripe.code.parity() as usize + 1).map(|node| {
            wire::ReplicaLocation {
                grant: CacheRead::decode_grant(self.grant(stored, node.node)).into(),
                from_tier: true,
                ..node_location(node, wire::ReplicaState::Stored)
            }
        });
        found.replicas.splice(..0, decoders);
        let length = Layout { code: stripe.code, length: stored.length }.fragment_bytes();
        for (fragment, rows) in stripe.code.fragments(stored.attempt).zip(&stripe.fragments).filter(|_| with_fragments)
        {
            let located = self.locate(&Statement { attempt: fragment.id(), length, ..*stored }, copies(rows), false);
            let numbered = |replica| wire::FragmentLocation { number: fragment.number, replica: Some(replica) };
            found.fragments.extend(located.replicas.into_iter().map(numbered));
        }
        found
    }

    /// The live nodes, in the order in which they stand in for a replica of the chunk.
    fn ranked_nodes(&self, stored: &Statement) -> Vec<&NodeRow> {
        let mut live: Vec<&NodeRow> = self.topology.nodes.values().filter(|row| row.state.may_be_chosen()).collect();
        rank(stored.attempt, &mut live, |row| row.node);
        live.sort_by_cached_key(|row| self.cluster.context.is_unreachable(row.node));
        live
    }

    /// Returns up to two nodes that serve the chunk from its tier. The first is the node that caches the chunk. Clients
    /// prefer locations in the state `Stored`, so the first node gets that state only if the chunk has no good replica.
    /// In every other case a node is listed as `Leaving`.
    fn tier_readers(&self, stored: &Statement, has_good_replica: bool) -> Vec<wire::ReplicaLocation> {
        let first = if has_good_replica { wire::ReplicaState::Leaving } else { wire::ReplicaState::Stored };
        let read = |node: &NodeRow| CacheRead {
            tier_grant: self.grant(stored, node.node).into(),
            place_revision: self.place_revision,
            ..CacheRead::default()
        };
        let reader = |(node, state): (&NodeRow, wire::ReplicaState)| wire::ReplicaLocation {
            grant: read(node).to_grant().into(),
            from_tier: true,
            ..node_location(node, state)
        };
        self.ranked_nodes(stored).into_iter().zip([first, wire::ReplicaState::Leaving]).map(reader).collect()
    }

    fn grant(&self, stored: &Statement, node: NodeId) -> Vec<u8> {
        let cluster = self.cluster;
        // The log can announce a new leader before a heartbeat does. Other nodes may already refuse the old epoch.
        let heard = cluster.context.epoch();
        let epoch = cluster.group.applied_epoch().max(heard);
        let now = if epoch == heard { cluster.context.now() } else { cluster.group.now() };
        let grant = Grant {
            operation: Operation::Read,
            node,
            attempt: stored.attempt,
            upload: stored.upload,
            version: stored.version,
            index: stored.index,
            length_max: stored.length,
            epoch,
            expires: now + cluster.config.timings.grant_lifetime.get(),
            principal: self.reader,
            load_key: self.load_key,
        };
        grant.seal(&self.key)
    }
}

/// Ranks a copy. A lower rank is more likely to be readable.
fn read_rank(location: &wire::ReplicaLocation) -> u8 {
    let node = match location.node_state() {
        _ if location.unresponsive => 2,
        names::NodeState::Live => 0,
        names::NodeState::Draining | names::NodeState::Drained => 1,
        _ => 2,
    };
    match location.state() {
        wire::ReplicaState::Stored => node,
        _ => node + 4,
    }
}

/// Returns a replica's location, or `None` if the replica cannot be read there.
fn location(
    topology: &ClusterTopology,
    context: &NodeContext,
    disk: i64,
    state: Replica,
) -> Option<wire::ReplicaLocation> {
    let disk = topology.disks.get(&disk).filter(|disk| disk.present)?;
    let node = topology.nodes.get(&disk.node).filter(|node| node.state.may_be_read())?;
    let state = match state {
        Replica::Stored => wire::ReplicaState::Stored,
        Replica::Suspect => wire::ReplicaState::Suspect,
        Replica::Leaving => wire::ReplicaState::Leaving,
        Replica::Writing | Replica::Tombstoned => wire::ReplicaState::Unspecified,
    };
    Some(wire::ReplicaLocation {
        disk_id: disk.id.bytes().to_vec().into(),
        unresponsive: context.is_unreachable(node.node) || context.is_stalled(disk.id),
        ..node_location(node, state)
    })
}

/// A location that has neither a disk nor a grant.
pub(crate) fn node_location(node: &NodeRow, state: wire::ReplicaState) -> wire::ReplicaLocation {
    wire::ReplicaLocation {
        node_id: node.node.get(),
        data: node.data.clone(),
        node: node.name.clone(),
        host: node.host.clone(),
        zone: node.zone.clone(),
        state: state.into(),
        node_state: node_state(node.state).into(),
        ..wire::ReplicaLocation::default()
    }
}

pub(crate) const fn node_state(state: Node) -> names::NodeState {
    match state {
        Node::Joining => names::NodeState::Joining,
        Node::Live => names::NodeState::Live,
        Node::Suspect => names::NodeState::Suspect,
        Node::Dead => names::NodeState::Dead,
        Node::Draining => names::NodeState::Draining,
        Node::Gone => names::NodeState::Gone,
        Node::Drained => names::NodeState::Drained,
    }
}
