//! Adds up the space of disks. Counts each file system only once, because every directory on a file system reports that
//! file system's whole space.

use std::collections::BTreeMap;

use proto::names::v1::{DiskStatus, FileSystemSpace};
use proto::nodes::v1::DiskReport;

/// The space of a disk, a node or a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Space {
    pub(crate) capacity_bytes: u64,
    pub(crate) free_bytes: u64,
}

impl Space {
    fn combine(self, other: Self, with: fn(u64, u64) -> u64) -> Self {
        Self {
            capacity_bytes: with(self.capacity_bytes, other.capacity_bytes),
            free_bytes: with(self.free_bytes, other.free_bytes),
        }
    }
}

/// The space of one disk, and of its file system if that is known. A disk that refuses writes has no free bytes.
pub(crate) type Part = (Space, Option<FileSystemSpace>);

pub(crate) fn from_report(disk: &DiskReport) -> Part {
    let free_bytes = if disk.refuses_because.is_empty() { disk.free_bytes } else { 0 };
    (Space { capacity_bytes: disk.capacity_bytes, free_bytes }, disk.file_system)
}

pub(crate) fn from_status(disk: &DiskStatus) -> Part {
    let free_bytes = if disk.refuses_because.is_empty() { disk.free_bytes } else { 0 };
    (Space { capacity_bytes: disk.capacity_bytes, free_bytes }, disk.file_system)
}

/// Sums `parts`. The total of the parts that share a file system is capped at the space of that file system.
pub(crate) fn sum(parts: impl IntoIterator<Item = Part>) -> Space {
    let mut total = Space::default();
    let mut shared: BTreeMap<u64, (Space, Space)> = BTreeMap::new();
    for (space, file_system) in parts {
        match file_system {
            None => total = total.combine(space, u64::saturating_add),
            Some(FileSystemSpace { id, capacity_bytes, free_bytes }) => {
                let (added, limit) = shared.entry(id).or_default();
                *added = added.combine(space, u64::saturating_add);
                *limit = limit.combine(Space { capacity_bytes, free_bytes }, u64::max);
            }
        }
    }
    let limited = shared.into_values().map(|(added, limit)| added.combine(limit, u64::min));
    limited.fold(total, |total, space| total.combine(space, u64::saturating_add))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_file_system_counts_once() {
        let space = |capacity_bytes, free_bytes| Space { capacity_bytes, free_bytes };
        let on = |id| Some(FileSystemSpace { id, capacity_bytes: 100, free_bytes: 60 });
        let whole = space(100, 60);
        assert_eq!(sum([(whole, on(1)), (whole, on(1))]), whole);
        assert_eq!(sum([(whole, on(1)), (whole, on(2)), (whole, None), (whole, None)]), space(400, 240));
        // The capacity limits of directories add up, but the total never exceeds the file system's space.
        assert_eq!(sum([(space(30, 20), on(1)); 2]), space(60, 40));
        assert_eq!(sum([(space(30, 20), on(1)); 4]), whole);
    }
}
