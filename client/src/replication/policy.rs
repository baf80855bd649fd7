//! How a bucket's files are spread over clusters.

use std::str::FromStr;

use proto::names::v1 as wire;
use serde::{Deserialize, Serialize};

/// When an upload to a replicated bucket is acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum ClusterAck {
    /// When one cluster has the file. The others copy it afterwards.
    Async,
    /// When all of the file's clusters have it.
    Sync,
}

impl FromStr for ClusterAck {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "async" => Ok(Self::Async),
            "sync" => Ok(Self::Sync),
            _ => Err("expected sync or async"),
        }
    }
}

/// The replication settings of a bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[non_exhaustive]
pub struct ClusterPolicy {
    /// The number of clusters that store each file.
    pub clusters: u32,
    /// When uploads are acknowledged. This setting has no effect with one cluster.
    pub cluster_ack: ClusterAck,
}

impl Default for ClusterPolicy {
    fn default() -> Self {
        Self { clusters: 1, cluster_ack: ClusterAck::Async }
    }
}

impl From<wire::ClusterPolicy> for ClusterPolicy {
    fn from(wire: wire::ClusterPolicy) -> Self {
        Self { clusters: wire.clusters, cluster_ack: if wire.sync { ClusterAck::Sync } else { ClusterAck::Async } }
    }
}
