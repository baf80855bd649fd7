//! A session: the names layer's side of one upload, found again by its idempotency key.

states! {
    /// The names layer's side of one upload. An idempotency key leads to one session for the whole dedupe window. The
    /// row is kept at least until the cluster has acknowledged the session's outcome.
    Session is "session" {
        /// Not readable: nothing is visible yet. The client may write to the session's cluster; the session holds its
        /// quota reservation. Ended by `Publish` (from the cluster leader) or by `AbortUpload` (from the client, or
        /// from the names layer when the session has been silent for too long).
        Open = 1 "open",
        /// The path was pointed at the version: readable. Not writable. Final.
        Published = 2 "published",
        /// The condition, a permission or the quota failed when publish was applied: never readable, not writable.
        /// Final.
        Refused = 3 "refused",
        /// Ended before it was published: never readable; a later publish is answered with "refused". Final. A client
        /// may report failure only in this state or in refused.
        Aborted = 4 "aborted",
    }
}

events! {
    /// What the names log applies to a session.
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
