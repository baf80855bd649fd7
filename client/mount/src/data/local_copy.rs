//! The staged bytes of a growing file that are already stored. With them, the file can move to another cluster.
//!
//! Invariant: a local copy has exactly the bytes of its version, all staged or zeros. The servers have them too, so it
//! may be dropped at any time.

use std::ops::Range;

use rangemap::RangeMap;

use super::extent::{Data, Extent, Source};

#[derive(Default)]
pub(crate) struct LocalCopy(pub(super) RangeMap<u64, Source>);

impl LocalCopy {
    /// The extents that overlap `range`, cut to it.
    pub(crate) fn extents_within(&self, range: Range<u64>) -> impl Iterator<Item = Extent> {
        self.0.overlapping(range.clone()).map(move |(whole, source)| source.to_overlap(whole, &range))
    }

    /// Records that `data` holds the bytes of `extent`. Does nothing unless the copy has that extent.
    pub(crate) fn relocate(&mut self, extent: &Extent, data: Data) {
        let current = self.extents_within(extent.range()).next();
        if current.is_some_and(|current| current.is_same(extent)) {
            self.0.insert(extent.range(), Source { data, origin: extent.start, sequence: extent.sequence });
        }
    }
}
