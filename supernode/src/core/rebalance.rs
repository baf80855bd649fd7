//! Decides when old files leave a nearly full cluster, how many at once, and for which cluster of its site.
//!
//! Invariant: a cluster receives files only up to the goal, and gives files away only after it has passed the higher
//! threshold. Rebalancing alone therefore never moves a file twice.
//!
//! Sizes are those of files with the default replication factor, as in `room.rs`.

use proto::erasure::v1::{Code, Tolerance};
use proto::names::v1::ClusterStatus;

use crate::core::layout::Layout;
use crate::core::placement::Policy;
use crate::core::room::{Offer, Redundancy, Room};

/// The goal is this many percentage points below the threshold. A target must be this much emptier than the source.
const GAP_PERCENT: u32 = 10;
/// How much may be moving out of one cluster at once. The last file may exceed the size.
const MOVING_MAX: Amount = Amount { files: 500, bytes: 16 << 30 };

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Amount {
    pub(crate) files: u64,
    pub(crate) bytes: u64,
}

/// How much of its room below the high-water mark a cluster uses. Space that is being reclaimed counts as free.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fill {
    used: u64,
    capacity: u64,
}

impl Fill {
    /// `None` if the cluster has no usable disks.
    pub(crate) fn of(status: &ClusterStatus, policy: Policy) -> Option<Self> {
        let Room { later, capacity, .. } = Room::of(&[Offer { status, is_open: true }], Redundancy::DEFAULT, policy);
        (capacity > 0).then_some(Self { used: capacity.saturating_sub(later), capacity })
    }

    fn percent(self) -> u32 {
        (u128::from(self.used) * 100 / u128::from(self.capacity)) as u32
    }

    fn goal(self, threshold_percent: u32) -> u64 {
        (u128::from(self.capacity) * u128::from(threshold_percent.saturating_sub(GAP_PERCENT)) / 100) as u64
    }

    /// A cluster that `was_full` stays so until it reaches the goal. The threshold 0 turns rebalancing off.
    pub(crate) fn is_nearly_full(self, threshold_percent: u32, was_full: bool) -> bool {
        let is_above = if was_full { self.excess(threshold_percent) > 0 } else { self.percent() >= threshold_percent };
        threshold_percent > 0 && is_above
    }

    pub(crate) fn excess(self, threshold_percent: u32) -> u64 {
        self.used.saturating_sub(self.goal(threshold_percent))
    }

    /// How much this cluster may take from `source`.
    pub(crate) fn spare(self, threshold_percent: u32, source: Self) -> u64 {
        let is_emptier = self.percent() + GAP_PERCENT <= source.percent();
        if is_emptier { self.goal(threshold_percent).saturating_sub(self.used) } else { 0 }
    }
}

/// Converts `bytes` to the size of the files that take as much space in this cluster, if they have more replicas.
pub(crate) fn in_own_files(status: &ClusterStatus, bytes: u64) -> u64 {
    let space = status.space.unwrap_or_default();
    let by_default = u128::from(space.chunk_bytes) * u128::from(proto::COPIES_DEFAULT);
    let scaled = u128::from(bytes).saturating_mul(by_default).checked_div(u128::from(space.replica_bytes));
    scaled.map_or(bytes, |scaled| scaled.min(u128::from(bytes)) as u64)
}

/// A cluster that takes files.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target<Id> {
    pub(crate) id: Id,
    pub(crate) spare_bytes: u64,
    pub(crate) layout: Layout,
}

/// A file on the disks of the nearly full cluster.
#[derive(Clone, Debug)]
pub(crate) struct File<Id> {
    pub(crate) size_bytes: u64,
    /// The failures that it survives there.
    pub(crate) tolerance: Tolerance,
    /// The replication factor and the erasure code of a new copy.
    pub(crate) copies: u32,
    pub(crate) code: Option<Code>,
    /// The clusters in its bucket's place that lack it.
    pub(crate) possible: Vec<Id>,
}

/// The moves that may still begin for one nearly full cluster.
#[derive(Clone, Debug)]
pub(crate) struct Round<Id> {
    left: Amount,
    targets: Vec<Target<Id>>,
}

impl<Id: Copy + Eq> Round<Id> {
    /// `excess_bytes` excludes the files that are `moving`.
    pub(crate) fn new(excess_bytes: u64, moving: Amount, mut targets: Vec<Target<Id>>) -> Self {
        targets.retain(|target| target.spare_bytes > 0);
        let files = MOVING_MAX.files.saturating_sub(moving.files);
        Self { left: Amount { files, bytes: MOVING_MAX.bytes.saturating_sub(moving.bytes).min(excess_bytes) }, targets }
    }

    /// How many more files may begin to move.
    pub(crate) fn files_left(&self) -> u64 {
        if self.left.bytes == 0 || self.targets.is_empty() { 0 } else { self.left.files }
    }

    /// Chooses the suitable target with the most room, and counts the file.
    pub(crate) fn assign(&mut self, file: &File<Id>) -> Option<Id> {
        if self.files_left() == 0 {
            return None;
        }
        let copies = file.copies.max(proto::COPIES_DEFAULT);
        let needed = file.size_bytes.saturating_mul(u64::from(copies)) / u64::from(proto::COPIES_DEFAULT);
        let suits = |target: &Target<Id>| {
            file.possible.contains(&target.id)
                && target.spare_bytes >= needed
                && target.layout.tolerance(file.copies, file.code).covers(file.tolerance)
        };
        let target = self.targets.iter_mut().filter(|target| suits(target)).max_by_key(|target| target.spare_bytes)?;
        target.spare_bytes -= needed;
        self.left = Amount { files: self.left.files - 1, bytes: self.left.bytes.saturating_sub(file.size_bytes) };
        Some(target.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::room::tests::{Disk, POLICY, report};

    const THREE_HOSTS: Layout = Layout { nodes: 3, hosts: 3, zones: 1 };

    fn fill(used: u64) -> Fill {
        Fill { used, capacity: 1000 }
    }

    fn file(size_bytes: u64) -> File<u8> {
        File { size_bytes, tolerance: THREE_HOSTS.tolerance(2, None), copies: 2, code: None, possible: vec![1] }
    }

    #[test]
    fn cluster_is_nearly_full_from_the_threshold_down_to_the_goal() {
        assert_eq!([949, 950].map(|used| fill(used).is_nearly_full(95, false)), [false, true]);
        assert_eq!([850, 851].map(|used| fill(used).is_nearly_full(95, true)), [false, true]);
        assert!(!fill(1000).is_nearly_full(0, true));
    }

    #[test]
    fn cluster_at_its_high_water_mark_is_nearly_full() {
        let is_full = |used: u64| {
            let status = report(&[Disk { used: used << 30, free: (100 - used) << 30 }; 2]);
            Fill::of(&status, POLICY).unwrap().is_nearly_full(95, false)
        };
        assert_eq!([0, 80, 89].map(is_full), [false, false, true]);
    }

    #[test]
    fn moves_stop_at_the_goal_of_either_cluster_and_never_return() {
        for (before, after) in [(0, [850, 150]), (800, [950, 850]), (900, [1000, 900])] {
            let mut used = [1000, before];
            for source in [0, 0, 1, 0, 1] {
                let giving = fill(used[source]);
                let spare_bytes = fill(used[1 - source]).spare(95, giving);
                let targets = vec![Target { id: 1, spare_bytes, layout: THREE_HOSTS }];
                let mut round = Round::new(giving.excess(95), Amount::default(), targets);
                while round.assign(&file(10)).is_some() {
                    used[source] -= 10;
                    used[1 - source] += 10;
                }
            }
            assert_eq!(used, after);
        }
    }

    #[test]
    fn round_is_bounded_and_skips_forbidden_and_less_tolerant_targets() {
        let target = |layout| vec![Target { id: 1, spare_bytes: u64::MAX, layout }];
        let mut round = Round::new(u64::MAX, Amount { files: MOVING_MAX.files - 1, bytes: 0 }, target(THREE_HOSTS));
        assert_eq!(round.assign(&File { possible: Vec::new(), ..file(1) }), None);
        assert_eq!([1, 1].map(|size| round.assign(&file(size))), [Some(1), None]);
        let mut round = Round::new(u64::MAX, Amount::default(), target(THREE_HOSTS));
        assert_eq!([MOVING_MAX.bytes, 1].map(|size| round.assign(&file(size))), [Some(1), None]);
        let mut round = Round::new(u64::MAX, Amount::default(), target(Layout { hosts: 1, ..THREE_HOSTS }));
        assert_eq!(round.assign(&file(1)), None);
    }
}
