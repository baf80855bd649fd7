//! The decoders and the cache that all requests for thumbnails share.

use std::sync::Arc;

use common::ids::{Digest, VersionId};
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use tokio::sync::Semaphore;

use super::render::Thumbnail;

const DECODERS_MAX: usize = 2;
const CACHE_BYTES_MAX: u64 = 16 << 20;

type Key = (Option<VersionId>, Option<Digest>);

pub(crate) struct Thumbnails {
    pub(super) decoders: Arc<Semaphore>,
    pub(super) cache: Cache<Key, Thumbnail, BySize>,
}

impl Default for Thumbnails {
    fn default() -> Self {
        let cache = Cache::with_weighter(1024, CACHE_BYTES_MAX, BySize);
        Self { decoders: Arc::new(Semaphore::new(DECODERS_MAX)), cache }
    }
}

#[derive(Clone)]
pub(super) struct BySize;

impl Weighter<Key, Thumbnail> for BySize {
    fn weight(&self, _: &Key, thumbnail: &Thumbnail) -> u64 {
        256 + thumbnail.bytes.len() as u64
    }
}
