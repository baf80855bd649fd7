//! The patches that the supernodes held for a version, and that no cluster has folded into chunks.
//!
//! Invariant (P3): a version is salvaged with all its patches or not at all. They are verified by the checksums of the
//! database's pages.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use common::ids::VersionId;
use proto::names::v1::PatchRange;
use raft_server::row::{self, sql};
use rangemap::RangeMap;
use rusqlite::Connection;

raft_server::row! {
    struct PatchRow in patches {
        sequence: u64,
        start: u64 = start_bytes,
        end: u64 = end_bytes,
        content: Vec<u8>,
    }
}

/// The latest patch of each patched range of a file.
#[derive(Default)]
pub(super) struct Patches {
    ranges: RangeMap<u64, Patch>,
    /// The versions that the patches append, oldest first.
    pub(super) blobs: Vec<VersionId>,
}

#[derive(Clone, PartialEq, Eq)]
enum Patch {
    Bytes(PatchRange),
    /// The blob at `index` of [`Patches::blobs`], which begins at `start` in the file.
    Blob {
        index: usize,
        start: u64,
    },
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
    let span = [chain, folded, sequence].map(sql);
    let mut blobs = BTreeMap::new();
    if tables.table_exists(None, "patch_blobs")? {
        let query = "SELECT sequence, version_id, coalesce(size_bytes, 0)
                     FROM patch_blobs LEFT JOIN versions USING (version_id)
                     WHERE chain_id = ?1 AND sequence > ?2 AND sequence <= ?3";
        let rows: Vec<(u64, VersionId, u64)> = row::all(tables, query, span)?;
        blobs.extend(rows.into_iter().map(|(sequence, blob, size)| (sequence, (blob, size))));
    }
    let query = "SELECT * FROM patches WHERE chain_id = ?1 AND sequence > ?2 AND sequence <= ?3 ORDER BY patch_id";
    let mut patches = Patches::default();
    for PatchRow { sequence, start, end, content } in row::all(tables, query, span)? {
        match blobs.get(&sequence) {
            // A fold has replaced the blob with the whole file.
            Some((blob, size)) if *size > end.saturating_sub(start) => patches.add_blob_at(start..end, *blob, 0),
            Some((blob, _)) => patches.add_blob(start, end, *blob),
            None => patches.add(start, end, content.into()),
        }
    }
    Ok((base, patches))
}

impl Patches {
    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Replaces the bytes from `start` to `end` with `content`, or with zeros if that is empty.
    pub(super) fn add(&mut self, start: u64, end: u64, content: Bytes) {
        if start < end {
            self.ranges.insert(start..end, Patch::Bytes(PatchRange { offset: start, length: end - start, content }));
        }
    }

    /// Replaces the bytes from `start` to `end` with those of `blob`.
    pub(super) fn add_blob(&mut self, start: u64, end: u64, blob: VersionId) {
        self.add_blob_at(start..end, blob, start);
    }

    /// Replaces `range` with the bytes of `blob`, which begins at `start` in the file.
    fn add_blob_at(&mut self, range: Range<u64>, blob: VersionId, start: u64) {
        if !range.is_empty() {
            self.ranges.insert(range, Patch::Blob { index: self.blobs.len(), start });
            self.blobs.push(blob);
        }
    }

    /// Applies the patches to `bytes`, which begin at `offset` in the file. `read_blob` gets the index of a blob, an
    /// offset in it, and the buffer to fill.
    pub(super) fn overlay<E>(
        &self,
        bytes: &mut [u8],
        offset: u64,
        mut read_blob: impl FnMut(usize, u64, &mut [u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let end = offset + bytes.len() as u64;
        for (range, patch) in self.ranges.overlapping(offset..end) {
            let start = range.start.max(offset);
            let covered = bytes.get_mut((start - offset) as usize..(range.end.min(end) - offset) as usize);
            match patch {
                Patch::Bytes(patch) => proto::patches::overlay(covered.unwrap_or_default(), start, [patch]),
                Patch::Blob { index, start: first } => read_blob(*index, start - first, covered.unwrap_or_default())?,
            }
        }
        Ok(())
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
            for (block, index) in found.chunks_mut(50).zip(0..) {
                patches.overlay(block, index * 50, |_, _, _| Err("no blob")).unwrap();
            }
            assert_eq!(found, expected);
        }
    }
}
