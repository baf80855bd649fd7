//! Records which parts of a disk are *settled* (confirmed by the leader), so that they are not reported again.
//!
//! The replicas on a disk fall into ranges with fixed bounds, so that a new or a dropped record changes only one range.
//! Invariant (P8): a range counts as settled only in the epoch whose leader settled all of its replicas, and only
//! while the range holds the same replicas.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use common::ids::{AttemptId, DiskId, Epoch, ReplicaId};

use crate::cluster::api::report_inventory::ITEMS_PER_REQUEST_MAX;
use crate::replica_sum::{ReplicaSum, range_of};
use chunkstore::Store;
use chunkstore::record::InventoryItem;

/// The first attempt of the range to which `item` belongs.
const fn range_start(item: &InventoryItem) -> AttemptId {
    range_of(item.replica.attempt())
}

/// A summary of a disk's replicas in one range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct RangeContent {
    pub(super) first: AttemptId,
    /// The last replica before the range. It makes the summary change when the preceding replica vanishes.
    after: Option<ReplicaId>,
    pub(super) sum: ReplicaSum,
}

impl RangeContent {
    /// Summarizes a range that holds `items`. `after` is the preceding replica on the disk. Returns `None` if `items`
    /// is empty.
    pub(super) fn of(after: Option<ReplicaId>, items: &[InventoryItem]) -> Option<Self> {
        let sum = items.iter().map(|item| ReplicaSum::of(item.replica)).sum();
        Some(Self { first: range_start(items.first()?), after, sum })
    }
}

/// The ranges that the leader of one epoch has settled.
#[derive(Default, Debug)]
pub(crate) struct SettledRanges {
    by: Epoch,
    contents: BTreeMap<(DiskId, AttemptId), RangeContent>,
    /// Disks for which the leader of that epoch has compared the sums of all ranges.
    compared: BTreeSet<DiskId>,
}

impl SettledRanges {
    /// Forgets all ranges unless they were settled in `epoch`.
    pub(crate) fn set_epoch(&mut self, epoch: Epoch) {
        if self.by != epoch {
            *self = Self { by: epoch, ..Self::default() };
        }
    }

    pub(super) fn is_compared(&self, disk: DiskId) -> bool {
        self.compared.contains(&disk)
    }

    pub(super) fn set_compared(&mut self, disk: DiskId) {
        self.compared.insert(disk);
    }

    /// Whether the leader has settled `items`. They make up one whole range, and follow `after` on the disk.
    pub(super) fn contains(&self, after: Option<ReplicaId>, items: &[InventoryItem]) -> bool {
        let known = items.first().and_then(|first| self.contents.get(&(first.disk, range_start(first))));
        known.is_some_and(|known| RangeContent::of(after, items) == Some(*known))
    }

    /// Settles the ranges in `listed` whose sums equal those in the leader's log. `listed` holds consecutive ranges of
    /// `disk`. `is_whole` says whether the sum of the range before `listed` matched. Returns whether the sum of the
    /// last range matched.
    ///
    /// The range after a mismatched range is not settled either. Replicas may have vanished from the end of the
    /// mismatched range, and only listing the next range reveals that gap.
    pub(super) fn settle_equal(
        &mut self,
        epoch: Epoch,
        disk: DiskId,
        listed: &[RangeContent],
        equal: &BTreeSet<u32>,
        mut is_whole: bool,
    ) -> bool {
        for (index, range) in (0..).zip(listed) {
            let is_equal = equal.contains(&index);
            if is_whole && is_equal {
                self.settle(epoch, disk, *range);
            }
            is_whole = is_equal;
        }
        is_whole
    }

    /// Records that the leader of `epoch` has settled a range of `disk`.
    fn settle(&mut self, epoch: Epoch, disk: DiskId, range: RangeContent) {
        self.set_epoch(epoch);
        self.contents.insert((disk, range.first), range);
    }

    /// Records that the leader of `epoch` has settled all `items`, which are whole ranges and follow `after` on the
    /// disk.
    pub(super) fn add(&mut self, epoch: Epoch, mut after: Option<ReplicaId>, items: &[InventoryItem]) {
        for range in items.chunk_by(|one, next| range_start(one) == range_start(next)) {
            if let (Some(first), Some(content)) = (range.first(), RangeContent::of(after, range)) {
                self.settle(epoch, first.disk, content);
            }
            after = range.last().map(|item| item.replica);
        }
    }
}

/// Reads the replicas on a disk, range by range.
pub(super) struct Ranges<'a> {
    store: &'a Store,
    disk: DiskId,
    after: Option<ReplicaId>,
    read: VecDeque<InventoryItem>,
}

impl<'a> Ranges<'a> {
    pub(super) fn of(store: &'a Store, disk: DiskId) -> Self {
        Self { store, disk, after: None, read: VecDeque::new() }
    }
}

impl Iterator for Ranges<'_> {
    type Item = Vec<InventoryItem>;

    /// Returns the next range as a whole.
    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let first = self.read.front().map(range_start);
            let is_behind = |item: &InventoryItem| Some(range_start(item)) != first;
            if let Some(end) = self.read.iter().position(is_behind) {
                return Some(self.read.drain(..end).collect());
            }
            let more = self.store.inventory(Some(self.disk), self.after, ITEMS_PER_REQUEST_MAX);
            if more.is_empty() {
                let last: Vec<_> = self.read.drain(..).collect();
                return (!last.is_empty()).then_some(last);
            }
            self.after = more.last().map(|item| item.replica);
            self.read.extend(more);
        }
    }
}

#[cfg(test)]
mod tests {
    use common::ids::{ClusterUploadSeq, VersionId};

    use super::*;

    fn items(sequences: impl IntoIterator<Item = u64>) -> Vec<InventoryItem> {
        let item = |sequence| InventoryItem {
            replica: ReplicaId::first(AttemptId::new(Epoch::new(1), sequence)),
            upload: ClusterUploadSeq::new(1),
            version: VersionId::new(1),
            index: 0,
            disk: DiskId::new([1; 16]),
            length: 1,
            suspect: false,
        };
        sequences.into_iter().map(item).collect()
    }

    /// The range after a mismatch must be listed too. Otherwise replicas that vanished from the end of the mismatched
    /// range would go unnoticed.
    #[test]
    fn range_after_mismatch_is_not_settled() {
        let (epoch, disk) = (Epoch::new(5), DiskId::new([1; 16]));
        let ranges = [0, 1024, 2048, 3072, 4096].map(|first| items(first..first + 3));
        let mut last = None;
        let listed = ranges.each_ref().map(|range| {
            let after = std::mem::replace(&mut last, range.last().map(|item| item.replica));
            (after, RangeContent::of(after, range).unwrap())
        });
        let mut settled = SettledRanges::default();
        let (one, other) = listed.split_at(3);
        let contents = |part: &[(_, RangeContent)]| part.iter().map(|(_, content)| *content).collect::<Vec<_>>();
        let is_whole = settled.settle_equal(epoch, disk, &contents(one), &BTreeSet::from([0, 2]), true);
        assert!(is_whole);
        assert!(!settled.settle_equal(epoch, disk, &contents(other), &BTreeSet::from([0]), is_whole));
        let is_settled = ranges.iter().zip(listed).map(|(range, (after, _))| settled.contains(after, range));
        assert_eq!(is_settled.collect::<Vec<_>>(), [true, false, false, true, false]);
    }

    #[test]
    fn range_stays_settled_until_its_replicas_or_the_epoch_change() {
        let epoch = Epoch::new(5);
        let mut settled = SettledRanges::default();
        let (first, second) = (items(0..9), items(1024..1033));
        let both: Vec<_> = first.iter().chain(&second).copied().collect();
        let end = first.last().map(|item| item.replica);
        assert!(!settled.contains(None, &first));
        settled.add(epoch, None, &both);
        settled.set_epoch(epoch);
        assert!(settled.contains(None, &first) && settled.contains(end, &second));
        assert!(!settled.contains(None, &second), "the preceding range has vanished");
        assert!(!settled.contains(None, &items(0..8)) && !settled.contains(None, &items(0..10)));
        settled.set_epoch(Epoch::new(6));
        assert!(!settled.contains(None, &first));
        settled.add(Epoch::new(6), None, &first);
        settled.add(Epoch::new(7), end, &second);
        assert!(!settled.contains(None, &first) && settled.contains(end, &second));
    }
}
