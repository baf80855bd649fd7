//! How far the mount may act on a directory without asking the supernodes.
//!
//! Calls get the policy from `Tree::policy`, never from the mount's options. The options decide only the root's policy
//! and the matters of the whole mount: its registration, and whether the kernel handles locks.

/// Applies to a directory's attributes, to its names, and to the files in it. A subdirectory inherits it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Policy {
    /// Other clients may write too. Cached entries expire, `open` revalidates, and changes are sent at once.
    #[default]
    Shared,
    /// Only this mount writes, so its cache is current. Changes are sent at once, because the mount cannot foresee
    /// the bucket's refusals.
    WriteThrough,
    /// Only this mount writes, so its cache is current. Changes are queued.
    WriteBack,
}

impl Policy {
    /// Whether entries in memory are current, however old they are.
    pub(crate) const fn trusts_cache(self) -> bool {
        match self {
            Self::Shared => false,
            Self::WriteThrough | Self::WriteBack => true,
        }
    }

    /// Whether a call may return before its change is sent.
    pub(crate) const fn queues_changes(self) -> bool {
        match self {
            Self::Shared | Self::WriteThrough => false,
            Self::WriteBack => true,
        }
    }
}
