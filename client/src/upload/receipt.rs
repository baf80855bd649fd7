//! The receipt of a finished upload.

use common::ids::{Digest, NodeId, UploadId, VersionId};
use common::path::RemotePath;
use common::units::ByteCount;
use serde::Serialize;
use utoipa::ToSchema;

use crate::json;
use crate::model::Durability;

/// The proof of an upload: what was stored, where, and how durably.
#[derive(Clone, PartialEq, Debug, Serialize, ToSchema)]
pub struct UploadReceipt {
    /// The path of the file.
    #[serde(serialize_with = "json::text")]
    #[schema(value_type = String)]
    pub path: RemotePath,
    /// The new version.
    #[schema(value_type = u64)]
    pub version: VersionId,
    /// The upload that created the version.
    #[serde(skip)]
    pub upload: UploadId,
    /// The size of the file.
    #[serde(serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub size: ByteCount,
    /// The BLAKE3 digest of the content, as `b3sum` prints it.
    #[serde(serialize_with = "json::text")]
    #[schema(value_type = String)]
    pub digest: Digest,
    /// The effective durability. Null if a retry found the file already stored, and could not determine it.
    pub durability: Option<Durability>,
    /// The nodes that store the file; empty if `durability` is null. For an inline file, these are all voting
    /// supernodes, although only `durability.copies` are certain to have it.
    pub places: Vec<CopyPlace>,
    /// The cluster that stores the file. Null for an inline file, a small file that the supernodes store.
    pub cluster: Option<String>,
    /// The number of chunks; 0 for an inline file.
    pub chunks: u32,
    /// The number of chunks that this call sent. After a resume, it may be less than `chunks`.
    pub chunks_sent: u32,
    /// The bytes that this call sent, retries not counted.
    #[serde(rename = "sent_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub sent: ByteCount,
    /// Whether an earlier call with the same key had published the version.
    #[serde(skip)]
    pub already_published: bool,
}

/// A node that stores copies of the version.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
pub struct CopyPlace {
    /// The node's id.
    #[schema(value_type = u64)]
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
