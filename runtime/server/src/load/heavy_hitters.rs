//! A bounded map that keeps the keys with the most requests, and those with the most bytes.
//!
//! This is the Space-Saving algorithm (Metwally, Agrawal and El Abbadi, 2005), with evictions in batches, so that an
//! update needs no ordered structure. A new key may have been evicted before, so its rank starts at the highest rank
//! that was ever evicted. Without that head start, established keys would displace a late heavy key again and again.
//!
//! Invariants: a key with more than `4 / keys_max` of all requests or of all bytes is present. Its amounts never exceed
//! the true ones, and are exact until the map first fills up.

use std::collections::HashMap;
use std::hash::Hash;

use proto::load::Amounts;

#[derive(Debug)]
pub(super) struct HeavyHitters<K> {
    keys_max: usize,
    entries: HashMap<K, Entry>,
    /// No absent key has had more requests or bytes than this.
    floor: Rank,
    /// Reused by each eviction.
    ranks: Vec<u64>,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    amounts: Amounts,
    /// The floor when the key was inserted.
    head_start: Rank,
}

#[derive(Clone, Copy, Debug, Default)]
struct Rank {
    requests: u64,
    bytes: u64,
}

impl Entry {
    const fn rank(&self) -> Rank {
        Rank {
            requests: self.head_start.requests.saturating_add(self.amounts.requests),
            bytes: self.head_start.bytes.saturating_add(self.amounts.bytes()),
        }
    }
}

impl<K: Clone + Eq + Hash> HeavyHitters<K> {
    pub(super) fn new(keys_max: usize) -> Self {
        Self { keys_max, entries: HashMap::new(), floor: Rank::default(), ranks: Vec::new() }
    }

    pub(super) fn add(&mut self, key: K, amounts: Amounts) {
        if let Some(entry) = self.entries.get_mut(&key) {
            entry.amounts += amounts;
            return;
        }
        if self.entries.len() >= self.keys_max {
            self.evict();
        }
        self.entries.insert(key, Entry { amounts, head_start: self.floor });
    }

    /// Removes all keys, and keeps the memory.
    pub(super) fn clear(&mut self) {
        self.entries.clear();
        self.floor = Rank::default();
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (K, Amounts)> {
        self.entries.iter().map(|(key, entry)| (key.clone(), entry.amounts))
    }

    /// Keeps at most a quarter of the keys for their requests, and another quarter for their bytes.
    fn evict(&mut self) {
        let requests = self.upper_quartile(|rank| rank.requests);
        let bytes = self.upper_quartile(|rank| rank.bytes);
        self.entries.retain(|_, entry| entry.rank().requests > requests || entry.rank().bytes > bytes);
        self.floor = Rank { requests, bytes };
    }

    fn upper_quartile(&mut self, measure: fn(Rank) -> u64) -> u64 {
        self.ranks.clear();
        self.ranks.extend(self.entries.values().map(|entry| measure(entry.rank())));
        let position = self.ranks.len() * 3 / 4;
        *self.ranks.select_nth_unstable(position).1
    }
}

#[cfg(test)]
mod tests {
    use proto::load::LoadKey;

    use super::*;

    const KEYS_MAX: usize = 64;

    fn key(user_id: u64) -> LoadKey {
        LoadKey { user_id, ..LoadKey::default() }
    }

    fn find(map: &HeavyHitters<LoadKey>, user_id: u64) -> Option<Amounts> {
        map.iter().find(|(found, _)| *found == key(user_id)).map(|(_, amounts)| amounts)
    }

    #[test]
    fn heavy_keys_of_either_measure_survive_a_flood() {
        let mut map = HeavyHitters::new(KEYS_MAX);
        let large = Amounts { read_bytes: 1 << 30, ..Amounts::REQUEST };
        map.add(key(1), large);
        for light in 100..20_100 {
            map.add(key(light), Amounts { written_bytes: 100, ..Amounts::REQUEST });
            if light % 10 == 0 {
                map.add(key(2), Amounts::REQUEST);
            }
            assert!(map.entries.len() <= KEYS_MAX);
        }
        assert_eq!(find(&map, 1), Some(large));
        assert_eq!(find(&map, 2), Some(Amounts::REQUEST.times(2000)));
    }

    #[test]
    fn late_heavy_key_displaces_established_keys() {
        let mut map = HeavyHitters::new(KEYS_MAX);
        // Each of them has more requests than the late key gets between two evictions.
        for established in 10..40 {
            map.add(key(established), Amounts::REQUEST.times(100 + established));
        }
        for light in 100..10_100 {
            map.add(key(light), Amounts::REQUEST);
            map.add(key(1), Amounts::REQUEST);
        }
        let requests = find(&map, 1).unwrap().requests;
        assert!((9000..=10_000).contains(&requests), "{requests}");
    }
}
