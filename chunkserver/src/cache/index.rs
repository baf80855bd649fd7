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
    /// The aliases of each entry that has any, oldest first.
    aliases: BTreeMap<AttemptId, Vec<AttemptId>>,
    /// The key of the entry that each alias refers to.
    targets: BTreeMap<AttemptId, AttemptId>,
}

impl Default for Index {
    fn default() -> Self {
        Self {
            complete: LruCache::unbounded(),
            filling: BTreeMap::new(),
            complete_bytes: 0,
            aliases: BTreeMap::new(),
            targets: BTreeMap::new(),
        }
    }
}

impl Index {
    pub(super) fn bytes(&self) -> u64 {
        self.complete_bytes + self.filling_bytes()
    }

    pub(super) fn filling_bytes(&self) -> u64 {
        self.filling.values().map(|entry| entry.chunk.disk_bytes()).sum()
    }

    /// Returns the entry that has `key` as its key or as an alias.
    pub(super) fn peek(&self, key: AttemptId) -> Option<&Arc<Entry>> {
        self.find(key).or_else(|| self.find(*self.targets.get(&key)?))
    }

    fn find(&self, key: AttemptId) -> Option<&Arc<Entry>> {
        self.complete.peek(&key).map(|(entry, _)| entry).or_else(|| self.filling.get(&key))
    }

    pub(super) fn touch(&mut self, key: AttemptId, now: WallTime) -> Option<Arc<Entry>> {
        let entry = Arc::clone(self.peek(key)?);
        if let Some((_, used)) = self.complete.get_mut(&entry.chunk.key) {
            *used = now;
        }
        Some(entry)
    }

    pub(super) fn aliases(&self, key: AttemptId) -> Vec<AttemptId> {
        self.aliases.get(&key).cloned().unwrap_or_default()
    }

    /// Makes `alias` refer to the entry with `key`, unless the alias is in use or the entry is gone. Replaces the
    /// oldest alias if the entry has no room.
    pub(super) fn add_alias(&mut self, key: AttemptId, alias: AttemptId) {
        let Some(entry) = self.find(key).filter(|_| self.peek(alias).is_none()) else { return };
        let aliases_max = entry.chunk.aliases_max();
        let aliases = self.aliases.entry(key).or_default();
        aliases.push(alias);
        self.targets.insert(alias, key);
        if aliases.len() > aliases_max {
            self.targets.remove(&aliases.remove(0));
        }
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
        if self.find(entry.chunk.key).is_some_and(|current| Arc::ptr_eq(current, entry)) {
            self.take_with_aliases(entry.chunk.key);
        }
    }

    /// Removes the least recently used entries until at most `bytes_max` remain. Also removes every entry that was last
    /// used before `unused_since_millis`.
    pub(super) fn evict(&mut self, bytes_max: u64, unused_since_millis: Option<u64>) -> Vec<Arc<Entry>> {
        let (room, mut evicted) = (bytes_max.saturating_sub(self.filling_bytes()), Vec::new());
        while let Some((&key, (_, used))) = self.complete.peek_lru()
            && (self.complete_bytes > room || Some(used.as_millis()) < unused_since_millis)
        {
            evicted.extend(self.take_with_aliases(key));
        }
        evicted
    }

    fn take_with_aliases(&mut self, key: AttemptId) -> Option<Arc<Entry>> {
        for alias in self.aliases.remove(&key).unwrap_or_default() {
            self.targets.remove(&alias);
        }
        self.take(key)
    }

    fn take(&mut self, key: AttemptId) -> Option<Arc<Entry>> {
        let Some((entry, _)) = self.complete.pop(&key) else { return self.filling.remove(&key) };
        self.complete_bytes -= entry.chunk.disk_bytes();
        Some(entry)
    }
}
