//! The interface through which an upload of the leader stores its chunks.
use std::future::ready;

use proto::files::v1::ChunkLocation;

use super::budget::STREAMS_PER_NODE;
use super::chunk::{ChunkFailure, ChunkPut, StoredChunk};
use super::links::Links;
use crate::cluster::api::kept_chunks::Sealer;

/// The bytes of an upload. A chunk may be stored several times, and has the same bytes each time.
pub(crate) trait Content: Sync {
    const SEALER: Sealer;
    /// The fail point after each stored chunk.
    const STORED: &'static str;
    /// Whether the upload lasts until the supernodes have published or refused it.
    const AWAITS_OUTCOME: bool = true;
    /// Limit on the upload's chunks in progress, even if its budget has room for more.
    const CHUNKS_AT_ONCE_MAX: usize = STREAMS_PER_NODE;

    /// Makes one attempt to store a chunk. `earlier` locates the remaining replicas of an earlier attempt.
    fn store(
        &self,
        links: &Links,
        put: ChunkPut,
        earlier: Option<ChunkLocation>,
    ) -> impl Future<Output = Result<StoredChunk, ChunkFailure>> + Send;

    /// Whether the chunks must not queue behind those of a backlog.
    fn is_urgent(&self) -> bool;

    /// Waits until it is worth repeating an attempt that has failed without the fault of a node.
    fn wait_for_retry(&self) -> impl Future<Output = ()> + Send {
        ready(())
    }

    /// Whether the upload must stay open after a failure, because another leadership continues it.
    fn has_successor(&self) -> bool {
        false
    }
}
