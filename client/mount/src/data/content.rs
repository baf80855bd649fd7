//! A file's content as extents over a base version.
//!
//! Invariant: every byte below `size` is in exactly one extent, or else equals the base's byte at the same offset.
//! Growth therefore adds an extent of zeros. Shared data is never modified, so a clone is a snapshot that can be
//! published while the program continues to write.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use client::upload::{Draft, DraftChunk};

use super::base::Base;
use super::staging::{DiskBlock, MemoryBlock, Staging};

/// Blocks do not cross multiples of this size, so that they can be sent as frames without a copy.
pub(crate) const BLOCK_BYTES: u64 = 1 << 20;
/// An append copies a shared extent of up to this size, so that many small appends need few extents.
const COPIED_BYTES_MAX: u64 = 16 << 10;

#[derive(Clone)]
pub(crate) enum Data {
    Zeros,
    Memory(Arc<MemoryBlock>),
    Disk(Arc<DiskBlock>),
    /// A chunk of an upload that is not published yet. The mount has no copy of it.
    Sent(DraftChunk),
    /// Occurs only in a [`View`].
    Base,
}

#[derive(Clone)]
pub(crate) struct Extent {
    pub(crate) data: Data,
    /// The offset of the extent's first byte within `data`.
    pub(crate) skip: u64,
    pub(crate) length: u64,
    /// The last change that wrote to the extent.
    pub(crate) sequence: u64,
}

impl Extent {
    /// The part within `range` of this extent, which begins at `start`.
    fn clip(&self, start: u64, range: &Range<u64>) -> (u64, Self) {
        let (from, to) = (start.max(range.start), (start + self.length).min(range.end));
        (from, Self { skip: self.skip + (from - start), length: to - from, ..self.clone() })
    }

    pub(crate) const fn is_staged(&self) -> bool {
        matches!(self.data, Data::Memory(_) | Data::Disk(_))
    }

    /// Appends `bytes` if that is cheap. Returns whether it did.
    fn try_append(&mut self, bytes: &[u8], staging: &Arc<Staging>) -> bool {
        let Data::Memory(block) = &mut self.data else { return false };
        let (start, end) = (self.skip as usize, (self.skip + self.length) as usize);
        match Arc::get_mut(block).filter(|own| own.as_slice().len() == end) {
            Some(own) => own.extend(bytes),
            None if self.length <= COPIED_BYTES_MAX => {
                let mut copy = staging.allocate(end - start + bytes.len());
                copy.extend(block.as_slice().get(start..end).unwrap_or_default());
                copy.extend(bytes);
                (*block, self.skip) = (Arc::new(copy), 0);
            }
            None => return false,
        }
        self.length += bytes.len() as u64;
        true
    }
}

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
    /// By offset.
    extents: BTreeMap<u64, Extent>,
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

    /// Drops all changes, and continues with `base`.
    pub(crate) fn reset(&mut self, base: Base) {
        let sequence = self.sequence;
        *self = Self { size: base.size, base: Arc::new(base), sequence, published: sequence, ..Self::default() };
    }

    /// Continues with `base`, which is the content as it was after the change `sequence`.
    pub(crate) fn rebase(&mut self, base: &Arc<Base>, sequence: u64) {
        self.extents.retain(|_, extent| extent.sequence > sequence);
        self.sent.retain(|_, sent| sent.sequence > sequence);
        (self.base, self.published) = (Arc::clone(base), sequence);
    }

    /// Whether the base is a prefix of the content.
    pub(crate) fn only_appends(&self) -> bool {
        self.extents.first_key_value().map_or(self.size, |(start, _)| *start) >= self.base.size
    }

    pub(crate) fn uses_base(&self) -> bool {
        self.base_bytes() > 0
    }

    /// The number of bytes that only the base has.
    pub(crate) fn base_bytes(&self) -> u64 {
        self.size - self.extents.values().map(|extent| extent.length).sum::<u64>()
    }

    pub(crate) fn has_written_bytes(&self) -> bool {
        self.extents.values().any(|extent| !matches!(extent.data, Data::Zeros))
    }

    pub(crate) fn extents(&self) -> impl Iterator<Item = (u64, &Extent)> {
        self.extents.iter().map(|(start, extent)| (*start, extent))
    }

    pub(crate) fn truncate(&mut self, size: u64) {
        self.sequence += 1;
        self.remove(&(size..u64::MAX));
        if size > self.size {
            let last = self.extents.last_key_value();
            let zeros = last.filter(|(at, it)| matches!(it.data, Data::Zeros) && *at + it.length == self.size);
            self.insert(zeros.map_or(self.size, |(start, _)| *start)..size, Data::Zeros, self.sequence);
        }
        self.size = size;
    }

    pub(crate) fn write(&mut self, mut offset: u64, mut bytes: &[u8], staging: &Arc<Staging>) {
        if offset > self.size {
            self.truncate(offset);
        }
        self.sequence += 1;
        while !bytes.is_empty() {
            let (piece, rest) = bytes.split_at(bytes.len().min((BLOCK_BYTES - offset % BLOCK_BYTES) as usize));
            self.write_within_block(offset, piece, staging);
            (offset, bytes) = (offset + piece.len() as u64, rest);
        }
        self.size = self.size.max(offset);
    }

    fn write_within_block(&mut self, offset: u64, bytes: &[u8], staging: &Arc<Staging>) {
        let range = offset..offset + bytes.len() as u64;
        self.remove(&range);
        let before = self.extents.range_mut(..offset).next_back().filter(|(start, it)| *start + it.length == offset);
        let starts_block = offset.is_multiple_of(BLOCK_BYTES);
        // A program that has filled one block probably fills the next.
        let fills_block = starts_block && before.as_ref().is_some_and(|(_, it)| it.length == BLOCK_BYTES);
        if let Some((_, before)) = before
            && !starts_block
            && before.try_append(bytes, staging)
        {
            before.sequence = self.sequence;
            return;
        }
        let mut block = staging.allocate(if fills_block { BLOCK_BYTES as usize } else { bytes.len() });
        block.extend(bytes);
        self.insert(range, Data::Memory(Arc::new(block)), self.sequence);
    }

    /// Records that `range`, as it was after the change `sequence`, is now held by `data`. Does nothing if the range
    /// has changed since.
    pub(crate) fn relocate(&mut self, range: Range<u64>, sequence: u64, data: Data) {
        if self.is_unchanged(&range, sequence) {
            self.remove(&range);
            self.insert(range, data, sequence);
        }
    }

    /// Whether `range` is as it was after the unpublished change `sequence`.
    fn is_unchanged(&self, range: &Range<u64>, sequence: u64) -> bool {
        range.end <= self.size
            && sequence > self.published
            && self.overlapping(range).all(|(_, extent)| extent.sequence <= sequence)
    }

    fn insert(&mut self, range: Range<u64>, data: Data, sequence: u64) {
        self.extents.insert(range.start, Extent { data, skip: 0, length: range.end - range.start, sequence });
    }

    fn remove(&mut self, range: &Range<u64>) {
        let starts: Vec<u64> = self.overlapping(range).map(|(start, _)| start).collect();
        for start in starts {
            let Some(extent) = self.extents.remove(&start) else { continue };
            let rests = [start..range.start, range.end..start + extent.length];
            self.extents.extend(rests.iter().filter(|rest| !rest.is_empty()).map(|rest| extent.clip(start, rest)));
        }
    }

    fn overlapping(&self, range: &Range<u64>) -> impl Iterator<Item = (u64, &Extent)> {
        let before = self.extents.range(..range.start).next_back().filter(|(at, it)| *at + it.length > range.start);
        before.into_iter().chain(self.extents.range(range.clone())).map(|(start, extent)| (*start, extent))
    }

    /// The part of `range` that lies within the file.
    pub(crate) fn view(&self, range: Range<u64>) -> View {
        let range = range.start.min(self.size)..range.end.min(self.size);
        let of_base = |from: u64, to: u64| Extent { data: Data::Base, skip: from, length: to - from, sequence: 0 };
        let (mut extents, mut position) = (Vec::new(), range.start);
        for (start, extent) in self.overlapping(&range).map(|(start, extent)| extent.clip(start, &range)) {
            let gap = of_base(position, start);
            position = start + extent.length;
            extents.extend([gap, extent]);
        }
        extents.push(of_base(position, range.end));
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
        let indices =
            |(start, extent): (u64, &Extent)| start / chunk_bytes..(start + extent.length).div_ceil(chunk_bytes);
        self.extents().filter(|(_, extent)| is_wanted(extent)).flat_map(indices).map(|index| index as u32).collect()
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
        let has_copy = |sent: &&SentChunk| self.overlapping(&sent.range()).any(|(_, extent)| extent.is_staged());
        let copied: Vec<SentChunk> = self.unchanged_chunks(draft).filter(has_copy).cloned().collect();
        for sent in &copied {
            self.relocate(sent.range(), sent.sequence, Data::Sent(sent.chunk.clone()));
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
mod tests {
    use bytes::Bytes;
    use proptest::prelude::{Strategy, prop, prop_oneof, proptest};

    use super::*;

    #[derive(Clone, Debug)]
    enum Step {
        Write(u64, usize),
        Truncate(u64),
        Spill,
        Snapshot,
        Publish,
    }

    /// Offsets near the start, and near the end of the first block.
    fn offset() -> impl Strategy<Value = u64> {
        prop_oneof![4 => 0..40_u64, 1 => BLOCK_BYTES - 20..BLOCK_BYTES + 20]
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            4 => (offset(), 1..30_usize).prop_map(|(offset, length)| Step::Write(offset, length)),
            1 => offset().prop_map(Step::Truncate),
            3 => prop::sample::select(vec![Step::Spill, Step::Snapshot, Step::Publish]),
        ]
    }

    fn read(content: &Content, base: &[u8]) -> Vec<u8> {
        let part = |Extent { data, skip, length, .. }| match data {
            Data::Zeros => vec![0; length as usize],
            Data::Memory(block) => block.as_slice()[skip as usize..][..length as usize].to_vec(),
            Data::Disk(block) => block.read(skip, length).unwrap().to_vec(),
            Data::Base => base[skip as usize..][..length as usize].to_vec(),
            Data::Sent(_) => unreachable!("the test sends nothing"),
        };
        content.view(0..u64::MAX).extents.into_iter().map(part).collect::<Vec<_>>().concat()
    }

    proptest! {
        #[test]
        fn content_and_snapshots_equal_a_plain_file(steps in prop::collection::vec(step(), 1..25)) {
            let directory = tempfile::tempdir().unwrap();
            let staging = Staging::new(directory.path().join("staging"), u64::MAX, u64::MAX);
            let (mut content, mut model, mut base) = (Content::default(), Vec::new(), Vec::new());
            let mut snapshot: Option<(Content, Vec<u8>)> = None;
            for (number, step) in steps.into_iter().enumerate() {
                match step {
                    Step::Write(offset, length) => {
                        let (bytes, at) = (vec![number as u8 + 1; length], offset as usize);
                        content.write(offset, &bytes, &staging);
                        model.append(&mut vec![0; (at + length).saturating_sub(model.len())]);
                        model[at..at + length].copy_from_slice(&bytes);
                    }
                    Step::Truncate(size) => {
                        content.truncate(size);
                        model.truncate(size as usize);
                        model.append(&mut vec![0; size as usize - model.len()]);
                    }
                    Step::Spill => {
                        for (start, extent) in content.clone().extents() {
                            let Data::Memory(block) = &extent.data else { continue };
                            let spilled = staging.spill(&block.as_slice()[extent.skip as usize..][..extent.length as usize]);
                            content.relocate(start..start + extent.length, extent.sequence, Data::Disk(spilled.unwrap().into()));
                        }
                    }
                    Step::Snapshot => snapshot = Some((content.clone(), model.clone())),
                    Step::Publish => {
                        let Some((taken, expected)) = snapshot.take() else { continue };
                        assert!(read(&taken, &base) == expected);
                        assert!(!taken.only_appends() || expected.starts_with(&base));
                        content.rebase(&Arc::new(Base::new(1, Bytes::new(), taken.size, 0)), taken.sequence);
                        base = expected;
                    }
                }
                assert!(read(&content, &base) == model);
            }
            drop((content, snapshot));
            assert_eq!((staging.memory_bytes(), staging.disk_bytes()), (0, 0));
        }
    }
}
