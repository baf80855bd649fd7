//! A range of a file, and the place that has its bytes.

use std::ops::Range;
use std::sync::Arc;

use client::upload::DraftChunk;

use super::staging::{DiskBlock, MemoryBlock, Staging};

/// An append copies a shared extent of up to this size, so that many small appends need few extents.
const COPIED_BYTES_MAX: u64 = 16 << 10;

#[derive(Clone)]
pub(crate) enum Data {
    Zeros,
    Memory(Arc<MemoryBlock>),
    Disk(Arc<DiskBlock>),
    /// A chunk of an upload that is not published yet. The mount has no copy of it.
    Sent(DraftChunk),
    /// Occurs only in a view of a content.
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

    /// Whether both are the same range of the file, in the same place.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.range() == other.range() && self.data == other.data && self.skip == other.skip
    }
}

/// The data of a range of the file. It stays valid for every part of that range, so the map can split it.
#[derive(Clone, PartialEq)]
pub(super) struct Source {
    pub(super) data: Data,
    /// The offset in the file of the first byte of `data`. It wraps around if appends have moved to a shorter file.
    pub(super) origin: u64,
    pub(super) sequence: u64,
}

impl Source {
    pub(super) fn to_extent(&self, range: Range<u64>) -> Extent {
        Extent {
            start: range.start,
            data: self.data.clone(),
            skip: range.start.wrapping_sub(self.origin),
            length: range.end - range.start,
            sequence: self.sequence,
        }
    }

    /// The part of `whole`, the range of this source, that lies within `wanted`.
    pub(super) fn to_overlap(&self, whole: &Range<u64>, wanted: &Range<u64>) -> Extent {
        self.to_extent(whole.start.max(wanted.start)..whole.end.min(wanted.end))
    }

    /// Appends `bytes` to the data of `range` if that is cheap. Returns whether it did.
    pub(super) fn try_append(&mut self, range: &Range<u64>, bytes: &[u8], staging: &Arc<Staging>) -> bool {
        let Data::Memory(block) = &mut self.data else { return false };
        let start = range.start.wrapping_sub(self.origin) as usize;
        let end = range.end.wrapping_sub(self.origin) as usize;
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
