//! Copies of files across clusters: the policy of a bucket, drains of clusters, and the progress of copying.
//!
//! The calls are methods of [`crate::Client`], such as [`crate::Client::set_cluster_policy`]. They are for
//! administrators, and fail with `E_FEATURE_LEVEL` until all supernodes support replication.

mod policy;
mod status;

pub use policy::{ClusterAck, ClusterPolicy, PolicyChange};
pub use status::{BacklogEntry, ReplicationStatus, Route};
