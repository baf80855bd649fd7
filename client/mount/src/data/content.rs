//! A file's content as extents over a base version.
//!
//! Invariant: every byte below `size` is in exactly one extent, or else equals the base's byte at the same offset.
//! Growth therefore adds an extent of zeros. Shared data is never modified, so a clone is a snapshot that can be
//! published while the program continues to write.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use client::upload::{Draft, DraftChunk};
use rangemap::RangeMap;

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

/// Compares identities, not bytes.
impl PartialEq for Data {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Zeros, Self::Zeros) | (Self::Base, Self::Base) => true,
            (Self::Memory(one), Self::Memory(other)) => Arc::ptr_eq(one, other),
            (Self::Disk(one), Self::Disk(other)) => Arc::ptr_eq(one, other),
            (Self::Sent(one), Self::Sent(other)) => {
                one.draft().id() == other.draft().id() && one.index() == other.index()
            }
            _ => false,
        }
    }
}

#[derive(Clone)]
pub(crate) struct Extent {
    /// The offset in the file.
    pub(crate) start: u64,
    pub(crate) data: Data,
    /// The offset of the extent's first byte within `data`.
    pub(crate) skip: u64,
    pub(crate) length: u64,
    /// The last change that wrote to the extent.
    pub(crate) sequence: u64,
}

impl Extent {
    pub(crate) const fn range(&self) -> Range<u64> {
        self.start..self.start + self.length
    }

    pub(crate) const fn is_staged(&self) -> bool {
        matches!(self.data, Data::Memory(_) | Data::Disk(_))
    }
}

/// The data of a range of the file. It stays valid for every part of that range, so the map can split it.
#[derive(Clone, PartialEq)]
struct Source {
    data: Data,
    /// The offset in the file of the first byte of `data`.
    origin: u64,
    sequence: u64,
}

impl Source {
    fn to_extent(&self, range: Range<u64>) -> Extent {
        Extent {
            start: range.start,
            data: self.data.clone(),
            skip: range.start - self.origin,
            length: range.end - range.start,
            sequence: self.sequence,
        }
    }

    /// Appends `bytes` to the data of `range` if that is cheap. Returns whether it did.
    fn try_append(&mut self, range: &Range<u64>, bytes: &[u8], staging: &Arc<Staging>) -> bool {
        let Data::Memory(block) = &mut self.data else { return false };
        let start = (range.start - self.origin) as usize;
        let end = (range.end - self.origin) as usize;
        match Arc::get_mut(block).filter(|own| own.as_slice().len() == end) {
            Some(own) => own.extend(bytes),
            None if range.end - range.start <= COPIED_BYTES_MAX => {
                let mut copy = staging.allocate(end - start + bytes.len());
                copy.extend(block.as_slice().get(start..end).unwrap_or_default());
                copy.extend(bytes);
                *block = Arc::new(copy);
                self.origin = range.start;
            }
            None => return false,
        }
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
    extents: RangeMap<u64, Source>,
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
        self.extents = std::mem::take(&mut self.extents).into_iter().filter(|(_, it)| it.sequence > sequence).collect();
        self.sent.retain(|_, sent| sent.sequence > sequence);
        self.base = Arc::clone(base);
        self.published = sequence;
    }

    /// Whether the base is a prefix of the content.
    pub(crate) fn only_appends(&self) -> bool {
        self.extents.first_range_value().map_or(self.size, |(range, _)| range.start) >= self.base.size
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
        self.extents.remove(size..u64::MAX);
        if size > self.size {
            let last = self.extents.last_range_value();
            let zeros = last.filter(|(range, source)| source.data == Data::Zeros && range.end == self.size);
            self.insert(zeros.map_or(self.size, |(range, _)| range.start)..size, Data::Zeros, self.sequence);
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

    /// Records that `range`, as it was after the change `sequence`, is now held by `data`. Does nothing if the range
    /// has changed since.
    pub(crate) fn relocate(&mut self, range: Range<u64>, sequence: u64, data: Data) {
        if self.is_unchanged(&range, sequence) {
            self.insert(range, data, sequence);
        }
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
    fn extents_within(&self, range: Range<u64>) -> impl Iterator<Item = Extent> {
        self.extents
            .overlapping(range.clone())
            .map(move |(whole, source)| source.to_extent(whole.start.max(range.start)..whole.end.min(range.end)))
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

    #[test]
    fn small_appends_need_one_extent_per_block() {
        let staging = Staging::new("unused".into(), u64::MAX, 0);
        let mut content = Content::default();
        while content.size <= BLOCK_BYTES {
            content.write(content.size, &[1; 5000], &staging);
        }
        let ranges: Vec<_> = content.extents().map(|extent| extent.range()).collect();
        assert_eq!(ranges, [0..BLOCK_BYTES, BLOCK_BYTES..content.size]);
        assert!(content.view(7..7).extents.is_empty());
    }

    proptest! {
        #[test]
        fn content_and_snapshots_equal_a_plain_file(steps in prop::collection::vec(step(), 1..25)) {
            let directory = tempfile::tempdir().unwrap();
            let staging = Staging::new(directory.path().join("staging"), u64::MAX, u64::MAX);
            let mut content = Content::default();
            let mut model = Vec::new();
            let mut base = Vec::new();
            let mut snapshot: Option<(Content, Vec<u8>)> = None;
            for (number, step) in steps.into_iter().enumerate() {
                match step {
                    Step::Write(offset, length) => {
                        let bytes = vec![number as u8 + 1; length];
                        let at = offset as usize;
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
                        for extent in content.clone().extents() {
                            let Data::Memory(block) = &extent.data else { continue };
                            let spilled = staging.spill(&block.as_slice()[extent.skip as usize..][..extent.length as usize]);
                            content.relocate(extent.range(), extent.sequence, Data::Disk(spilled.unwrap().into()));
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
