//! Finds cached chunks in one cluster. No table lists the cached chunks. A chunk's digest chooses the node that caches
//! it, but a search begins without the manifest and therefore asks all nodes. For a cached file of one chunk, it asks
//! only one node.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::AttemptId;
use common::tls::Role;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use proto::control::{CallSpec, Patience, RemoteGroup};
use proto::error::RpcError;
use proto::files::v1 as files;
use proto::overlay::v1 as wire;

use super::file::File;
use super::node::Overlay;
use crate::cache::entry::ChunkInfo;
use crate::cluster::api::locations::node_location;
use crate::cluster::store::node::NodeRow;
use crate::cluster::store::topology::ClusterTopology;
use proto::bulk::ranking::rank;

/// A cache that does not answer counts as empty, so it gets only one round of attempts.
const PATIENCE: Patience = Patience::of(Duration::from_millis(50));
/// How long to wait for one node. This is shorter than the caller's timeout for one attempt, so that the caller still
/// learns of the other nodes' chunks if one node hangs.
const NODE_WAIT_MAX: Duration = Duration::from_secs(1);

/// Ranks the cluster's live nodes as caches for the placement key `key`, best first.
pub(super) fn cache_nodes(topology: &ClusterTopology, key: AttemptId) -> Vec<&NodeRow> {
    let mut nodes: Vec<&NodeRow> = topology.nodes.values().filter(|row| row.state.may_be_chosen()).collect();
    rank(key, &mut nodes, |row| row.node);
    nodes
}

/// Whether `node` is the first choice for `chunk`. Other nodes' entries are ignored, so that a new node takes over its
/// share. Earlier builds placed a chunk by its version key, and their entries remain usable.
fn is_placed_on(topology: &ClusterTopology, file: &File, chunk: ChunkInfo, node: &NodeRow) -> bool {
    let is_first = |key| cache_nodes(topology, key).first().is_some_and(|first| first.node == node.node);
    is_first(file.placement_key(chunk)) || is_first(chunk.key)
}

/// Describes how to read a chunk from the caches of `nodes`. If `fetch` is true, these nodes fetch the chunk on a cache
/// miss.
pub(super) fn location(
    file: &File,
    index: u32,
    chunk: ChunkInfo,
    nodes: &[&NodeRow],
    fetch: bool,
) -> files::ChunkLocation {
    let read = wire::CacheRead { ticket: file.ticket.clone(), index, fetch, ..wire::CacheRead::default() };
    let grant = bytes::Bytes::from(read.to_grant());
    let replica = |node: &&NodeRow| files::ReplicaLocation {
        grant: grant.clone(),
        ..node_location(node, files::ReplicaState::Stored)
    };
    files::ChunkLocation {
        index,
        length: chunk.length,
        digest: chunk.digest.bytes().to_vec().into(),
        attempt: chunk.key.to_bytes().to_vec().into(),
        replicas: nodes.iter().map(replica).collect(),
        ..files::ChunkLocation::default()
    }
}

impl Overlay {
    /// Looks up the chunks with the given `indices`, and returns those that this cluster has cached.
    pub(super) async fn find_in_cluster(
        &self,
        file: &File,
        indices: &[u32],
    ) -> Result<wire::FindCachedReply, RpcError> {
        let topology = self.cluster.topology.view().await?;
        let nodes = cache_nodes(&topology, file.single_chunk_placement_key());
        let (likely, others) = nodes.split_at(usize::from(indices == [0]).min(nodes.len()));
        let (mut chunk_bytes, mut found) = (0, BTreeMap::new());
        for round in [likely, others] {
            let mut replies = FuturesUnordered::new();
            for &node in round {
                replies.push(async move { (node, self.ask_node(node, file, indices).await) });
            }
            while found.len() < indices.len()
                && let Some((node, reply)) = replies.next().await
            {
                let Some(reply) = reply else { continue };
                for location in reply.chunks {
                    let chunk = file.check(reply.chunk_bytes, &location);
                    if chunk.is_some_and(|chunk| is_placed_on(&topology, file, chunk, node)) {
                        chunk_bytes = reply.chunk_bytes;
                        found.insert(location.index, location);
                    }
                }
            }
        }
        Ok(wire::FindCachedReply { chunk_bytes, chunks: found.into_values().collect() })
    }

    /// Returns `None` if the node does not answer in time.
    async fn ask_node(&self, node: &NodeRow, file: &File, indices: &[u32]) -> Option<wire::FindCachedReply> {
        if node.node == self.cluster.node_id() {
            return self.find_on_node(file, indices).await.ok();
        }
        let role = Role::Chunkserver(self.cluster.config.cluster.clone());
        let group = RemoteGroup::new(node.name.clone(), role, vec![node.control.clone()]);
        let call = self.call_find_cached(&group, file, indices.to_vec(), true);
        self.cluster.clock.timeout(NODE_WAIT_MAX, call).await?.ok()
    }

    /// Looks up the chunks with the given `indices`, and returns those that this node has cached.
    pub(super) async fn find_on_node(&self, file: &File, indices: &[u32]) -> Result<wire::FindCachedReply, RpcError> {
        let topology = self.cluster.topology.view().await?;
        let (own, mut reply) = (topology.nodes.get(&self.cluster.node_id()), wire::FindCachedReply::default());
        for &index in indices {
            if let Some((own, chunk)) = own.zip(self.cache.peek(file.key(index))) {
                reply.chunk_bytes = chunk.chunk_bytes;
                reply.chunks.push(location(file, index, chunk, &[own], false));
            }
        }
        Ok(reply)
    }

    /// Sends `FindCached` to any member of `group`.
    pub(super) async fn call_find_cached(
        &self,
        group: &RemoteGroup,
        file: &File,
        indices: Vec<u32>,
        only_this_node: bool,
    ) -> Result<wire::FindCachedReply, RpcError> {
        let request = wire::FindCachedRequest { ticket: file.ticket.clone(), indices, only_this_node };
        self.peers.control.ask(CallSpec::member("find cached", group), PATIENCE, &request).await
    }
}
