//! The locks that the programs of this machine hold on one file.
//!
//! Invariant: an owner's ranges split and merge as POSIX requires.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use proto::mounts::v1::LockMode;
use rangemap::RangeInclusiveMap;

use crate::state::handles::HandleId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LockKind {
    Unlock,
    Read,
    Write,
}

/// A lock, or a request to take or release one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lock {
    /// The open file through which it is taken. No lock outlasts that.
    pub handle: HandleId,
    pub owner: u64,
    /// Whether it is a lock of `flock`. On one machine, such locks are independent of those of `fcntl`.
    pub is_flock: bool,
    pub kind: LockKind,
    pub first: u64,
    /// Inclusive, and at least `first`.
    pub last: u64,
    pub pid: u32,
}

impl Lock {
    pub const fn whole_file(handle: HandleId, owner: u64, is_flock: bool, kind: LockKind) -> Self {
        Self { handle, owner, is_flock, kind, first: 0, last: i64::MAX as u64, pid: 0 }
    }

    const fn range(&self) -> RangeInclusive<u64> {
        self.first..=self.last
    }

    const fn holder(&self) -> LockOwner {
        LockOwner { id: self.owner, is_flock: self.is_flock }
    }

    /// The lock that the mount needs for this one.
    pub(crate) const fn mode(&self) -> LockMode {
        match self.kind {
            LockKind::Unlock => LockMode::None,
            LockKind::Read => LockMode::Shared,
            LockKind::Write => LockMode::Exclusive,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct LockOwner {
    id: u64,
    is_flock: bool,
}

/// The request that last locked a range.
#[derive(Clone, Copy, Eq)]
struct Grant {
    request: Lock,
    sequence: u64,
}

/// Adjacent ranges of one kind merge, and the later grant then stands for both.
impl PartialEq for Grant {
    fn eq(&self, other: &Self) -> bool {
        self.request.kind == other.request.kind
    }
}

#[derive(Clone, Default)]
pub(crate) struct HeldLocks {
    owners: BTreeMap<LockOwner, RangeInclusiveMap<u64, Grant>>,
    /// Counts the requests.
    sequence: u64,
}

impl HeldLocks {
    /// The oldest lock of another owner that excludes `request`.
    pub(crate) fn conflict(&self, request: &Lock) -> Option<Lock> {
        if request.kind == LockKind::Unlock {
            return None;
        }
        let (range, grant) = self
            .owners
            .iter()
            .filter(|(owner, _)| owner.is_flock == request.is_flock && owner.id != request.owner)
            .flat_map(|(_, ranges)| ranges.overlapping(request.range()))
            .filter(|(_, grant)| grant.request.kind.max(request.kind) == LockKind::Write)
            .min_by_key(|(_, grant)| grant.sequence)?;
        Some(Lock { first: *range.start(), last: *range.end(), ..grant.request })
    }

    /// Whether `request` releases a lock, or turns a write lock into a read lock.
    pub(crate) fn is_weakened_by(&self, request: &Lock) -> bool {
        let Some(ranges) = self.owners.get(&request.holder()) else { return false };
        ranges.overlapping(request.range()).any(|(_, grant)| grant.request.kind > request.kind)
    }

    /// The locks after `request` is granted.
    pub(crate) fn with(mut self, request: &Lock) -> Self {
        self.sequence += 1;
        let ranges = self.owners.entry(request.holder()).or_default();
        match request.kind {
            LockKind::Unlock => ranges.remove(request.range()),
            LockKind::Read | LockKind::Write => {
                ranges.insert(request.range(), Grant { request: *request, sequence: self.sequence })
            }
        }
        if ranges.is_empty() {
            self.owners.remove(&request.holder());
        }
        self
    }

    /// The locks after `handle` is released. The kernel sends no unlock for those of `F_OFD_SETLK`.
    pub(crate) fn without(mut self, handle: HandleId) -> Self {
        for ranges in self.owners.values_mut() {
            *ranges = ranges
                .iter()
                .filter(|(_, it)| it.request.handle != handle)
                .map(|(range, it)| (range.clone(), *it))
                .collect();
        }
        self.owners.retain(|_, ranges| !ranges.is_empty());
        self
    }

    pub(crate) fn has_lock_of(&self, handle: HandleId) -> bool {
        self.owners.values().flat_map(RangeInclusiveMap::iter).any(|(_, grant)| grant.request.handle == handle)
    }

    /// The lock that the mount needs for all of these.
    pub(crate) fn mode(&self) -> LockMode {
        self.owners
            .values()
            .flat_map(RangeInclusiveMap::iter)
            .map(|(_, grant)| grant.request.mode())
            .max()
            .unwrap_or_default()
    }

    /// The number of ranges.
    pub(crate) fn len(&self) -> usize {
        self.owners.values().map(RangeInclusiveMap::len).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lock(owner: u64, kind: LockKind, first: u64, last: u64) -> Lock {
        Lock { first, last, ..Lock::whole_file(HandleId(owner), owner, false, kind) }
    }

    #[test]
    fn conflict_is_the_oldest_lock_with_the_process_that_last_extended_it() {
        let older = lock(2, LockKind::Read, 10, 19);
        let newer = lock(1, LockKind::Read, 0, 4);
        let probe = lock(3, LockKind::Write, 0, u64::MAX);
        let held = HeldLocks::default().with(&older).with(&newer);
        assert_eq!(held.conflict(&probe), Some(older));

        let extension = Lock { pid: 7, ..lock(2, LockKind::Read, 20, u64::MAX) };
        let held = held.with(&extension);
        assert_eq!(held.conflict(&probe), Some(newer));
        let held = held.with(&lock(1, LockKind::Unlock, 0, u64::MAX));
        assert_eq!(held.conflict(&probe), Some(Lock { first: 10, ..extension }));
        assert_eq!(held.owners.len(), 1);
    }

    #[test]
    fn released_handle_ends_only_its_own_locks() {
        let through_other_handle = Lock { handle: HandleId(7), ..lock(1, LockKind::Read, 20, 29) };
        let held = HeldLocks::default().with(&lock(1, LockKind::Write, 0, 9)).with(&through_other_handle);
        let held = held.without(HandleId(1));
        assert_eq!(held.conflict(&lock(2, LockKind::Write, 0, 99)), Some(through_other_handle));
        assert_eq!([1, 7].map(|id| held.has_lock_of(HandleId(id))), [false, true]);
    }

    #[test]
    fn ranges_split_merge_and_conflict_as_in_posix() {
        let held = HeldLocks::default().with(&lock(1, LockKind::Write, 0, 9)).with(&lock(1, LockKind::Write, 10, 19));
        assert_eq!(held.conflict(&lock(2, LockKind::Read, 19, 30)), Some(lock(1, LockKind::Write, 0, 19)));
        assert_eq!(held.conflict(&lock(2, LockKind::Write, 20, 30)), None);
        assert_eq!(held.conflict(&Lock::whole_file(HandleId(2), 2, true, LockKind::Write)), None);

        let downgrade = lock(1, LockKind::Read, 5, 6);
        assert!(held.is_weakened_by(&downgrade));
        let split = held.with(&downgrade);
        assert_eq!((split.len(), split.conflict(&lock(2, LockKind::Read, 5, 6))), (3, None));
        assert_eq!(split.conflict(&lock(2, LockKind::Write, 6, 6)), Some(downgrade));

        let readers = split.clone().with(&lock(1, LockKind::Unlock, 0, 4)).with(&lock(1, LockKind::Unlock, 7, 99));
        assert_eq!((split.mode(), readers.mode()), (LockMode::Exclusive, LockMode::Shared));
    }
}
