//! How far the mount may act on a node without asking the supernodes.
//!
//! Calls get the policy from `Tree::policy`, never from the mount's options. A delegation can end at any await, so a
//! call reads the policy under the same lock under which it queues or defers a change.

use proto::mounts::v1::DelegationKind;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DelegationId(pub(super) u64);

impl DelegationId {
    /// The lease of an exclusive mount, which covers every node and is never recalled.
    pub(super) const LEASE: Self = Self(0);
}

/// Applies to a node's attributes, and to its content or its names. Each policy allows more than the one before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Policy {
    /// Other clients may write too. Cached entries expire, `open` revalidates, and changes are sent at once.
    #[default]
    Shared,
    /// Only this mount writes, so its cache is current. Changes are sent at once.
    WriteThrough,
    /// Like `WriteThrough`, but a new file is stored only with its first content.
    DeferCreation,
    /// Only this mount writes, so its cache is current. Changes are queued.
    WriteBack,
}

impl Policy {
    /// Whether entries in memory are current, however old they are.
    pub(crate) fn trusts_cache(self) -> bool {
        self >= Self::WriteThrough
    }

    /// Whether the mount may have names that the supernodes lack.
    pub(crate) fn defers_creation(self) -> bool {
        self >= Self::DeferCreation
    }

    /// Whether any call may return before its change is sent.
    pub(crate) fn queues_changes(self) -> bool {
        self == Self::WriteBack
    }
}

impl From<DelegationKind> for Policy {
    fn from(kind: DelegationKind) -> Self {
        match kind {
            DelegationKind::None => Self::Shared,
            DelegationKind::Read => Self::WriteThrough,
            DelegationKind::Create => Self::DeferCreation,
            DelegationKind::WriteBack => Self::WriteBack,
        }
    }
}

impl From<Policy> for DelegationKind {
    fn from(policy: Policy) -> Self {
        match policy {
            Policy::Shared => Self::None,
            Policy::WriteThrough => Self::Read,
            Policy::DeferCreation => Self::Create,
            Policy::WriteBack => Self::WriteBack,
        }
    }
}
