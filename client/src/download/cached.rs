//! Reads a small file from the shared cache. After a miss, caches the content that was read from the nodes.

use std::sync::Arc;
use std::time::Duration;

use common::task;
use parking_lot::Mutex;

use super::manifest::Version;
use crate::shared_cache::{CACHED_BYTES_MAX, CacheKey, Lookup};
use crate::ticket::has_place;

/// A client reports its look-ups at most this often.
const REPORT_PERIOD: Duration = Duration::from_secs(1);

/// Collects the bytes of a single-chunk file while they are delivered. Clones share the buffer.
#[derive(Clone, Default)]
pub(super) struct CacheCollector(Arc<Mutex<Vec<u8>>>);

/// Looks up `version` in the shared cache. On a hit, sets the version's content. On a miss, returns a collector.
pub(super) async fn look_up(version: &mut Version) -> Option<CacheCollector> {
    let is_cached = version.content.is_none() && (1..=CACHED_BYTES_MAX).contains(&version.size);
    // The site of Redis is unknown.
    let cache = version.router.shared_cache.as_ref().filter(|_| is_cached && !has_place(&version.ticket.latest()))?;
    let found = cache.look_up(key(version)).await;
    version.router.report_cache_use(REPORT_PERIOD);
    match found {
        Lookup::Hit(content) => {
            version.router.throttle.acquire(version.size).await;
            version.content = Some(content);
            None
        }
        Lookup::Miss => Some(CacheCollector::default()),
        Lookup::Unavailable => None,
    }
}

fn key(version: &Version) -> CacheKey {
    CacheKey { version: version.stored_version, size: version.size, digest: version.digest }
}

impl CacheCollector {
    /// Adds the bytes at `offset`, discarding anything that a previously tried replica sent from that offset on.
    pub(super) fn add(&self, offset: u64, bytes: &[u8]) {
        let mut content = self.0.lock();
        content.truncate(usize::try_from(offset).unwrap_or(usize::MAX));
        content.extend_from_slice(bytes);
    }

    /// Stores the bytes in the cache, in the background, if they are the whole content of `version`.
    pub(super) fn store(self, version: &Version) {
        if let Some(cache) = version.router.shared_cache.clone() {
            let (key, content) = (key(version), std::mem::take(&mut *self.0.lock()));
            version.router.reporting.spawn(task::boxed(async move { cache.store(key, content).await }));
        }
    }
}
