//! A file's content as extents over a base version.
//!
//! Invariant: every byte below `size` is in exactly one extent, or else equals the base's byte at the same offset.
//! Growth therefore adds an extent of zeros. Shared data is never modified, so a clone is a *submission* that can be
//! published while the program continues to write.

mod local_copy;
mod rebase;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use client::upload::{Draft, DraftChunk};
use rangemap::RangeMap;

use super::base::Base;
use super::changes::Changes;
use super::extent::{Data, Extent, Source};
use super::staging::{MemoryBlock, Staging};

/// Blocks do not cross multiples of this size, so that they can be sent as frames without a copy.
pub(crate) const BLOCK_BYTES: u64 = 1 << 20;

/// A range of a file as consecutive extents.
pub(crate) struct View {
    pub(crate) base: Arc<Base>,
    pub(crate) extents: Vec<Extent>,
}

/// A chunk of an upload that is not published yet.
#[derive(Clone)]
struct SentChunk {
    chunk: DraftChunk,
    /// The last change that the chunk contains.
    sequence: u64,
}

impl SentChunk {
    fn range(&self) -> Range<u64> {
        let start = u64::from(self.chunk.index()) * self.chunk.draft().chunk_bytes();
        start..start + self.chunk.length()
    }
}

/// How much of a submission the servers have.
pub(crate) struct Progress {
    /// The version that has the stored changes.
    pub(crate) base: Arc<Base>,
    /// The changes from this offset in the submission on are not stored.
    pub(crate) rest: Option<u64>,
    /// Whether `base` also has changes of other clients.
    pub(crate) is_merged: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Content {
    pub(crate) base: Arc<Base>,
    pub(crate) size: u64,
    /// Counts the changes.
    pub(crate) sequence: u64,
    /// The last change that `base` contains.
    published: u64,
    /// The last change that was the truncation of an `open`.
    truncated: u64,
    /// From this change on, all were writes through one open file.
    same_writer_since: u64,
    extents: RangeMap<u64, Source>,
    changes: Changes,
    /// The chunks of the latest upload, by index. Some may have been overwritten since.
    sent: BTreeMap<u32, SentChunk>,
}

impl Content {
    /// Whether some change is not published.
    pub(crate) const fn is_dirty(&self) -> bool {
        self.sequence > self.published
    }

    /// Whether `open` has truncated the content, and nothing has been written or published since.
    pub(crate) const fn is_only_truncated(&self) -> bool {
        self.is_dirty() && self.truncated == self.sequence
    }

    pub(crate) const fn mark_truncated_by_open(&mut self) {
        self.truncated = self.sequence;
    }

    /// The next change is a truncation, or does not come from the open file that made the last one.
    pub(crate) const fn mark_new_writer(&mut self) {
        self.same_writer_since = self.sequence + 1;
    }

    /// Whether the open file that made the last change of the base has made all later ones, and none is a truncation.
    pub(crate) const fn continues_base(&self) -> bool {
        self.same_writer_since <= self.published
    }

    /// Like [`Content::continues_base`], for an `earlier` submission. Appends continue the appends of any open file.
    pub(crate) const fn continues(&self, earlier: &Self) -> bool {
        self.same_writer_since <= earlier.sequence || self.has_only_appends()
    }

    /// Drops all changes, and continues with `base`.
    pub(crate) fn reset(&mut self, base: Base) {
        let sequence = self.sequence;
        *self = Self { size: base.size, base: Arc::new(base), sequence, published: sequence, ..Self::default() };
    }

    /// A copy to publish. Later changes can be told from those in the copy.
    pub(crate) fn freeze(&mut self) -> Self {
        self.changes.frozen = self.sequence;
        self.clone()
    }

    /// The first `size` bytes.
    pub(crate) fn prefix(&self, size: u64) -> Self {
        let mut prefix = Self { size, ..self.clone() };
        prefix.extents.remove(size..u64::MAX);
        prefix
    }

    /// Whether the base is a prefix of the content.
    pub(crate) fn extends_base(&self) -> bool {
        self.changes.start().is_none_or(|start| start >= self.base.size)
    }

    /// Whether there are changes, and all are appends: writes that belong at the end of the file, wherever that is.
    pub(crate) const fn has_only_appends(&self) -> bool {
        self.is_dirty() && self.changes.placed <= self.published
    }

    /// Whether an unpublished truncation has made the file shorter.
    pub(crate) fn is_cut(&self) -> bool {
        self.changes.is_cut()
    }

    /// Whether an unpublished truncation has removed all bytes of the base.
    pub(crate) fn is_emptied(&self) -> bool {
        self.changes.emptied > self.published && self.is_cut() && self.changes.start() == Some(0)
    }

    /// Whether the changes can apply to another version than the base. A truncation to any size but 0 cannot.
    pub(crate) fn may_change_base(&self) -> bool {
        !self.is_cut() || self.is_emptied()
    }

    /// The ranges that programs have changed, ascending.
    pub(crate) fn changed_ranges(&self) -> impl Iterator<Item = Range<u64>> {
        self.changes.below(self.size)
    }

    /// The data of [`Content::changed_ranges`].
    pub(crate) fn changed_extents(&self) -> impl Iterator<Item = Extent> {
        self.changed_ranges().flat_map(|range| self.view(range).extents)
    }

    /// The end of the whole appends among the first `bytes_max` bytes after the base. A longer append is cut.
    pub(crate) fn end_of_appends(&self, bytes_max: u64) -> u64 {
        let end = self.base.size + bytes_max;
        if end >= self.size { self.size } else { self.changes.last_boundary(self.base.size..end).unwrap_or(end) }
    }

    /// Whether some bytes exist only in an upload, and are lost if that is refused.
    pub(crate) fn relies_on_draft(&self) -> bool {
        self.extents().any(|extent| matches!(extent.data, Data::Sent(_)))
    }

    pub(crate) fn uses_base(&self) -> bool {
        self.base_bytes() > 0
    }

    /// The number of bytes that only the base has.
    pub(crate) fn base_bytes(&self) -> u64 {
        self.size - self.extents().map(|extent| extent.length).sum::<u64>()
    }

    pub(crate) fn has_written_bytes(&self) -> bool {
        self.extents().any(|extent| !matches!(extent.data, Data::Zeros))
    }

    pub(crate) fn extents(&self) -> impl Iterator<Item = Extent> {
        self.extents_within(0..self.size)
    }

    pub(crate) fn truncate(&mut self, size: u64) {
        self.sequence += 1;
        self.changes.placed = self.sequence;
        self.extents.remove(size..u64::MAX);
        if size < self.size {
            self.changes.cut(size);
            if size == 0 {
                self.changes.emptied = self.sequence;
            }
        } else if size > self.size {
            let last = self.extents.last_range_value();
            let zeros = last.filter(|(range, source)| source.data == Data::Zeros && range.end == self.size);
            self.insert(zeros.map_or(self.size, |(range, _)| range.start)..size, Data::Zeros, self.sequence);
        }
        self.size = size;
    }

    /// Overwrites a range within the file with zeros.
    pub(crate) fn zero(&mut self, range: Range<u64>) {
        self.sequence += 1;
        self.changes.placed = self.sequence;
        self.changes.insert(range.clone());
        self.insert(range, Data::Zeros, self.sequence);
    }

    pub(crate) fn write(&mut self, offset: u64, bytes: &[u8], staging: &Arc<Staging>) {
        if offset > self.size {
            self.truncate(offset);
        }
        self.stage(offset, bytes, staging);
        self.changes.placed = self.sequence;
    }

    /// Adds an append, or with `continues` the rest of the last one.
    pub(crate) fn append(&mut self, bytes: &[u8], continues: bool, staging: &Arc<Staging>) {
        if !continues {
            self.changes.add_append(self.size..self.size + bytes.len() as u64);
        }
        self.stage(self.size, bytes, staging);
        self.changes.appended = self.sequence;
    }

    fn stage(&mut self, mut offset: u64, mut bytes: &[u8], staging: &Arc<Staging>) {
        self.sequence += 1;
        self.changes.insert(offset..offset + bytes.len() as u64);
        while !bytes.is_empty() {
            let (piece, rest) = bytes.split_at(bytes.len().min((BLOCK_BYTES - offset % BLOCK_BYTES) as usize));
            self.write_within_block(offset, piece, staging);
            offset += piece.len() as u64;
            bytes = rest;
        }
        self.size = self.size.max(offset);
    }

    fn write_within_block(&mut self, offset: u64, bytes: &[u8], staging: &Arc<Staging>) {
        let range = offset..offset + bytes.len() as u64;
        self.extents.remove(range.clone());
        let starts_block = offset.is_multiple_of(BLOCK_BYTES);
        if !starts_block && self.extend_extent(offset, bytes, staging) {
            return;
        }
        // A program that has filled one block probably fills the next.
        let before = offset.checked_sub(1).and_then(|last| self.extents.get_key_value(&last));
        let fills_block = starts_block && before.is_some_and(|(range, _)| range.end - range.start == BLOCK_BYTES);
        let mut block = staging.allocate(if fills_block { BLOCK_BYTES as usize } else { bytes.len() });
        block.extend(bytes);
        self.insert(range, Data::Memory(Arc::new(block)), self.sequence);
    }

    /// Appends `bytes` to the extent that ends at `end`, if there is one and that is cheap. Returns whether it did.
    fn extend_extent(&mut self, end: u64, bytes: &[u8], staging: &Arc<Staging>) -> bool {
        let Some((range, source)) = self.extents.get_key_value(&(end - 1)) else { return false };
        let mut range = range.clone();
        let mut source = source.clone();
        // A block grows in place only while it has a single reference.
        self.extents.remove(range.clone());
        let is_appended = source.try_append(&range, bytes, staging);
        if is_appended {
            range.end += bytes.len() as u64;
            source.sequence = self.sequence;
        }
        self.extents.insert(range, source);
        is_appended
    }

    /// Records that `data` now holds the bytes of `extent`. Does nothing if they have changed or moved since.
    pub(crate) fn relocate(&mut self, extent: &Extent, data: Data) {
        let current = self.extents_within(extent.range()).next();
        if current.is_some_and(|it| it.is_same(extent)) {
            self.insert(extent.range(), data, extent.sequence);
        }
    }

    /// The blocks in memory, once for each of their extents.
    pub(crate) fn memory_blocks(&self) -> impl Iterator<Item = Arc<MemoryBlock>> {
        self.extents().filter_map(|extent| match extent.data {
            Data::Memory(block) => Some(block),
            _ => None,
        })
    }

    /// Replaces the blocks in memory that have a copy in the staging file.
    pub(crate) fn use_disk_copies(&mut self) {
        let mut moved = Vec::new();
        for (range, source) in self.extents.iter() {
            if let Data::Memory(block) = &source.data
                && let Some(copy) = block.disk_copy()
            {
                moved.push((range.clone(), Source { data: Data::Disk(copy), ..*source }));
            }
        }
        self.extents.extend(moved);
    }

    /// Whether `range` is as it was after the unpublished change `sequence`.
    fn is_unchanged(&self, range: &Range<u64>, sequence: u64) -> bool {
        range.end <= self.size
            && sequence > self.published
            && self.extents_within(range.clone()).all(|extent| extent.sequence <= sequence)
    }

    fn insert(&mut self, range: Range<u64>, data: Data, sequence: u64) {
        let origin = range.start;
        self.extents.insert(range, Source { data, origin, sequence });
    }

    /// The extents that overlap `range`, cut to it.
    pub(crate) fn extents_within(&self, range: Range<u64>) -> impl Iterator<Item = Extent> {
        self.extents.overlapping(range.clone()).map(move |(whole, source)| source.to_overlap(whole, &range))
    }

    /// The part of `range` that lies within the file.
    pub(crate) fn view(&self, range: Range<u64>) -> View {
        let range = range.start.min(self.size)..range.end.min(self.size);
        let base = Source { data: Data::Base, origin: 0, sequence: 0 };
        let mut extents: Vec<Extent> = self.extents.gaps(&range).map(|gap| base.to_extent(gap)).collect();
        extents.extend(self.extents_within(range));
        extents.sort_by_key(|extent| extent.start);
        extents.retain(|extent| extent.length > 0);
        View { base: Arc::clone(&self.base), extents }
    }

    /// The range of the chunk `index`.
    pub(crate) fn chunk_range(&self, index: u32, chunk_bytes: u64) -> Range<u64> {
        let start = u64::from(index) * chunk_bytes;
        start..(start + chunk_bytes).min(self.size).max(start)
    }

    /// The indices of the chunks that overlap an extent for which `is_wanted` holds.
    pub(crate) fn chunks_with(&self, chunk_bytes: u64, is_wanted: impl Fn(&Extent) -> bool) -> BTreeSet<u32> {
        let indices = |extent: Extent| extent.start / chunk_bytes..extent.range().end.div_ceil(chunk_bytes);
        self.extents().filter(is_wanted).flat_map(indices).map(|index| index as u32).collect()
    }

    /// The upload that has received the last of the sent chunks.
    pub(crate) fn draft(&self) -> Option<&Draft> {
        self.sent.values().next().map(|sent| sent.chunk.draft())
    }

    /// Records that `chunk` has its range as it was after the change `sequence`.
    pub(crate) fn record_sent(&mut self, chunk: DraftChunk, sequence: u64) {
        if self.draft().is_some_and(|draft| draft.id() != chunk.draft().id()) {
            self.sent.clear();
        }
        self.sent.insert(chunk.index(), SentChunk { chunk, sequence });
    }

    /// The chunks of `draft` that are still current.
    pub(crate) fn sent_chunks(&self, draft: &Draft) -> BTreeMap<u32, DraftChunk> {
        let is_whole = |sent: &&SentChunk| sent.range() == self.chunk_range(sent.chunk.index(), draft.chunk_bytes());
        self.unchanged_chunks(draft).filter(is_whole).map(|sent| (sent.chunk.index(), sent.chunk.clone())).collect()
    }

    /// Drops the staged data that `draft` has too. Returns whether there was any.
    pub(crate) fn drop_copies(&mut self, draft: &Draft) -> bool {
        let has_copy = |sent: &&SentChunk| self.extents_within(sent.range()).any(|extent| extent.is_staged());
        let copied: Vec<SentChunk> = self.unchanged_chunks(draft).filter(has_copy).cloned().collect();
        for sent in &copied {
            self.insert(sent.range(), Data::Sent(sent.chunk.clone()), sent.sequence);
        }
        !copied.is_empty()
    }

    fn unchanged_chunks(&self, draft: &Draft) -> impl Iterator<Item = &SentChunk> {
        self.sent
            .values()
            .filter(|sent| sent.chunk.draft().id() == draft.id() && self.is_unchanged(&sent.range(), sent.sequence))
    }
}

#[cfg(test)]
mod tests;
