//! The patches that the supernodes held for a version, and that no cluster has folded into chunks.
//!
//! Invariant (P3): a version is salvaged with all its patches or not at all. They are verified by the checksums of the
//! database's pages.

use std::collections::BTreeMap;

use bytes::Bytes;
use common::ids::VersionId;
use rusqlite::Connection;
use service::row::{self, sql};

/// Disjoint ranges of a file, by their starts.
#[derive(Default)]
pub(super) struct Patches(BTreeMap<u64, Patch>);

struct Patch {
    end: u64,
    /// Empty for zeros. May continue beyond `end`.
    content: Bytes,
}

/// The chain and the sequence of `version`; `None` if it has no patches, or the table is damaged.
pub(super) fn position(tables: &Connection, version: VersionId) -> Option<(u64, u64)> {
    row::one(tables, "SELECT chain_id, sequence FROM patched_versions WHERE version_id = ?1", [sql(version)]).ok()
}

/// Returns the base of the content at `sequence` in `chain`, and the patches above it.
pub(super) fn read(tables: &Connection, chain: u64, sequence: u64) -> rusqlite::Result<(VersionId, Patches)> {
    let query = "SELECT version_id, sequence FROM patch_bases WHERE chain_id = ?1 AND sequence <= ?2
                 ORDER BY sequence DESC LIMIT 1";
    let (base, folded): (VersionId, u64) = row::one(tables, query, [chain, sequence].map(sql))?;
    let query = "SELECT start_bytes, end_bytes, content FROM patches
                 WHERE chain_id = ?1 AND sequence > ?2 AND sequence <= ?3 ORDER BY patch_id";
    let mut patches = Patches::default();
    for (start, end, content) in row::all::<(u64, u64, Vec<u8>)>(tables, query, [chain, folded, sequence].map(sql))? {
        patches.add(start, end, content.into());
    }
    Ok((base, patches))
}

impl Patches {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Replaces the bytes from `start` to `end` with `content`, or with zeros if that is empty.
    pub(super) fn add(&mut self, start: u64, end: u64, content: Bytes) {
        if start < end {
            self.split_at(start);
            self.split_at(end);
            self.0.extract_if(start..end, |_, _| true).for_each(drop);
            self.0.insert(start, Patch { end, content });
        }
    }

    fn split_at(&mut self, offset: u64) {
        if let Some((start, patch)) = self.0.range_mut(..offset).next_back().filter(|(_, patch)| patch.end > offset) {
            let content = patch.content.slice(patch.content.len().min((offset - start) as usize)..);
            let end = std::mem::replace(&mut patch.end, offset);
            self.0.insert(offset, Patch { end, content });
        }
    }

    /// Applies the patches to `bytes`, which begin at `offset` in the file.
    pub(super) fn overlay(&self, bytes: &mut [u8], offset: u64) {
        let end = offset + bytes.len() as u64;
        for (start, patch) in self.0.range(..end).rev().take_while(|(_, patch)| patch.end > offset) {
            let relative = |origin: u64| (offset.max(*start) - origin) as usize..(end.min(patch.end) - origin) as usize;
            let covered = bytes.get_mut(relative(offset)).unwrap_or_default();
            match patch.content.get(relative(*start)) {
                Some(content) => covered.copy_from_slice(content),
                None => covered.fill(0),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use common::random::Random;

    use super::*;

    #[test]
    fn later_patches_replace_earlier_ones() {
        let random = Random::seeded(1);
        for _ in 0..100 {
            let mut patches = Patches::default();
            let mut expected = [1; 256];
            for round in 0..8 {
                let mut ends = [0; 2];
                random.fill(&mut ends);
                ends.sort_unstable();
                let covered = &mut expected[ends[0].into()..ends[1].into()];
                let mut content = Bytes::new();
                covered.fill(0);
                if round % 3 > 0 {
                    random.fill(covered);
                    content = covered.to_vec().into();
                }
                patches.add(ends[0].into(), ends[1].into(), content);
            }
            let mut found = [1; 256];
            found.chunks_mut(50).zip(0..).for_each(|(block, index)| patches.overlay(block, index * 50));
            assert_eq!(found, expected);
        }
    }
}
