//! The locks that the programs of this machine hold on one file.

use std::sync::Arc;

use proto::mounts::v1::LockMode;

use super::node::NodeId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LockKind {
    Unlock,
    Read,
    Write,
}

/// A lock, or a request to take or release one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lock {
    pub owner: u64,
    /// Whether it is a lock of `flock`. On one machine, such locks are independent of those of `fcntl`.
    pub is_flock: bool,
    pub kind: LockKind,
    pub first: u64,
    /// Inclusive.
    pub last: u64,
    pub pid: u32,
}

impl Lock {
    pub const fn whole_file(owner: u64, is_flock: bool, kind: LockKind) -> Self {
        Self { owner, is_flock, kind, first: 0, last: i64::MAX as u64, pid: 0 }
    }

    const fn overlaps(&self, other: &Self) -> bool {
        self.is_flock == other.is_flock && self.first <= other.last && other.first <= self.last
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

#[derive(Clone, Default)]
pub(crate) struct HeldLocks(Vec<Lock>);

impl HeldLocks {
    /// A lock of another owner that excludes `request`.
    pub(crate) fn conflict(&self, request: &Lock) -> Option<Lock> {
        let excludes =
            |held: &&Lock| held.kind.max(request.kind) == LockKind::Write && request.kind != LockKind::Unlock;
        self.0.iter().filter(|held| held.owner != request.owner && held.overlaps(request)).find(excludes).copied()
    }

    /// Whether `request` releases a lock, or turns a write lock into a read lock.
    pub(crate) fn is_weakened_by(&self, request: &Lock) -> bool {
        self.0.iter().any(|held| held.owner == request.owner && held.overlaps(request) && held.kind > request.kind)
    }

    /// The locks after `request` is granted.
    pub(crate) fn with(&self, request: &Lock) -> Self {
        let (mut locks, mut new) = (Vec::new(), *request);
        let nearby = Lock { first: new.first.saturating_sub(1), last: new.last.saturating_add(1), ..new };
        for held in &self.0 {
            if held.owner == request.owner && held.kind == request.kind && held.overlaps(&nearby) {
                (new.first, new.last) = (new.first.min(held.first), new.last.max(held.last));
            } else if held.owner == request.owner && held.overlaps(request) {
                locks.extend((held.first < request.first).then(|| Lock { last: request.first - 1, ..*held }));
                locks.extend((held.last > request.last).then(|| Lock { first: request.last + 1, ..*held }));
            } else {
                locks.push(*held);
            }
        }
        locks.extend((new.kind != LockKind::Unlock).then_some(new));
        Self(locks)
    }

    /// The lock that the mount needs for all of these.
    pub(crate) fn mode(&self) -> LockMode {
        self.0.iter().map(Lock::mode).max().unwrap_or_default()
    }

    pub(crate) const fn len(&self) -> usize {
        self.0.len()
    }
}

#[derive(Default)]
pub(crate) struct LockTable {
    pub(crate) held: HeldLocks,
    /// The lock that the supernodes have granted to the mount.
    pub(crate) granted: LockMode,
    /// The nodes of the file that are known to have its current content.
    pub(crate) validated: Vec<NodeId>,
    /// Orders the requests. The table is dropped when it is empty and no request has a clone of this.
    pub(crate) turn: Arc<tokio::sync::Mutex<()>>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lock(owner: u64, kind: LockKind, first: u64, last: u64) -> Lock {
        Lock { first, last, ..Lock::whole_file(owner, false, kind) }
    }

    #[test]
    fn ranges_split_merge_and_conflict_as_in_posix() {
        let held = HeldLocks::default().with(&lock(1, LockKind::Write, 0, 9)).with(&lock(1, LockKind::Write, 10, 19));
        assert_eq!(held.conflict(&lock(2, LockKind::Read, 19, 30)), Some(lock(1, LockKind::Write, 0, 19)));
        assert_eq!(held.conflict(&lock(2, LockKind::Write, 20, 30)), None);
        assert_eq!(held.conflict(&Lock::whole_file(2, true, LockKind::Write)), None);

        let downgrade = lock(1, LockKind::Read, 5, 6);
        assert!(held.is_weakened_by(&downgrade));
        let split = held.with(&downgrade);
        assert_eq!((split.len(), split.conflict(&lock(2, LockKind::Read, 5, 6))), (3, None));
        assert_eq!(split.conflict(&lock(2, LockKind::Write, 6, 6)), Some(downgrade));

        let readers = split.with(&lock(1, LockKind::Unlock, 0, 4)).with(&lock(1, LockKind::Unlock, 7, 99));
        assert_eq!((split.mode(), readers.mode()), (LockMode::Exclusive, LockMode::Shared));
    }
}
