//! Serves the block checksums of a chunk: to a node whose replica has lost its own (P5), and to a reader that looks for
//! holes.

use std::ops::Range;

use chunkstore::reader::Part;
use common::units::BLOCK_BYTES;
use futures::future::BoxFuture;
use proto::bulk::blocks;
use proto::bulk::grant::Grant;
use proto::bulk::message::Failure;

use super::cached::{CachedChunk, Remote};
use crate::data_plane::server::{DataPlane, failure};

/// One get with a `checksums_grant`, which the caller has verified.
pub(super) struct StoredChecksums {
    pub(super) plane: DataPlane,
    pub(super) grant: Grant,
}

impl CachedChunk for StoredChecksums {
    fn remote(&self) -> Option<Remote> {
        None
    }

    fn next(&mut self, _: Range<u64>) -> BoxFuture<'_, Result<(Part, u64), Failure>> {
        Box::pin(async move {
            let stored = self.plane.store().block_checksums(self.grant.attempt).await;
            let stored = stored.map_err(|error| failure::from_store_error(self.plane.me(), &error))?;
            let mut block: Vec<u8> = stored.into_iter().flat_map(u64::to_be_bytes).collect();
            block.resize(BLOCK_BYTES, 0);
            let checksums = blocks::checksums(self.grant.attempt, 0, &block);
            Ok((Part { first_block: 0, bytes: block.into(), checksums }, BLOCK_BYTES as u64))
        })
    }
}
