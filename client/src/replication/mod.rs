//! Copies of files across clusters: the policy of a bucket, drains of clusters, and the progress of copying.
//!
//! The calls are methods of [`crate::handles::Replication`] and [`crate::handles::Clusters`], for administrators.

mod policy;
mod status;

pub use policy::{ClusterAck, ClusterPolicy};
pub use status::{BacklogEntry, ReplicationStatus, Route};
