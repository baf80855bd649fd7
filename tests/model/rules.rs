//! The protocol rules that tests break on purpose, one per test, to prove that the properties detect each violation.

/// A broken rule of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Broken {
    /// `Doom` is applied without checking the manifests again.
    DoomDoesNotLookAgain,
    /// `Seal` is applied although the manifest names a doomed chunk.
    SealNamesDoomed,
    /// `Abandon` is applied to a sealed upload.
    AbandonAfterSeal,
    /// The leader treats a publish without a reply ("unknown") as "refused".
    UnknownIsRefused,
    /// The names group deletes an outcome before the cluster has acknowledged it.
    ForgetsTooEarly,
    /// Like `ForgetsTooEarly`, and the leader also treats a missing session as "refused". The leader's mistake alone
    /// causes no violation. Both rules must still hold, because each is a safeguard in case the other is broken.
    AbsentIsRefused,
    /// `OpenUpload` does not store keys.
    KeyNotRemembered,
    /// A client reports a failure before the abort is committed.
    FailureWithoutAbort,
    /// The leader orders drops of chunks that are only marked.
    DropsMarked,
    /// A node accepts a late write of a tombstoned chunk.
    TombstoneForgotten,
    /// `Dropped` is committed after the order, without waiting for the nodes' tombstones.
    DroppedWithoutTombstones,
    /// The names group sends a release only once, and does not wait for the acknowledgement.
    ReleaseSentOnce,
    /// The leader treats stored chunks that are not in its log as dead, without checking the uploads in its own memory.
    UnrecordedIsDead,
    /// A seal records an upload under an upload number that an earlier leader assigned.
    SealUnderAnOldNumber,
    /// A new names leader does not record the loss of its predecessor's in-memory sessions. The new leader refuses such
    /// a session as unknown, but a late publish then recreates the session and is committed.
    LostNotRecorded,
    /// A session is recorded without checking whether another recorded session has the same key.
    KeyNotLookedAtAgain,
}
