//! The file version that a client's ticket permits it to read.

use bytes::Bytes;
use common::error::Kind;
use common::ids::{AttemptId, ClusterId, Digest};
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as files;
use proto::ticket::{Body, Purpose};

use crate::cache::entry::ChunkInfo;
use crate::cluster::api::ticket::is_chunk_size;

pub(super) struct File {
    pub(super) ticket: Bytes,
    pub(super) version: u64,
    pub(super) size: u64,
    pub(super) digest: Digest,
    /// The clusters that store the version.
    pub(super) holders: Vec<ClusterId>,
}

impl File {
    /// `body` is the verified content of `ticket`.
    pub(super) fn from_ticket(ticket: Bytes, body: Body) -> Result<Self, RpcError> {
        let refused = || RpcError::new(Kind::Denied, ErrorCode::TicketPurpose, "the ticket is not for a cached read");
        let Some(Purpose::Read(read)) = body.purpose else { return Err(refused()) };
        let digest = Digest::try_from(read.digest.as_ref()).map_err(|_| refused())?;
        let ids = std::iter::once(&read.cluster_id).chain(read.others.iter().map(|other| &other.cluster_id));
        let holders = ids.filter_map(|id| ClusterId::try_from(id.as_ref()).ok()).collect();
        Ok(Self { ticket, version: read.version, size: read.size, digest, holders })
    }

    /// The cache key of a chunk. It includes the digest, because a restore from a backup could reuse a version id. It
    /// also includes the version id, so that a cache hit does not reveal that another file has the same content (P9).
    pub(super) fn key(&self, index: u32) -> AttemptId {
        let (mut hasher, mut key) = (blake3::Hasher::new_derive_key("dbfs cache key 1"), [0; 16]);
        hasher.update(&self.version.to_be_bytes()).update(self.digest.bytes()).update(&index.to_be_bytes());
        hasher.finalize_xof().fill(&mut key);
        AttemptId::from_bytes(key)
    }

    /// Validates a chunk that another node has reported. Returns `None` if it cannot be a chunk of this file.
    pub(super) fn check(&self, chunk_bytes: u64, chunk: &files::ChunkLocation) -> Option<ChunkInfo> {
        if !is_chunk_size(chunk_bytes) {
            return None;
        }
        let length = self.size.saturating_sub(u64::from(chunk.index) * chunk_bytes).min(chunk_bytes);
        let digest = Digest::try_from(chunk.digest.as_ref()).ok()?;
        let info = ChunkInfo { key: self.key(chunk.index), chunk_bytes, length, digest };
        (length > 0 && length == chunk.length).then_some(info)
    }

    pub(super) fn chunk_count(&self, chunk_bytes: u64) -> u32 {
        u32::try_from(self.size.div_ceil(chunk_bytes)).unwrap_or(u32::MAX)
    }
}
