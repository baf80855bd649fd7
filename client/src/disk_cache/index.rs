//! The size of each cached piece, and the order of eviction. It does no I/O.
//!
//! Half of the cache is *protected*, and the rest is *on probation*, as in segmented LRU. Pieces on probation are
//! evicted first. Once the protected half is full, a piece enters it only by being read again, so one scan cannot
//! displace it. As in LIRS, an evicted piece that returns is protected only if some protected piece has been idle for
//! longer. A loop over more data than fits therefore keeps hitting the same half.
//!
//! Invariant (P10): the index remembers at most as many evicted pieces as it has cached ones.

use std::collections::BTreeMap;

use common::ids::AttemptId;

/// An amount of disk space and inodes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    pub(super) bytes: u64,
    pub(super) files: u64,
}

impl Usage {
    const fn exceeds(self, limit: Self) -> bool {
        self.bytes > limit.bytes || self.files > limit.files
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    Protected,
    Probation,
    /// The piece has no file. Only the time of its last use is kept.
    Evicted,
}

#[derive(Clone, Copy)]
struct Entry {
    class: Class,
    /// The value of [`Index::uses`] at the last use.
    used: u64,
    bytes: u64,
    /// The bytes that were stored only to complete a block. Reading that many is still a part of the first use.
    unread_bytes: u32,
    /// Whether the piece may displace protected ones.
    is_reused: bool,
}

impl Entry {
    const NEW: Self = Self { class: Class::Protected, used: 0, bytes: 0, unread_bytes: 0, is_reused: false };
}

/// The pieces of one class.
#[derive(Default)]
struct Queue {
    /// By [`Entry::used`].
    keys: BTreeMap<u64, AttemptId>,
    bytes: u64,
}

impl Queue {
    fn oldest(&self) -> Option<AttemptId> {
        self.keys.values().next().copied()
    }
}

#[derive(Default)]
pub(super) struct Index {
    entries: BTreeMap<AttemptId, Entry>,
    protected: Queue,
    probation: Queue,
    evicted: Queue,
    /// Counts all uses.
    uses: u64,
    protected_max: Usage,
}

impl Index {
    pub(super) fn usage(&self) -> Usage {
        let files = self.protected.keys.len() + self.probation.keys.len();
        Usage { bytes: self.protected.bytes + self.probation.bytes, files: files as u64 }
    }

    pub(super) fn contains(&self, key: AttemptId) -> bool {
        self.entries.get(&key).is_some_and(|entry| entry.class != Class::Evicted)
    }

    /// Sets the size of the whole cache.
    pub(super) fn set_capacity(&mut self, capacity: Usage) {
        self.protected_max = Usage { bytes: capacity.bytes / 2, files: capacity.files / 2 };
        self.demote_excess();
    }

    /// Adds a piece of an earlier run, which is evicted after those added so far. Set the capacity after the last one.
    pub(super) fn restore(&mut self, key: AttemptId, bytes: u64) {
        self.take(key);
        self.insert_as_newest(key, Entry { bytes, ..Entry::NEW });
    }

    /// Records that the piece takes `bytes` after a write. Returns its class.
    pub(super) fn record_write(&mut self, key: AttemptId, bytes: u64, unread_bytes: u32) -> Class {
        let before = self.take(key);
        let unread_bytes = unread_bytes.saturating_add(before.map_or(0, |entry| entry.unread_bytes));
        let idle_since = self.protected.keys.keys().next().copied();
        let is_reused = before.is_some_and(|entry| match entry.class {
            Class::Protected | Class::Probation => entry.is_reused,
            Class::Evicted => Some(entry.used) > idle_since,
        });
        self.insert_as_newest(key, Entry { bytes, unread_bytes, is_reused, ..Entry::NEW });
        if is_reused {
            self.demote_excess();
        } else if self.protects_too_much() {
            self.demote(key);
        }
        self.class_of(key)
    }

    /// Records that `read_bytes` of the piece were read. Returns its class.
    pub(super) fn record_hit(&mut self, key: AttemptId, read_bytes: u32) -> Class {
        if self.contains(key)
            && let Some(mut entry) = self.take(key)
        {
            if read_bytes > entry.unread_bytes {
                entry.class = Class::Protected;
                entry.is_reused = true;
            }
            entry.unread_bytes = entry.unread_bytes.saturating_sub(read_bytes);
            self.insert_as_newest(key, entry);
            self.demote_excess();
        }
        self.class_of(key)
    }

    /// The next piece to evict, if the cache exceeds `limit`.
    pub(super) fn victim(&self, limit: Usage) -> Option<AttemptId> {
        self.probation.oldest().or_else(|| self.protected.oldest()).filter(|_| self.usage().exceeds(limit))
    }

    /// Records that the piece's file is gone.
    pub(super) fn remove(&mut self, key: AttemptId) {
        if let Some(entry) = self.take(key) {
            self.insert(key, Entry { class: Class::Evicted, used: entry.used, ..Entry::NEW });
        }
        while self.evicted.keys.len() as u64 > self.usage().files
            && let Some(oldest) = self.evicted.oldest()
        {
            self.take(oldest);
        }
    }

    fn class_of(&self, key: AttemptId) -> Class {
        self.entries.get(&key).map_or(Class::Evicted, |entry| entry.class)
    }

    fn protects_too_much(&self) -> bool {
        Usage { bytes: self.protected.bytes, files: self.protected.keys.len() as u64 }.exceeds(self.protected_max)
    }

    fn demote_excess(&mut self) {
        while self.protects_too_much()
            && let Some(oldest) = self.protected.oldest()
        {
            self.demote(oldest);
        }
    }

    fn demote(&mut self, key: AttemptId) {
        if let Some(entry) = self.take(key) {
            self.insert(key, Entry { class: Class::Probation, ..entry });
        }
    }

    fn insert_as_newest(&mut self, key: AttemptId, entry: Entry) {
        self.uses += 1;
        self.insert(key, Entry { used: self.uses, ..entry });
    }

    fn insert(&mut self, key: AttemptId, entry: Entry) {
        let queue = self.queue(entry.class);
        queue.keys.insert(entry.used, key);
        queue.bytes += entry.bytes;
        self.entries.insert(key, entry);
    }

    fn take(&mut self, key: AttemptId) -> Option<Entry> {
        let entry = self.entries.remove(&key)?;
        let queue = self.queue(entry.class);
        queue.keys.remove(&entry.used);
        queue.bytes -= entry.bytes;
        Some(entry)
    }

    const fn queue(&mut self, class: Class) -> &mut Queue {
        match class {
            Class::Protected => &mut self.protected,
            Class::Probation => &mut self.probation,
            Class::Evicted => &mut self.evicted,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    /// Room for 100 pieces of 4 blocks, limited by space or by inodes.
    const CAPACITIES: [Usage; 2] = [Usage { bytes: 402, files: 1000 }, Usage { bytes: 4000, files: 100 }];

    /// Reads each piece in halves of blocks. Returns the number of pieces that were cached.
    fn pass(index: &mut Index, capacity: Usage, pieces: Range<u128>) -> usize {
        index.set_capacity(capacity);
        let mut hits = 0;
        for key in pieces.map(|number| AttemptId::from_bytes(number.to_be_bytes())) {
            let is_cached = index.contains(key);
            hits += usize::from(is_cached);
            for blocks in 1..=4 {
                match is_cached {
                    true => index.record_hit(key, 1),
                    false => index.record_write(key, blocks, 1),
                };
                index.record_hit(key, 1);
                while let Some(victim) = index.victim(capacity) {
                    index.remove(victim);
                }
            }
            assert!(index.entries.len() <= 202);
        }
        hits
    }

    /// Runs the passes on an empty cache, and returns the hits of each.
    fn hits<const N: usize>(passes: [Range<u128>; N]) -> [usize; N] {
        let [by_space, by_inodes] = CAPACITIES.map(|capacity| {
            let mut index = Index::default();
            passes.clone().map(|pieces| pass(&mut index, capacity, pieces))
        });
        assert_eq!(by_space, by_inodes);
        by_space
    }

    #[test]
    fn long_scan_leaves_half_of_the_cache() {
        assert_eq!(hits([0..100, 0..100, 1000..2000, 50..100]), [0, 100, 0, 50]);
        assert_eq!(hits([0..50, 1000..2000, 0..50]), [0, 0, 50]);
    }

    #[test]
    fn loop_over_too_much_data_keeps_hitting_half_of_the_cache() {
        assert_eq!(hits([0..130, 0..130, 0..130]), [0, 50, 50]);
    }

    #[test]
    fn full_cache_takes_half_its_size_in_one_pass_and_more_in_two() {
        assert_eq!(hits([0..100, 0..100, 200..250, 200..250]), [0, 100, 0, 50]);
        assert_eq!(hits([0..100, 0..100, 200..295, 200..295, 200..295])[4], 95);
    }
}
