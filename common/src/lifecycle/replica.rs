//! A replica is one stored copy of a chunk on one disk of a node. Each replica has a generation.

states! {
    /// One copy of a chunk. A generation that was marked `Leaving` never counts as a copy again, even if a late message
    /// reports it. If the same disk is to hold the chunk again, the copy gets a new generation.
    Replica is "replica" {
        /// The copy is planned or being received. It is not readable and does not count as a copy. Only its own attempt
        /// may write it. The cluster log marks it `Stored` when both nodes of the attempt have stored the chunk
        /// durably, or `Leaving` when the attempt fails.
        Writing = 1 "writing",
        /// Durable. Readable, counts as a copy, may be the source of further copies. Not writable. The cluster log
        /// changes this state.
        Stored = 2 "stored",
        /// The copy failed a check, or its node is silent. It is read only as a last resort. It does not count as a
        /// copy, so a replacement is made. The suspect copy is never dropped before the replacement exists. The cluster
        /// log marks it `Stored` again once its digest is verified, or marks it `Leaving`.
        Suspect = 3 "suspect",
        /// The copy is waiting to be dropped by its node. It never counts as a copy again, and readers get new grants
        /// for it only if its chunk is in a tier. It becomes `Tombstoned` when the node has fsynced a tombstone.
        Leaving = 4 "leaving",
        /// The node has recorded the drop on its disk and refuses any late write of the same attempt. Final.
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
        /// The copy is surplus, damaged or superseded, or its chunk is doomed.
        Leave: Writing | Stored | Suspect -> Leaving "replica.leaving",
        /// The node has written the tombstone.
        Tombstone: Leaving -> Tombstoned "replica.tombstoned",
    }
}

impl Replica {
    /// Whether the copy counts towards its chunk's replication factor.
    pub const fn counts(self) -> bool {
        match self {
            Self::Stored => true,
            Self::Writing | Self::Suspect | Self::Leaving | Self::Tombstoned => false,
        }
    }

    /// Whether a new grant to read the copy may be issued. A suspect copy is read as a last resort, and its blocks are
    /// verified as usual.
    pub const fn may_be_read(self) -> bool {
        match self {
            Self::Stored | Self::Suspect => true,
            Self::Writing | Self::Leaving | Self::Tombstoned => false,
        }
    }
}
