//! Checksums over a disk's replicas in a range of attempts. A node computes them from its disk, and the cluster's log
//! keeps them in a table. If both sums are equal, the range need not be compared replica by replica.
//!
//! A sum does not depend on the order of the replicas, so it can be updated incrementally.
//!
//! A new leader must compare the log with every disk before it drops anything. Listing every replica after each
//! election is expensive and almost always finds no difference. So for each disk and each range of 1,024 attempt ids,
//! the cluster stores the number of replicas and a sum of their hashed ids. Because ids are consecutive, the hash must
//! be strong: with a linear checksum, different sets of ids would often have equal sums.
//!
//! Rejected alternatives: computing the sums after an election would read every row. A node cannot reuse an earlier
//! leader's confirmation, because the new leader's log may differ.

use std::ops::{Add, Sub};

use common::ids::{AttemptId, ReplicaId};

/// Number of consecutive attempts of one epoch that share a range. The replicas of a range are always listed in a
/// single request, which has room for several generations of each attempt.
const ATTEMPTS_PER_RANGE: u64 = 1024;

/// Returns the first attempt of the range to which `attempt` belongs.
pub(crate) const fn range_of(attempt: AttemptId) -> AttemptId {
    AttemptId::new(attempt.epoch(), attempt.sequence() / ATTEMPTS_PER_RANGE * ATTEMPTS_PER_RANGE)
}

/// A set of replicas: how many there are, and the sum of their hashes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ReplicaSum {
    pub(crate) replicas: i64,
    /// The sum of the first 8 bytes of each replica id's BLAKE3 digest. The ids are consecutive, so with a weaker hash
    /// different sets would often have equal sums.
    pub(crate) hashes: i64,
}

impl ReplicaSum {
    /// The sum of a set that contains only `replica`.
    pub(crate) fn of(replica: ReplicaId) -> Self {
        let digest = blake3::hash(&replica.to_bytes());
        let first = digest.as_bytes().first_chunk().copied().unwrap_or_default();
        Self { replicas: 1, hashes: i64::from_be_bytes(first) }
    }
}

impl Add for ReplicaSum {
    type Output = Self;
    fn add(self, other: Self) -> Self {
        Self { replicas: self.replicas.wrapping_add(other.replicas), hashes: self.hashes.wrapping_add(other.hashes) }
    }
}

impl Sub for ReplicaSum {
    type Output = Self;
    fn sub(self, other: Self) -> Self {
        Self { replicas: self.replicas.wrapping_sub(other.replicas), hashes: self.hashes.wrapping_sub(other.hashes) }
    }
}

impl std::iter::Sum for ReplicaSum {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), Add::add)
    }
}

#[cfg(test)]
mod tests {
    use common::ids::{Epoch, Generation};

    use super::*;

    fn replica(sequence: u64, generation: u64) -> ReplicaId {
        ReplicaId::new(AttemptId::new(Epoch::new(1), sequence), Generation::new(generation))
    }

    #[test]
    fn sum_identifies_the_replica_set() {
        let sum = |replicas: &[(u64, u64)]| -> ReplicaSum {
            replicas.iter().map(|(sequence, generation)| ReplicaSum::of(replica(*sequence, *generation))).sum()
        };
        assert_eq!(sum(&[(1, 1), (2, 1)]), sum(&[(2, 1), (1, 1)]));
        assert_eq!(sum(&[(1, 1), (2, 1), (3, 1)]) - sum(&[(2, 1)]), sum(&[(1, 1), (3, 1)]));
        assert_ne!(sum(&[(1, 1), (4, 1)]), sum(&[(2, 1), (3, 1)]));
        assert_ne!(sum(&[(1, 1)]), sum(&[(1, 2)]));
        // The hash is stored in the tables, so it must never change.
        assert_eq!(sum(&[(1, 1)]).hashes, 2_886_085_091_150_678_363);
    }

    #[test]
    fn ranges_have_fixed_bounds() {
        let range = |sequence| range_of(replica(sequence, 1).attempt()).sequence();
        assert_eq!([0, 1023, 1024, u64::MAX].map(range), [0, 0, 1024, u64::MAX - 1023]);
    }
}
