//! The interface to the chunkserver that hosts the replicas.

use std::sync::Arc;

use common::ids::Epoch;
use common::time::ClusterTime;
use common::tls::Identity;
use consensus::Member;
use futures::future::BoxFuture;
use proto::control::RemoteGroup;
use proto::error::RpcError;
use proto::kv_log::v1::Placement;
use proto::ticket::Body;

/// This process as a member of its cluster.
pub trait Cluster: Send + Sync {
    fn name(&self) -> &str;

    /// The id of this node.
    fn node_id(&self) -> u64;

    /// The active nodes of the cluster, with their addresses.
    fn members(&self) -> Arc<[Member]>;

    /// The TLS identity that the other nodes know.
    fn identity(&self) -> Arc<Identity>;

    fn now(&self) -> ClusterTime;

    fn supernodes(&self) -> &RemoteGroup;

    /// The latest epoch of the supernodes that this node knows.
    fn names_epoch(&self) -> Option<Epoch>;

    /// Verifies that the supernodes issued `ticket`, and that it is neither expired nor revoked.
    fn verify(&self, ticket: &[u8]) -> Result<Body, RpcError>;

    /// The placements that this node has applied. They may be outdated, but reading them needs no quorum.
    fn placements(&self) -> BoxFuture<'_, Result<Arc<Vec<Placement>>, RpcError>>;

    /// The placements from a linearizable read.
    fn confirmed_placements(&self) -> BoxFuture<'_, Result<Vec<Placement>, RpcError>>;

    /// Whether the files of removed replicas may be deleted now (P6), from a linearizable read.
    fn may_delete_replicas(&self) -> BoxFuture<'_, Result<bool, RpcError>>;
}
