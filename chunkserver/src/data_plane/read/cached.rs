//! The interfaces through which the data plane reads the chunks of other clusters and of tiers from the read cache.

use std::ops::Range;
use std::sync::Arc;

use chunkstore::reader::Part;
use common::ids::AttemptId;
use futures::future::BoxFuture;
use proto::bulk::grant::Grant;
use proto::bulk::message::Failure;
use proto::overlay::v1::CacheRead;
use proto::ticket::Body;

pub(crate) type CacheOrigins = (Arc<dyn CachedChunks>, Arc<dyn TieredChunks>);

/// The kind of server that a cache miss waits for.
#[derive(Clone, Copy)]
pub(crate) enum Remote {
    Cluster,
    Tier,
    /// The nodes of this cluster that hold the fragments of a chunk.
    Fragments,
}

/// The provider of other clusters' chunks.
pub(crate) trait CachedChunks: Send + Sync {
    /// Checks that `read`, whose ticket has the verified content `body`, permits reading `attempt`. Does no I/O.
    fn open(self: Arc<Self>, read: CacheRead, body: Body, attempt: AttemptId) -> Result<Box<dyn CachedChunk>, Failure>;
}

/// The provider of this cluster's chunks that are in a tier.
pub(crate) trait TieredChunks: Send + Sync {
    /// Starts a get. The caller must have verified `grant`. `place_revision` is that of [`CacheRead`]. Does no I/O.
    fn open_granted(self: Arc<Self>, grant: Grant, place_revision: u64) -> Box<dyn CachedChunk>;
}

/// One get request that the cache serves.
pub(crate) trait CachedChunk: Send {
    /// Where the chunk must be fetched from; `None` if it is completely cached.
    fn remote(&self) -> Option<Remote>;

    /// Returns the verified blocks at the start of the unread range `left` (at most 1 MiB), and the chunk's length.
    /// `left` begins at a block boundary, where the previous part ended. The call may wait for another cluster.
    fn next(&mut self, left: Range<u64>) -> BoxFuture<'_, Result<(Part, u64), Failure>>;
}
