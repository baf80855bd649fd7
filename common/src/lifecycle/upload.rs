//! An upload: the cluster's side of one attempt to write a version.

states! {
    /// The cluster's side of one upload. `Seal` and `Abandon` are two commands on one row: the one that is applied
    /// first wins, and the other is refused.
    Upload is "upload" {
        /// The upload is writable but not readable. Its chunks may be planned on nodes and are not reclaimed. The state
        /// ends with `Seal`, which the client sends through the leader, or with `Abandon`. The leader abandons the
        /// upload when the client is silent for too long or the names group reports that the session was aborted.
        Open = 1 "open",
        /// Has a manifest. From now on its [`Version`](super::Version) says whether it may be read. Not writable.
        /// Final.
        Sealed = 2 "sealed",
        /// Never readable, not writable; its chunks are reclaimed. A late seal is refused. Final.
        Abandoned = 3 "abandoned",
    }
}

events! {
    /// The events that the cluster log applies to an upload.
    UploadEvent moves Upload {
        /// `Seal` with a manifest that references no doomed chunk.
        Seal: Open -> Sealed "upload.sealed",
        /// `Abandon`.
        Abandon: Open -> Abandoned "upload.abandoned",
    }
}

impl Upload {
    /// Whether chunks may be planned and written for the upload. As long as this is true, its chunks are not reclaimed.
    pub const fn may_be_written(self) -> bool {
        match self {
            Self::Open => true,
            Self::Sealed | Self::Abandoned => false,
        }
    }
}
