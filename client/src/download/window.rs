//! The source of each byte in a range of a version: its stored part, a patch, or zeros.
//!
//! Invariant (P3): a window is valid only with the part of the reply that it came from. A fold changes both.

use std::sync::LazyLock;

use bytes::{Bytes, BytesMut};
use common::units::BLOCK_BYTES;
use proto::names::v1::{PatchRange, PatchWindow};

use super::range::Extent;
use crate::buffer::FRAME_BYTES;
use crate::error::Error;

static ZEROS: LazyLock<Bytes> = LazyLock::new(|| vec![0; FRAME_BYTES].into());

/// All offsets are relative to the file.
pub(crate) struct Window {
    pub(crate) extent: Extent,
    /// In order. They cover `extent`, and none is empty.
    segments: Vec<Segment>,
}

pub(super) struct Segment {
    pub(super) extent: Extent,
    pub(super) origin: Origin,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) enum Origin {
    Stored,
    Zeros,
    Patch(Bytes),
}

impl Window {
    /// The window of a part without patches.
    pub(super) fn unpatched(part: Extent) -> Self {
        let mut window = Self::empty_at(part.start);
        window.extend_to(part.end, Origin::Stored);
        window
    }

    /// Validates a window of a file of `size` bytes, whose stored content is at `part`.
    pub(crate) fn parse(wire: &PatchWindow, part: Extent, size: u64) -> Result<Self, Error> {
        if !wire.is_valid() || wire.end > size {
            return Err(Error::protocol("an invalid window of patches"));
        }
        let mut window = Self::empty_at(wire.start);
        // Adjacent ranges are joined, so that the lines of a log are not delivered one by one.
        let can_join = |left: &PatchRange, right: &PatchRange| {
            left.offset + left.length == right.offset && left.content.is_empty() == right.content.is_empty()
        };
        for run in wire.ranges.chunk_by(can_join) {
            let Some((first, last)) = run.first().zip(run.last()) else { continue };
            let mut content = BytesMut::with_capacity(run.iter().map(|range| range.content.len()).sum());
            run.iter().for_each(|range| content.extend_from_slice(&range.content));
            let origin = if content.is_empty() { Origin::Zeros } else { Origin::Patch(content.freeze()) };
            window.fill_gap(first.offset, part);
            window.extend_to(last.offset + last.length, origin);
        }
        window.fill_gap(wire.end, part);
        Ok(window)
    }

    const fn empty_at(offset: u64) -> Self {
        Self { extent: Extent { start: offset, end: offset }, segments: Vec::new() }
    }

    fn fill_gap(&mut self, end: u64, part: Extent) {
        self.extend_to(end.min(part.start), Origin::Zeros);
        self.extend_to(end.min(part.end), Origin::Stored);
        self.extend_to(end, Origin::Zeros);
    }

    fn extend_to(&mut self, end: u64, origin: Origin) {
        if end > self.extent.end {
            self.segments.push(Segment { extent: Extent { start: self.extent.end, end }, origin });
            self.extent.end = end;
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let content_bytes = |segment: &Segment| match &segment.origin {
            Origin::Patch(content) => content.len(),
            Origin::Stored | Origin::Zeros => 0,
        };
        size_of_val(self.segments.as_slice()) + self.segments.iter().map(content_bytes).sum::<usize>()
    }

    /// The segments that overlap `wanted`, cut to it.
    pub(super) fn segments(&self, wanted: Extent) -> impl Iterator<Item = Segment> {
        let first = self.segments.partition_point(|segment| segment.extent.end <= wanted.start);
        self.segments.iter().skip(first).map_while(move |Segment { extent, origin }| {
            let kept = wanted.within(extent.start, extent.end)?;
            let origin = match origin {
                Origin::Patch(content) => Origin::Patch(content.slice(kept.start as usize..kept.end as usize)),
                Origin::Stored | Origin::Zeros => origin.clone(),
            };
            Some(Segment { extent: Extent { start: extent.start + kept.start, end: extent.start + kept.end }, origin })
        })
    }

    /// The first range of stored bytes to fetch for `wanted`. It continues below patches that are shorter than a block,
    /// because nodes send whole blocks anyway.
    pub(super) fn first_fetch(&self, wanted: Extent) -> Option<Extent> {
        let mut stored = self.segments(wanted).filter(|segment| segment.origin == Origin::Stored);
        let mut fetch = stored.next()?.extent;
        while let Some(next) = stored.next().filter(|next| next.extent.start - fetch.end < BLOCK_BYTES as u64) {
            fetch.end = next.extent.end;
        }
        Some(fetch)
    }

    /// Returns the bytes of `wanted`, given the `stored` bytes from its start.
    pub(crate) fn overlay(&self, wanted: Extent, stored: &[Bytes]) -> Vec<Bytes> {
        let mut frames = Vec::new();
        for Segment { extent, origin } in self.segments(wanted) {
            match origin {
                Origin::Stored => frames.extend(extent.relative_to(wanted.start).slice(stored)),
                Origin::Zeros => {
                    let pieces = extent.pieces(FRAME_BYTES as u64);
                    frames.extend(pieces.map(|piece| ZEROS.slice(..piece.length() as usize)));
                }
                Origin::Patch(content) => frames.push(content),
            }
        }
        frames
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(offset: u64, length: u64, content: &'static str) -> PatchRange {
        PatchRange { offset, length, content: content.into() }
    }

    fn parse(start: u64, end: u64, ranges: Vec<PatchRange>) -> Result<Window, Error> {
        Window::parse(&PatchWindow { start, end, ranges }, Extent::whole(6), 10)
    }

    #[test]
    fn every_range_has_the_patch_or_else_the_part_or_else_zeros() {
        let ranges = vec![range(1, 1, "A"), range(2, 1, "B"), range(3, 1, ""), range(7, 2, "CD")];
        let window = parse(0, 10, ranges).unwrap();
        for start in 0..10 {
            for end in start..=10 {
                let stored = Bytes::from_static(&b"abcdef"[start.min(6)..]);
                let read = window.overlay(Extent { start: start as u64, end: end as u64 }, &[stored]);
                assert_eq!(read.concat(), b"aAB\0ef\0CD\0"[start..end]);
            }
        }
        assert_eq!(window.first_fetch(Extent::whole(10)), Some(Extent::whole(6)));
        assert_eq!(window.first_fetch(Extent { start: 1, end: 4 }), None);
    }

    #[test]
    fn malformed_windows_are_refused() {
        assert!(parse(5, 4, Vec::new()).is_err() && parse(0, 11, Vec::new()).is_err());
        for ranges in [
            vec![range(1, 1, "")],
            vec![range(7, 2, "")],
            vec![range(3, 0, "")],
            vec![range(3, 2, "a")],
            vec![range(3, u64::MAX, "")],
            vec![range(3, 2, ""), range(4, 1, "")],
        ] {
            assert!(parse(2, 8, ranges.clone()).is_err(), "{ranges:?}");
        }
    }
}
