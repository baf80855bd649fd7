//! Collects the digests of the chunks that a download has read completely, and combines them into the file's digest.

use std::collections::BTreeMap;

use common::digest::{self, ChunkHasher};
use common::ids::Digest;

#[derive(Default)]
pub(super) struct ChunkDigests {
    /// By chunk index.
    digests: BTreeMap<u32, Digest>,
    /// The file's digest, assuming that the file has only one chunk.
    single: Option<Digest>,
}

impl ChunkDigests {
    /// Adds the chunk whose bytes went through `hasher`.
    pub(super) fn add(&mut self, index: u32, hasher: &ChunkHasher) {
        self.digests.insert(index, hasher.finish());
        if index == 0 {
            self.single = Some(hasher.finish_single());
        }
    }

    /// The digest of the file if all of its `count` chunks were added.
    pub(super) fn file_digest(&self, count: u64) -> Option<Digest> {
        if self.digests.len() as u64 != count {
            return None;
        }
        match count {
            0 => Some(digest::empty()),
            1 => self.single,
            _ => digest::combine(&self.digests.values().copied().collect::<Vec<_>>()),
        }
    }
}
