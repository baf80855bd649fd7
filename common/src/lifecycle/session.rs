//! A session is the names group's record of one upload. A retry finds the session by its idempotency key.

states! {
    /// The names group's side of one upload. An idempotency key maps to one session for the whole deduplication window.
    /// The row is kept at least until the cluster has acknowledged the session's outcome.
    Session is "session" {
        /// Nothing is visible to readers yet. The client may write to the session's cluster, and the session holds its
        /// quota reservation. The state ends with `Publish` from the cluster leader, or with `AbortUpload`. An abort
        /// comes from the client, or from the names group if the session has been silent for too long.
        Open = 1 "open",
        /// The version became the path's current version. It is now readable and no longer writable. Final.
        Published = 2 "published",
        /// The precondition, permission check or quota check failed at publication. Never readable, not writable.
        /// Final.
        Refused = 3 "refused",
        /// Ended before it was published. Never readable; a later publish is answered with "refused". Final. A client
        /// may report failure only in this state or in `Refused`.
        Aborted = 4 "aborted",
    }
}

events! {
    /// The events that the names log applies to a session.
    SessionEvent moves Session {
        /// `Publish` was applied and every condition held.
        Publish: Open -> Published "session.published",
        /// `Publish` was applied and a condition did not hold.
        Refuse: Open -> Refused "session.refused",
        /// `AbortUpload` was applied.
        Abort: Open -> Aborted "session.aborted",
    }
}

impl Session {
    /// Whether a client may report that the upload failed. In the other states it reports "published" or "outcome
    /// unknown".
    pub const fn may_be_reported_failed(self) -> bool {
        match self {
            Self::Refused | Self::Aborted => true,
            Self::Open | Self::Published => false,
        }
    }
}
