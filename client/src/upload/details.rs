//! Adds the version's durability across clusters to an upload receipt.
//!
//! Invariant (P1): the result reports synchronous replication only if the supernodes have confirmed that enough
//! clusters store the version. The bucket's policy at the start of the upload is no proof, because the policy may
//! change before the version is published.

use std::sync::atomic::Ordering;

use serde::Serialize;
use utoipa::ToSchema;

use super::receipt::UploadReceipt;
use super::session::OpenedUpload;
use crate::replication::ClusterAck;

/// A receipt, with the clusters that stored the version when it was acknowledged.
#[derive(Clone, PartialEq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct UploadDetails {
    /// The version, and its durability in the cluster that received it.
    #[serde(flatten)]
    pub receipt: UploadReceipt,
    /// `sync` or `async`, whichever applied. Null if the bucket uses one cluster, and for an inline file.
    #[schema(value_type = Option<String>)]
    pub cluster_ack: Option<ClusterAck>,
    /// The names of the clusters that are known to store the file when the upload is acknowledged.
    pub clusters: Vec<String>,
    /// Whether the servers have confirmed that a mount's version did not become a conflict copy.
    #[serde(skip)]
    pub is_at_target: bool,
}

impl UploadDetails {
    pub(super) fn unreplicated(receipt: UploadReceipt) -> Self {
        Self { cluster_ack: None, clusters: receipt.cluster.iter().cloned().collect(), is_at_target: false, receipt }
    }

    /// Reports synchronous replication only if the supernodes confirm it, and asynchronous otherwise. Never fails,
    /// because the version is already published.
    pub(super) async fn confirm(session: &OpenedUpload, receipt: UploadReceipt) -> Self {
        let details =
            Self { is_at_target: session.is_at_target.load(Ordering::Relaxed), ..Self::unreplicated(receipt) };
        let policy = session.cluster_policy;
        if policy.clusters <= 1 {
            return details;
        }
        if policy.cluster_ack == ClusterAck::Sync
            && let Some(entry) = session.status().await.ok().and_then(|status| status.entry)
            && entry.clusters.len() >= policy.clusters as usize
        {
            return Self { cluster_ack: Some(ClusterAck::Sync), clusters: entry.clusters, ..details };
        }
        Self { cluster_ack: Some(ClusterAck::Async), ..details }
    }
}
