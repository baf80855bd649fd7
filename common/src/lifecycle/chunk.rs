//! A chunk: up to 64 MiB of a version, shared by every version whose manifest names it.

states! {
    /// The state of a chunk in the cluster log. A chunk is deleted in two steps: it is first marked, which a later
    /// check may undo, and then doomed, which is final. A seal may therefore reference a marked chunk, but never a
    /// doomed chunk.
    Chunk is "chunk" {
        /// The chunk is readable, and a new manifest may reference it. It is written once, while its upload is open,
        /// and is repaired when copies are lost. The leader proposes `Mark` when no manifest appears to reference the
        /// chunk and its upload is not open.
        Live = 1 "live",
        /// The same as live, but with a deadline in cluster time. After the deadline, the `Doom` command re-checks the
        /// manifests and makes the chunk either doomed or live again.
        Marked = 2 "marked",
        /// The chunk is readable only with grants issued earlier, and is not repaired. A seal that references it is
        /// refused, and the client sends the chunk again. This state cannot be undone. Nodes are ordered to drop the
        /// chunk after the longest read grant has expired, and `Dropped` follows once every node has written its
        /// tombstone.
        Doomed = 3 "doomed",
        /// No copy is left. Final.
        Dropped = 4 "dropped",
    }
}

events! {
    /// The events that the cluster log applies to a chunk.
    ChunkEvent moves Chunk {
        /// The `Mark` command set a deadline for the chunk.
        Mark: Live -> Marked "chunk.marked",
        /// `Doom` found that a manifest references the chunk, or that its upload is open.
        Spare: Marked -> Live "chunk.spared",
        /// `Doom` found no reference to the chunk.
        Doom: Marked -> Doomed "chunk.doomed",
        /// `Dropped`: every copy is tombstoned.
        Drop: Doomed -> Dropped "chunk.dropped",
    }
}

impl Chunk {
    /// Whether a new manifest may reference the chunk.
    pub const fn may_be_named(self) -> bool {
        match self {
            Self::Live | Self::Marked => true,
            Self::Doomed | Self::Dropped => false,
        }
    }
}
