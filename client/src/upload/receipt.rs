//! The receipt of a finished upload.

use common::ids::{Digest, NodeId, UploadId, VersionId};
use common::path::RemotePath;
use common::units::ByteCount;
use serde::Serialize;

use crate::json;
use crate::model::Durability;

/// The proof of an upload: what was stored, where, and how durably.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct UploadReceipt {
    /// The path of the file.
    #[serde(serialize_with = "json::text")]
    pub path: RemotePath,
    /// The new version.
    pub version: VersionId,
    /// The upload that created the version.
    #[serde(skip)]
    pub upload: UploadId,
    /// The length of the content.
    #[serde(serialize_with = "json::bytes")]
    pub size: ByteCount,
    /// The BLAKE3 digest of the content, as `b3sum` prints it.
    #[serde(serialize_with = "json::text")]
    pub digest: Digest,
    /// The effective durability. `None` if a retry found that the upload was already published, and the cluster
    /// returned no details.
    pub durability: Option<Durability>,
    /// The nodes that hold copies; empty if `durability` is `None`. For an inline file, these are the voters of the
    /// names group, and at least [`Durability::copies`] of them already have the file.
    pub places: Vec<CopyPlace>,
    /// The cluster that stores the version; `None` for a small file that the supernodes store inline.
    pub cluster: Option<String>,
    /// The number of chunks; 0 for an inline file.
    pub chunks: u32,
    /// The number of chunks that this call sent. After a resume, it may be less than `chunks`.
    pub chunks_sent: u32,
    /// The bytes that this call sent, retries not counted.
    #[serde(rename = "sent_bytes", serialize_with = "json::bytes")]
    pub sent: ByteCount,
    /// Whether an earlier call with the same key had published the version.
    #[serde(skip)]
    pub already_published: bool,
}

/// A node that stores copies of the version.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct CopyPlace {
    /// The node's id.
    pub node: NodeId,
    /// The node's name.
    pub name: String,
    /// The machine that the node runs on.
    pub host: String,
    /// The node's failure domain.
    pub zone: String,
    /// How many chunks of the version the node stores.
    pub chunks: u32,
}
