//! A replica: one stored copy of a chunk on a (node, disk), with a generation.

states! {
    /// One copy of a chunk. A generation that was marked leaving never counts again, whatever a late message says. If
    /// the same disk is to hold the chunk again, the copy gets a new generation.
    Replica is "replica" {
        /// Planned, or being received. Not readable; only its own attempt may write it; does not count as a copy. The
        /// cluster log marks it stored when both nodes have made it durable, or leaving when the attempt fails.
        Writing = 1 "writing",
        /// Durable. Readable, counts as a copy, may be the source of further copies. Not writable. Changed by the
        /// cluster log.
        Stored = 2 "stored",
        /// Failed a check, or its node is silent. Read only as a last resort. Does not count as a copy, so a
        /// replacement is made; never dropped before the replacement exists. The cluster log clears it once its digest
        /// is verified, or marks it leaving.
        Suspect = 3 "suspect",
        /// To be dropped by its node. Not readable with new grants; never counts again. It becomes tombstoned when the
        /// node has fsynced a tombstone.
        Leaving = 4 "leaving",
        /// The node has recorded the drop on its disk; it refuses a late write of the same attempt. Final.
        Tombstoned = 5 "tombstoned",
    }
}

events! {
    /// The events that change a replica's state.
    ReplicaEvent moves Replica {
        /// The copy is durable.
        Store: Writing -> Stored "replica.stored",
        /// A check failed, or its node is silent.
        Suspect: Stored -> Suspect "replica.suspected",
        /// Its digest was verified.
        Clear: Suspect -> Stored "replica.cleared",
        /// Surplus, damaged, superseded, or its chunk is doomed.
        Leave: Writing | Stored | Suspect -> Leaving "replica.leaving",
        /// The node has written the tombstone.
        Tombstone: Leaving -> Tombstoned "replica.tombstoned",
    }
}

impl Replica {
    /// Whether it counts towards the copies that a chunk should have.
    pub const fn counts(self) -> bool {
        match self {
            Self::Stored => true,
            Self::Writing | Self::Suspect | Self::Leaving | Self::Tombstoned => false,
        }
    }

    /// Whether a new grant to read it may be issued. A suspect copy is the last resort; its blocks are verified like
    /// all others.
    pub const fn may_be_read(self) -> bool {
        match self {
            Self::Stored | Self::Suspect => true,
            Self::Writing | Self::Leaving | Self::Tombstoned => false,
        }
    }
}
