//! The file version that a client's ticket permits it to read, and the cache keys of its chunks.
//!
//! A get names a chunk by its *version key*, which the ticket alone determines. The cache stores the chunk under its
//! *shared key*, which comes from the manifest, and adds the version key as an alias. Copies and updates therefore hit
//! the chunks that they share with other versions.
//!
//! Invariant (P9): no key depends on the content alone, so a hit does not reveal that an unrelated file has the same
//! content. A ticket's digest would not even prove possession: the uploader states it for a file of one chunk.

use bytes::Bytes;
use common::cache::derive_key;
use common::error::Kind;
use common::ids::{AttemptId, ClusterId, Digest};
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as files;
use proto::ticket::v1::Place;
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
    /// Set if only some clusters may cache the version.
    pub(super) place: Option<Place>,
    pub(super) place_revision: u64,
}

impl File {
    /// `body` is the verified content of `ticket`.
    pub(super) fn from_ticket(ticket: Bytes, body: Body) -> Result<Self, RpcError> {
        let refused = || RpcError::new(Kind::Denied, ErrorCode::TicketPurpose, "the ticket is not for a cached read");
        let Some(Purpose::Read(read)) = body.purpose else { return Err(refused()) };
        let digest = read.place.as_ref().map_or(&read.digest, |place| &place.digest);
        let digest = Digest::try_from(digest.as_ref()).map_err(|_| refused())?;
        let ids = std::iter::once(&read.cluster_id).chain(read.others.iter().map(|other| &other.cluster_id));
        let holders = ids.filter_map(|id| ClusterId::try_from(id.as_ref()).ok()).collect();
        Ok(Self {
            ticket,
            version: read.version,
            size: read.size,
            digest,
            holders,
            place: read.place,
            place_revision: read.place_revision,
        })
    }

    /// The version key of a chunk. It includes the digest, because a restore from a backup could reuse a version id.
    pub(super) fn key(&self, index: u32) -> AttemptId {
        derive_key("dbfs cache key 1", &[&self.version.to_be_bytes(), self.digest.bytes(), &index.to_be_bytes()])
    }

    /// The key that chooses the nodes that cache `chunk`. It is the same in every version that contains the chunk.
    pub(super) fn placement_key(&self, chunk: ChunkInfo) -> AttemptId {
        if chunk.length == self.size { self.single_chunk_placement_key() } else { placement_key(chunk.digest) }
    }

    /// The placement key if the file has only one chunk. It needs no manifest, so a lookup can ask a single node.
    pub(super) fn single_chunk_placement_key(&self) -> AttemptId {
        placement_key(self.digest)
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

/// The shared key of `chunk`, which `holder` lists as `location` in its manifest. Returns `None` if the holder lists
/// other content.
pub(super) fn shared_key(holder: ClusterId, location: &files::ChunkLocation, chunk: ChunkInfo) -> Option<AttemptId> {
    let (chunk_bytes, length) = (chunk.chunk_bytes.to_be_bytes(), chunk.length.to_be_bytes());
    let fields: [&[u8]; 5] = [holder.bytes(), chunk.digest.bytes(), &chunk_bytes, &length, &location.attempt];
    (location.digest.as_ref() == chunk.digest.bytes()).then(|| derive_key("dbfs cache shared key 1", &fields))
}

fn placement_key(digest: Digest) -> AttemptId {
    derive_key("dbfs cache placement 1", &[digest.bytes()])
}
