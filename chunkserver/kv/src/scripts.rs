//! What the scripts on one node share: the cache of their sources, and the locks that keep their conflicts rare.
//!
//! The locks only save work. A script's writes apply on the condition that its keys are unchanged.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use bytes::Bytes;
use tokio::sync::{Mutex, MutexGuard, RwLock, RwLockWriteGuard, Semaphore};

/// Beyond this size, the oldest sources are forgotten. Clients load them again after `NOSCRIPT`.
const CACHE_BYTES_MAX: usize = 32 << 20;
/// The memory of a cached source, in addition to its bytes.
const SOURCE_OVERHEAD_BYTES: usize = 256;
/// Scripts that run at the same time. Each takes a thread, and may take its limit of memory.
const RUNNING_MAX: usize = 4;
const KEY_LOCKS: usize = 1024;
const GATES: usize = 256;

/// The id of a store, and the SHA-1 of a source.
type Name = (u64, String);

#[derive(Default)]
struct Cache {
    sources: HashMap<Name, Bytes>,
    oldest_first: VecDeque<Name>,
    bytes: usize,
}

pub(crate) struct Scripts {
    cache: parking_lot::Mutex<Cache>,
    pub(crate) running: Arc<Semaphore>,
    hasher: RandomState,
    key_locks: Vec<Mutex<()>>,
    gates: Vec<RwLock<()>>,
}

impl Default for Scripts {
    fn default() -> Self {
        Self {
            cache: parking_lot::Mutex::default(),
            running: Arc::new(Semaphore::new(RUNNING_MAX)),
            hasher: RandomState::new(),
            key_locks: (0..KEY_LOCKS).map(|_| Mutex::default()).collect(),
            gates: (0..GATES).map(|_| RwLock::default()).collect(),
        }
    }
}

/// The name by which Redis clients know a source.
pub(crate) fn sha1(source: &[u8]) -> String {
    hex::encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, source))
}

impl Scripts {
    /// Caches `source`, and returns its SHA-1.
    pub(crate) fn remember(&self, store: u64, source: &Bytes) -> String {
        let name = (store, sha1(source));
        let cache = &mut *self.cache.lock();
        if !cache.sources.contains_key(&name) {
            cache.sources.insert(name.clone(), source.clone());
            cache.oldest_first.push_back(name.clone());
            cache.bytes += source.len() + SOURCE_OVERHEAD_BYTES;
        }
        while cache.bytes > CACHE_BYTES_MAX
            && let Some(oldest) = cache.oldest_first.pop_front().and_then(|name| cache.sources.remove(&name))
        {
            cache.bytes -= oldest.len() + SOURCE_OVERHEAD_BYTES;
        }
        name.1
    }

    pub(crate) fn find(&self, store: u64, sha1: String) -> Option<Bytes> {
        self.cache.lock().sources.get(&(store, sha1)).cloned()
    }

    pub(crate) fn forget_all(&self, store: u64) {
        let cache = &mut *self.cache.lock();
        cache.sources.retain(|name, _| name.0 != store);
        cache.oldest_first.retain(|name| name.0 != store);
        cache.bytes = cache.sources.values().map(|source| source.len() + SOURCE_OVERHEAD_BYTES).sum();
    }

    /// Waits until no other script uses one of `keys`.
    pub(crate) async fn lock_keys(&self, store: u64, keys: &[Bytes]) -> Vec<MutexGuard<'_, ()>> {
        // All scripts take their locks in the same order, so they cannot deadlock.
        let numbers =
            BTreeSet::from_iter(keys.iter().map(|key| self.hasher.hash_one((store, key)) as usize % KEY_LOCKS));
        let mut guards = Vec::new();
        for number in numbers {
            if let Some(lock) = self.key_locks.get(number) {
                guards.push(lock.lock().await);
            }
        }
        guards
    }

    /// Waits for the writes in progress on this node, and blocks further ones.
    pub(crate) async fn close_gates(&self) -> Vec<RwLockWriteGuard<'_, ()>> {
        futures::future::join_all(self.gates.iter().map(RwLock::write)).await
    }

    /// Every write to a shard holds its gate shared. A script that keeps losing to such writes takes the gate alone.
    #[expect(clippy::indexing_slicing, reason = "the index is a remainder of the length")]
    pub(crate) fn gate(&self, store: u64, shard: u32) -> &RwLock<()> {
        &self.gates[store.wrapping_add(shard.into()) as usize % GATES]
    }
}
