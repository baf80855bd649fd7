//! The interface through which an upload of the leader gets its bytes.
use std::ops::Range;

use common::digest::ChunkHasher;
use proto::error::RpcError;

use crate::cluster::api::kept_chunks::Sealer;

/// The bytes of an upload. A chunk may be opened several times, and has the same bytes each time.
pub(crate) trait Content: Sync {
    type Frames: Frames;
    const SEALER: Sealer;
    /// The fail point after each stored chunk.
    const STORED: &'static str;
    /// Whether the upload lasts until the supernodes have published or refused it.
    const AWAITS_OUTCOME: bool = true;

    /// Opens the chunk `index`, which has the bytes `range` of the file.
    fn open(&self, index: u32, range: Range<u64>) -> Self::Frames;

    /// Whether the chunks must not queue behind those of a backlog.
    fn is_urgent(&self) -> bool;
}

/// The bytes of one chunk.
pub(crate) trait Frames: Send + 'static {
    /// Replaces `frame` with the next `DATA_BYTES_MAX` bytes, or with the rest of the chunk, which may be empty.
    fn read(&mut self, frame: &mut Vec<u8>) -> impl Future<Output = Result<(), RpcError>> + Send;

    /// Checks the whole chunk before its put completes.
    fn verify(&self, _: &ChunkHasher) -> Result<(), RpcError> {
        Ok(())
    }
}
