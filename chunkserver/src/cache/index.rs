//! The entries of the cache in order of use, and their total size. It does no I/O.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::ids::AttemptId;
use common::time::WallTime;
use lru::LruCache;

use super::entry::Entry;

pub(super) struct Index {
    /// The complete entries, each with the time of its last use.
    complete: LruCache<AttemptId, (Arc<Entry>, WallTime)>,
    /// The entries that are being filled. There are few of them, and they are never evicted.
    filling: BTreeMap<AttemptId, Arc<Entry>>,
    complete_bytes: u64,
}

impl Default for Index {
    fn default() -> Self {
        Self { complete: LruCache::unbounded(), filling: BTreeMap::new(), complete_bytes: 0 }
    }
}

impl Index {
    pub(super) fn bytes(&self) -> u64 {
        self.complete_bytes + self.filling_bytes()
    }

    pub(super) fn filling_bytes(&self) -> u64 {
        self.filling.values().map(|entry| entry.chunk.disk_bytes()).sum()
    }

    pub(super) fn peek(&self, key: AttemptId) -> Option<&Arc<Entry>> {
        self.complete.peek(&key).map(|(entry, _)| entry).or_else(|| self.filling.get(&key))
    }

    pub(super) fn touch(&mut self, key: AttemptId, now: WallTime) -> Option<Arc<Entry>> {
        if let Some((_, used)) = self.complete.get_mut(&key) {
            *used = now;
        }
        self.peek(key).cloned()
    }

    /// Adds `entry`, or moves it to the complete entries. Returns the entry that it replaces.
    pub(super) fn insert(&mut self, entry: Arc<Entry>, used: WallTime) -> Option<Arc<Entry>> {
        let (key, replaced) = (entry.chunk.key, self.take(entry.chunk.key));
        if entry.is_complete() {
            self.complete_bytes += entry.chunk.disk_bytes();
            self.complete.put(key, (entry, used));
        } else {
            self.filling.insert(key, entry);
        }
        replaced
    }

    /// Removes `entry`, unless a newer entry has its key.
    pub(super) fn remove(&mut self, entry: &Arc<Entry>) {
        if self.peek(entry.chunk.key).is_some_and(|current| Arc::ptr_eq(current, entry)) {
            self.take(entry.chunk.key);
        }
    }

    /// Removes the least recently used entries until at most `bytes_max` remain. Also removes every entry that was last
    /// used before `unused_since_millis`.
    pub(super) fn evict(&mut self, bytes_max: u64, unused_since_millis: Option<u64>) -> Vec<Arc<Entry>> {
        let (room, mut evicted) = (bytes_max.saturating_sub(self.filling_bytes()), Vec::new());
        while let Some((&key, (_, used))) = self.complete.peek_lru()
            && (self.complete_bytes > room || Some(used.as_millis()) < unused_since_millis)
        {
            evicted.extend(self.take(key));
        }
        evicted
    }

    fn take(&mut self, key: AttemptId) -> Option<Arc<Entry>> {
        let Some((entry, _)) = self.complete.pop(&key) else { return self.filling.remove(&key) };
        self.complete_bytes -= entry.chunk.disk_bytes();
        Some(entry)
    }
}
