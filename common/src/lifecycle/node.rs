//! A node: one chunkserver, identified by its committed join entry.

states! {
    /// One chunkserver in the cluster log.
    Node is "node" {
        /// The node has returned after being declared dead. Its copies do not count until the leader has reconciled its
        /// disks with the log. Read only as a last resort; not chosen for new data. The leader admits it or declares it
        /// dead.
        Joining = 1 "joining",
        /// Read, written and chosen for new data. The leader may suspect it, and the operator may drain it.
        Live = 2 "live",
        /// Silent for less than `dead_after`. Read only as a last resort; writes in flight may complete; not chosen for
        /// new data. Its copies are not replaced yet. The leader clears it or declares it dead.
        Suspect = 3 "suspect",
        /// Silent for `dead_after` or longer. Not read, written or chosen; its copies are replaced on other nodes. It
        /// becomes joining if it returns, or gone if the operator removes it.
        Dead = 4 "dead",
        /// Being emptied. Readable, also as a source of copies; writes in flight may complete; not chosen for new data.
        /// The leader marks it drained once its copies are no longer needed, or suspects it. The operator may cancel
        /// the drain.
        Draining = 5 "draining",
        /// Removed permanently. Its id is never reused. Final.
        Gone = 6 "gone",
        /// Emptied: every chunk has its copies elsewhere, and no further copy is recorded here. Its machine may be off,
        /// so missing heartbeats are ignored. Not chosen for new data. The operator cancels the drain or removes it.
        Drained = 7 "drained",
    }
}

events! {
    /// What the cluster log applies to a node.
    NodeEvent moves Node {
        /// The node was reconciled with the log.
        Admit: Joining -> Live "node.admitted",
        /// Its connection closed or its heartbeats stopped.
        Suspect: Live | Draining -> Suspect "node.suspected",
        /// The node sent a heartbeat before `dead_after` had passed.
        Clear: Suspect -> Live "node.cleared",
        /// The node was silent for `dead_after`.
        Die: Joining | Suspect -> Dead "node.died",
        /// A dead node sends heartbeats again.
        Return: Dead -> Joining "node.returned",
        /// The operator orders the node to be emptied.
        Drain: Live -> Draining "node.draining",
        /// The operator cancels the drain.
        Keep: Draining | Drained -> Live "node.kept",
        /// No chunk needs a copy of the draining node any more.
        Empty: Draining -> Drained "node.drained",
        /// The operator removes a drained or dead node.
        Leave: Dead | Drained -> Gone "node.gone",
    }
}

impl Node {
    /// Whether the planner may choose it for new data.
    pub const fn may_be_chosen(self) -> bool {
        match self {
            Self::Live => true,
            Self::Joining | Self::Suspect | Self::Dead | Self::Draining | Self::Drained | Self::Gone => false,
        }
    }

    /// Whether a new grant to read from it may be issued.
    pub const fn may_be_read(self) -> bool {
        match self {
            Self::Joining | Self::Live | Self::Suspect | Self::Draining | Self::Drained => true,
            Self::Dead | Self::Gone => false,
        }
    }

    /// Whether a copy that an upload has written there may be recorded.
    pub const fn may_gain_copies(self) -> bool {
        match self {
            Self::Joining | Self::Live | Self::Suspect | Self::Draining => true,
            Self::Dead | Self::Drained | Self::Gone => false,
        }
    }
}
