//! The RPC handlers for clusters.

mod cluster_order;
pub(crate) mod heartbeat;
pub(crate) mod order_node;
pub(crate) mod retire_cluster;
pub(crate) mod set_repair;
