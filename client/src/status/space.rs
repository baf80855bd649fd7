//! The room for new files, and what holds the space.

use proto::names::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

/// The parts, minus `saved_bytes`, add up to `used_bytes`. A user who is not an administrator sees only the content of
/// their own buckets, and the room is rounded down by up to 6 %.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct SpaceStatus {
    /// The size of the new files that fit now, with two replicas. For non-administrators, at most what their
    /// quota leaves.
    pub room_bytes: u64,
    /// The room that the disks would have without any chunk, or the quota that limits the room.
    pub capacity_bytes: u64,
    /// Whether the caller's quota limits the room, or for an access key, a quota at its path.
    pub limited_by_quota: bool,
    /// The disk with the least free space. Null for non-administrators.
    pub limit: Option<LimitingDisk>,
    /// The sum of the following parts, minus `saved_bytes`. For non-administrators, only the content of their buckets.
    pub used_bytes: u64,
    /// Current files.
    pub file_bytes: u64,
    /// Earlier versions in the history.
    pub history_bytes: u64,
    /// Deleted and replaced files in the trash.
    pub trash_bytes: u64,
    /// The five buckets with the most trash, largest first. Empty for non-administrators.
    pub largest_trash: Vec<BucketTrash>,
    /// Versions that only snapshots hold.
    pub snapshot_bytes: u64,
    /// The parts of unfinished multipart uploads.
    pub part_bytes: u64,
    /// Further replicas, parity, and copies in other clusters.
    pub redundancy_bytes: u64,
    /// Deleted chunks that wait for the end of their undo window.
    pub reclaiming_bytes: u64,
    /// The databases of the supernodes and the clusters.
    pub metadata_bytes: u64,
    /// Content that takes no space on chunk disks: holes, shared content, small files and files in tiers.
    pub saved_bytes: u64,
}

/// The trash of one bucket.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct BucketTrash {
    /// The bucket's name.
    pub bucket: String,
    /// The bucket's owner: a user, or `group:NAME`.
    pub owner: String,
    /// The deleted and replaced files in its trash.
    pub trash_bytes: u64,
    /// The command that deletes these files permanently.
    pub empty_command: String,
}

impl From<wire::BucketTrash> for BucketTrash {
    fn from(wire::BucketTrash { bucket, owner, trash_bytes }: wire::BucketTrash) -> Self {
        Self { empty_command: format!("dbfs trash empty /{bucket}"), bucket, owner, trash_bytes }
    }
}

/// The disk that limits the room.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct LimitingDisk {
    /// The name of its cluster.
    pub cluster: String,
    /// The name of its node.
    pub node: String,
    /// Its directory on the node.
    pub path: String,
    /// Its free space, without the reserves.
    pub free_bytes: u64,
}

impl From<wire::SpaceStatus> for SpaceStatus {
    fn from(wire: wire::SpaceStatus) -> Self {
        let limit = wire.limit.map(|wire::LimitingDisk { cluster, node, path, free_bytes }| LimitingDisk {
            cluster,
            node,
            path,
            free_bytes,
        });
        Self {
            room_bytes: wire.room_bytes,
            capacity_bytes: wire.capacity_bytes,
            limited_by_quota: wire.is_quota,
            limit,
            used_bytes: wire.used_bytes,
            file_bytes: wire.file_bytes,
            history_bytes: wire.history_bytes,
            trash_bytes: wire.trash_bytes,
            largest_trash: wire.largest_trash.into_iter().map(BucketTrash::from).collect(),
            snapshot_bytes: wire.snapshot_bytes,
            part_bytes: wire.part_bytes,
            redundancy_bytes: wire.redundancy_bytes,
            reclaiming_bytes: wire.reclaiming_bytes,
            metadata_bytes: wire.metadata_bytes,
            saved_bytes: wire.saved_bytes,
        }
    }
}
