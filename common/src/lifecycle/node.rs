//! A node: one chunkserver, identified by its committed join entry.

states! {
    /// One chunkserver in the cluster log.
    Node is "node" {
        /// The node has returned after being declared dead. Its copies do not count until the leader has reconciled its
        /// disks with the log. It is read only as a last resort and is not chosen for new data. The leader admits it or
        /// declares it dead.
        Joining = 1 "joining",
        /// The node serves reads and writes and is chosen for new data. The leader may mark it suspect, and the
        /// operator may drain it.
        Live = 2 "live",
        /// The node has been silent for less than `dead_after`. It is read only as a last resort and is not chosen for
        /// new data, but writes in flight may complete. Its copies are not replaced yet. The leader marks it live again
        /// or declares it dead.
        Suspect = 3 "suspect",
        /// The node has been silent for `dead_after` or longer. It is not used, and its copies are replaced on other
        /// nodes. It becomes `Joining` if it returns, or `Gone` if the operator removes it.
        Dead = 4 "dead",
        /// The node is being emptied. It serves reads, also as a source for new copies. It is not chosen for new data,
        /// but writes in flight may complete. The leader marks it drained once its copies are no longer needed, or
        /// suspect if it goes silent. The operator may cancel the drain.
        Draining = 5 "draining",
        /// Removed permanently. Its id is never reused. Final.
        Gone = 6 "gone",
        /// The node has been emptied: every chunk has its copies elsewhere, and no new copy is recorded on this node.
        /// Its machine may be off, so missing heartbeats are ignored. It is not chosen for new data. The operator
        /// cancels the drain or removes the node.
        Drained = 7 "drained",
    }
}

events! {
    /// The events that the cluster log applies to a node.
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
        /// The copies on the draining node are no longer needed.
        Empty: Draining -> Drained "node.drained",
        /// The operator removes a drained or dead node.
        Leave: Dead | Drained -> Gone "node.gone",
    }
}

impl Node {
    /// Whether the planner may choose the node for new data.
    pub const fn may_be_chosen(self) -> bool {
        match self {
            Self::Live => true,
            Self::Joining | Self::Suspect | Self::Dead | Self::Draining | Self::Drained | Self::Gone => false,
        }
    }

    /// Whether a new grant to read from the node may be issued.
    pub const fn may_be_read(self) -> bool {
        match self {
            Self::Joining | Self::Live | Self::Suspect | Self::Draining | Self::Drained => true,
            Self::Dead | Self::Gone => false,
        }
    }

    /// Whether a copy that an upload has written to the node may be recorded.
    pub const fn may_gain_copies(self) -> bool {
        match self {
            Self::Joining | Self::Live | Self::Suspect | Self::Draining => true,
            Self::Dead | Self::Drained | Self::Gone => false,
        }
    }
}
