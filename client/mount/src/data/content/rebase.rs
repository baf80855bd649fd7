//! Puts the unpublished changes of a file on top of another version.
//!
//! Invariant (P15): only bytes that a program has changed are carried over. Appends move to the end of the new base,
//! and all other changes keep their offsets.

use std::sync::Arc;

use super::{Content, Data, Progress, Source};
use crate::data::base::Base;
use crate::data::changes::shifted;

impl Content {
    /// Drops the changes that a publication of `submission` has stored.
    pub(crate) fn advance(&mut self, submission: &Self, progress: &Progress) {
        let published = if progress.rest.is_none() { submission.sequence } else { self.published };
        let mut changes = self.changes.clone();
        changes.forget(submission.sequence, progress.rest.unwrap_or(u64::MAX));
        let is_merged = progress.is_merged || !Arc::ptr_eq(&self.base, &submission.base);
        let relies_on_size =
            submission.has_only_appends() || changes.appended > submission.sequence || changes.is_cut();
        // The later changes could destroy bytes of another client. On their earlier base, they conflict instead.
        if is_merged && relies_on_size && changes.placed > published {
            return;
        }
        self.changes = changes;
        self.published = published;
        self.sent.retain(|_, sent| sent.sequence > published);
        if is_merged { self.move_to(&progress.base) } else { self.rebuild(&progress.base, self.size, 0) }
    }

    /// Continues with a version that another client has changed. The content must not be cut.
    pub(crate) fn move_to(&mut self, base: &Arc<Base>) {
        let is_placed = self.changes.placed > self.published;
        let distance = if is_placed { 0 } else { base.size.wrapping_sub(self.changes.start().unwrap_or(self.size)) };
        self.sent.retain(|_, sent| distance == 0 && self.changes.covers(&sent.range()));
        self.rebuild(base, self.size.wrapping_add(distance).max(base.size), distance);
        self.changes.shift(distance);
    }

    /// Keeps only the extents of the changed ranges, and moves them by `distance`.
    fn rebuild(&mut self, base: &Arc<Base>, size: u64, distance: u64) {
        let kept: Vec<_> = self.changed_ranges().flat_map(|range| self.extents_within(range)).collect();
        self.extents.clear();
        if size > base.size {
            self.insert(base.size..size, Data::Zeros, self.published);
        }
        for extent in kept {
            let range = shifted(&extent.range(), distance);
            let origin = range.start.wrapping_sub(extent.skip);
            self.extents.insert(range, Source { data: extent.data, origin, sequence: extent.sequence });
        }
        self.base = Arc::clone(base);
        self.size = size;
    }
}
