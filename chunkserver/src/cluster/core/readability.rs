//! Decides whether the cluster can deliver a chunk.
//!
//! Invariant (P14): a chunk counts as lost only if no copy can return by itself. Damaged copies may still complete each
//! other, so they count until repair has given up on them.

use common::lifecycle::Replica;

/// The state of a chunk or a version, best first. A version has the state of its worst chunk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Readability {
    Readable,
    /// Repair or an inventory has yet to examine the only copies.
    Undecided,
    /// The only copies are on offline disks.
    Offline,
    /// No copy is intact.
    Damaged,
    /// The cluster has no manifest of the version.
    Missing,
}

/// Whether the replicas that the log lists on a disk can be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DiskReach {
    Online,
    /// The disk's node is starting after a rebuild, and has not reported the disk's content yet.
    Starting,
    /// The disk may return.
    Offline,
    /// The disk is not expected to return.
    Lost,
}

/// The copies of one chunk.
pub(crate) struct ChunkCopies {
    pub(crate) replicas: Vec<(Replica, DiskReach)>,
    /// The state of the copy in a tier, if the chunk has one.
    pub(crate) is_intact_in_tier: Option<bool>,
    /// Whether damaged copies no longer count.
    pub(crate) is_given_up: bool,
}

impl ChunkCopies {
    pub(crate) fn readability(&self) -> Readability {
        let damaged = if self.is_given_up { Readability::Damaged } else { Readability::Undecided };
        let of_replica = |&(state, reach): &(Replica, DiskReach)| match (state, reach) {
            (Replica::Writing | Replica::Tombstoned, _) | (_, DiskReach::Lost) => Readability::Damaged,
            (Replica::Stored, DiskReach::Online) => Readability::Readable,
            (Replica::Stored, DiskReach::Starting) => Readability::Undecided,
            (Replica::Stored, DiskReach::Offline) => Readability::Offline,
            (Replica::Suspect, DiskReach::Offline) => Readability::Offline,
            (Replica::Suspect | Replica::Leaving, _) => damaged,
        };
        let in_tier = self.is_intact_in_tier.map(|is_intact| if is_intact { Readability::Readable } else { damaged });
        self.replicas.iter().map(of_replica).chain(in_tier).min().unwrap_or(Readability::Damaged)
    }
}

#[cfg(test)]
mod tests {
    use super::DiskReach::{Lost, Online, Starting};
    use super::Readability::{Damaged, Offline, Readable, Undecided};
    use super::*;

    #[test]
    fn chunk_is_lost_only_if_no_copy_can_return() {
        let (stored, suspect) = (Replica::Stored, Replica::Suspect);
        for (replicas, is_intact_in_tier, is_given_up, expected) in [
            (vec![(suspect, Online), (stored, Online)], None, true, Readable),
            (vec![(stored, Lost)], Some(true), true, Readable),
            (vec![(stored, Lost), (stored, Starting)], None, true, Undecided),
            (vec![(suspect, Online), (suspect, Online)], None, false, Undecided),
            (vec![], Some(false), false, Undecided),
            (vec![(suspect, Online), (stored, DiskReach::Offline)], None, true, Offline),
            (vec![(suspect, Online), (suspect, Online)], Some(false), true, Damaged),
            (vec![(stored, Lost), (Replica::Writing, Online)], None, false, Damaged),
            (vec![], None, false, Damaged),
        ] {
            let copies = ChunkCopies { replicas, is_intact_in_tier, is_given_up };
            assert_eq!(copies.readability(), expected, "{:?} {is_intact_in_tier:?}", copies.replicas);
        }
    }
}
