//! A version: the immutable content of a file, from its seal to the removal of its manifest.
//!
//! Two logs hold a row for each version. Only the supernodes' log (the names log) decides whether a version is
//! published, refused, trashed or released. The cluster log seals the version, records the decision that the names
//! group reports, and reclaims the version. Invariant: the cluster log is never ahead of the names log. The cluster
//! therefore never treats an unknown outcome as a refusal, and reclaims a sealed version only after a committed release
//! or refusal.
//!
//! [`Version::next`] defines the full life cycle. [`Version::next_in_cluster`] defines the life cycle of the cluster's
//! row, which may skip states that the names group does not report. The cluster does not know about the trash. A
//! release implies that the version was published, even if the cluster has not yet learned of the publication.

use super::error::IllegalMove;

states! {
    /// One immutable version of a file's content.
    Version is "version" {
        /// Has a manifest but is not visible: no name points to it. Never writable. Holds its chunks, which protects
        /// them from deletion. Only the names log can publish or refuse it, however long that takes.
        Sealed = 1 "sealed",
        /// Readable by its name, until a later version takes the name and the names log trashes this one. Holds its
        /// chunks, which an update may reuse.
        Published = 2 "published",
        /// Never readable. No longer holds its chunks. The cluster log reclaims it.
        Refused = 3 "refused",
        /// Readable only through the trash. Holds its chunks. The names log restores it on request, or releases it when
        /// its time in the trash is over. The names group does not report this state to the cluster.
        Trashed = 4 "trashed",
        /// Not readable, except by earlier reads whose grants are still valid. No longer holds its chunks.
        /// Irreversible. The cluster log reclaims it.
        Released = 5 "released",
        /// Its manifest has been removed. Final.
        Gone = 6 "gone",
    }
}

events! {
    /// The events of a version's full life cycle, in both the names log and the cluster log.
    VersionEvent moves Version {
        /// Names log: publish was applied and every condition held.
        Publish: Sealed -> Published "version.published",
        /// Names log: publish was applied and a condition did not hold, or the session was aborted.
        Refuse: Sealed -> Refused "version.refused",
        /// Names log: deleted, or another version took the name.
        Trash: Published -> Trashed "version.trashed",
        /// Names log: taken out of the trash.
        Restore: Trashed -> Published "version.restored",
        /// Names log: its time in the trash is over. The same commit queues the release in the outbox for each cluster.
        Release: Trashed -> Released "version.released",
        /// Cluster log: all its chunks are marked and its manifest is removed.
        Reclaim: Refused | Released -> Gone "version.gone",
    }
}

/// The effect of an event on a version's row in the cluster log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ClusterMove {
    /// The row moves to this state.
    To(Version),
    /// The event is late or a duplicate: the row is already in the target state or a later one. The event is
    /// acknowledged again, and nothing changes.
    AlreadyThere,
}

impl Version {
    /// The state of the cluster log's row after `event`. An error means that the two logs contradict each other, for
    /// example if a refusal arrives for a published version. The event then reclaims nothing, and an operator must
    /// resolve the conflict.
    pub const fn next_in_cluster(self, event: VersionEvent) -> Result<ClusterMove, IllegalMove> {
        use VersionEvent as On;
        match (self, event) {
            (Self::Sealed, On::Publish | On::Refuse | On::Release)
            | (Self::Published, On::Release)
            | (Self::Refused | Self::Released, On::Reclaim) => Ok(ClusterMove::To(event.target())),
            (Self::Published, On::Publish)
            | (Self::Refused, On::Refuse)
            | (Self::Released, On::Publish | On::Release)
            | (Self::Gone, On::Publish | On::Refuse | On::Release | On::Reclaim) => Ok(ClusterMove::AlreadyThere),
            (Self::Sealed, On::Reclaim)
            | (Self::Published, On::Refuse | On::Reclaim)
            | (Self::Refused, On::Publish | On::Release)
            | (Self::Released, On::Refuse)
            | (Self::Trashed, On::Publish | On::Refuse | On::Release | On::Reclaim)
            | (
                Self::Sealed | Self::Published | Self::Refused | Self::Trashed | Self::Released | Self::Gone,
                On::Trash | On::Restore,
            ) => Err(event.illegal_from(self)),
        }
    }

    /// Whether the version's manifest keeps its chunks from being doomed.
    pub const fn holds_chunks(self) -> bool {
        match self {
            Self::Sealed | Self::Published | Self::Trashed => true,
            Self::Refused | Self::Released | Self::Gone => false,
        }
    }

    /// Whether its outcome is known: published, refused, or a later state.
    pub const fn has_outcome(self) -> bool {
        match self {
            Self::Sealed => false,
            Self::Published | Self::Refused | Self::Trashed | Self::Released | Self::Gone => true,
        }
    }
}
