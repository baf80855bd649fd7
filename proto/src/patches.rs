//! Validates the ranges of patches, and applies them to content.

use std::ops::Range;

use crate::mounts::WINDOW_BYTES_MAX;
use crate::names::v1::{PatchRange, PatchWindow};

/// How much a fold writes. Folds compete only within their class, so that a short one never waits for long ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FoldClass {
    /// Up to 128 MiB.
    Small,
    /// Up to 16 GiB, which covers the appends that one file can have before its fold.
    Large,
    /// More than 16 GiB.
    Huge,
}

impl FoldClass {
    /// The class of a fold that writes `bytes`, including zeros.
    pub const fn of(bytes: u64) -> Self {
        match bytes.div_ceil(1 << 20) {
            0..=128 => Self::Small,
            129..=16_384 => Self::Large,
            _ => Self::Huge,
        }
    }
}

/// Whether `ranges` are ascending, disjoint and `within` that part of the file. None may be empty, and each has either
/// all of its content, or none for zeros.
pub fn are_valid(ranges: &[PatchRange], within: Range<u64>) -> bool {
    let end = ranges.iter().try_fold(within.start, |previous_end, range| {
        let has_length = range.length > 0 && (range.content.is_empty() || range.content.len() as u64 == range.length);
        range.offset.checked_add(range.length).filter(|_| has_length && range.offset >= previous_end)
    });
    end.is_some_and(|end| end <= within.end)
}

/// Applies `ranges` in their order to `bytes`, which begin at `offset` in the file.
pub fn overlay<'a>(bytes: &mut [u8], offset: u64, ranges: impl IntoIterator<Item = &'a PatchRange>) {
    for range in ranges {
        let start = range.offset.max(offset);
        let end = (range.offset + range.length).min(offset + bytes.len() as u64).max(start);
        let relative_to = |origin: u64| (start - origin) as usize..(end - origin) as usize;
        let covered = bytes.get_mut(relative_to(offset)).unwrap_or_default();
        match range.content.get(relative_to(range.offset)) {
            Some(content) => covered.copy_from_slice(content),
            None => covered.fill(0),
        }
    }
}

impl PatchWindow {
    /// Whether its ranges [`are_valid`], and their content is within [`WINDOW_BYTES_MAX`].
    pub fn is_valid(&self) -> bool {
        let content_bytes: usize = self.ranges.iter().map(|range| range.content.len()).sum();
        are_valid(&self.ranges, self.start..self.end) && content_bytes <= WINDOW_BYTES_MAX as usize
    }
}
