//! The bytes of a file that programs have changed, and how.
//!
//! The extents cannot tell that. They also hold published bytes next to a write, and the zeros of a gap that nobody
//! has written and that another machine may fill.

use std::ops::Range;

use proto::mounts::APPEND_BYTES_MAX;
use rangemap::RangeMap;

/// With more ranges, the whole file counts as changed (P10).
const RANGES_MAX: usize = 1 << 18;

#[derive(Clone, Default)]
pub(super) struct Changes {
    /// Each range has the `frozen` of the time at which it was written, so that consecutive writes share one entry.
    ranges: RangeMap<u64, u64>,
    /// Offsets at which an append begins, ascending. A longer distance than [`APPEND_BYTES_MAX`] is one append.
    boundaries: Vec<u64>,
    /// The last change that is in a submission.
    pub(super) frozen: u64,
    /// The last change that was an append.
    pub(super) appended: u64,
    /// The last change that was not an append.
    pub(super) placed: u64,
    /// The last change that was a truncation to 0.
    pub(super) emptied: u64,
}

impl Changes {
    pub(super) fn insert(&mut self, range: Range<u64>) {
        if self.ranges.len() >= RANGES_MAX {
            self.cut(0);
        } else if !range.is_empty() {
            self.ranges.insert(range, self.frozen);
        }
    }

    /// A truncation changes every byte from `size` on, also those that another machine may have added.
    pub(super) fn cut(&mut self, size: u64) {
        self.ranges.insert(size..u64::MAX, self.frozen);
        self.boundaries.retain(|boundary| *boundary < size);
    }

    pub(super) fn is_cut(&self) -> bool {
        self.ranges.last_range_value().is_some_and(|(range, _)| range.end == u64::MAX)
    }

    pub(super) fn start(&self) -> Option<u64> {
        self.ranges.first_range_value().map(|(range, _)| range.start)
    }

    pub(super) fn covers(&self, range: &Range<u64>) -> bool {
        self.ranges.gaps(range).next().is_none()
    }

    pub(super) fn below(&self, end: u64) -> impl Iterator<Item = Range<u64>> {
        self.ranges.iter().map(move |(range, _)| range.start..range.end.min(end)).take_while(|range| !range.is_empty())
    }

    pub(super) fn add_append(&mut self, append: Range<u64>) {
        if self.boundaries.last().is_none_or(|last| append.end > last + APPEND_BYTES_MAX as u64) {
            self.boundaries.push(append.start);
        }
    }

    /// The last known boundary of appends after the start of `range`, up to its end.
    pub(super) fn last_boundary(&self, range: Range<u64>) -> Option<u64> {
        self.boundaries.iter().copied().take_while(|it| *it <= range.end).last().filter(|it| *it > range.start)
    }

    /// Drops the bytes below `end` that the submission after the change `sequence` has.
    pub(super) fn forget(&mut self, sequence: u64, end: u64) {
        let stored = self.ranges.iter().filter(|(range, frozen)| **frozen < sequence && range.start < end);
        let stored: Vec<_> = stored.map(|(range, _)| range.start..range.end.min(end)).collect();
        stored.into_iter().for_each(|range| self.ranges.remove(range));
        let start = self.start().unwrap_or(u64::MAX);
        self.boundaries.retain(|boundary| *boundary >= start);
    }

    /// Moves everything by `distance`, which wraps around.
    pub(super) fn shift(&mut self, distance: u64) {
        self.ranges = self.ranges.iter().map(|(range, frozen)| (shifted(range, distance), *frozen)).collect();
        self.boundaries.iter_mut().for_each(|boundary| *boundary = boundary.wrapping_add(distance));
    }
}

pub(super) const fn shifted(range: &Range<u64>, distance: u64) -> Range<u64> {
    range.start.wrapping_add(distance)..range.end.wrapping_add(distance)
}
