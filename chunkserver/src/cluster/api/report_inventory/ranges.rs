//! Compares the checksums of a disk's replica ranges with those in the log. A node lists only the ranges that differ,
//! so an unchanged disk with a million replicas costs a new leader one request.
//!
//! Invariant (P6): a range is settled (need not be reported again) only if the log records exactly the replicas that
//! the disk holds in that range. A checksum mismatch alone decides nothing: the node then lists the range, and each
//! replica is evaluated separately.

use common::error::Kind;
use common::ids::{AttemptId, DiskId, NodeId, ParseIdError};
use proto::error::{ErrorCode, RpcError};
use proto::nodes::v1 as wire;
use rusqlite::Connection;

use crate::cluster::Cluster;
use crate::cluster::leadership::Leadership;
use crate::cluster::store::{disk, replica_range};
use crate::replica_sum::ReplicaSum;

/// The ranges that a request names.
struct ListedRanges {
    node: NodeId,
    disk: DiskId,
    /// The first attempt id of the range that precedes `ranges`.
    after: Option<AttemptId>,
    ranges: Vec<(AttemptId, ReplicaSum)>,
}

impl TryFrom<&wire::InventoryRequest> for ListedRanges {
    type Error = ParseIdError;
    fn try_from(request: &wire::InventoryRequest) -> Result<Self, ParseIdError> {
        let range = |range: &wire::ReplicaRange| {
            let sum = ReplicaSum { replicas: range.replicas.into(), hashes: range.hashes };
            Ok((AttemptId::try_from(range.first.as_ref())?, sum))
        };
        let after = Some(&request.after).filter(|after| !after.is_empty());
        Ok(Self {
            node: NodeId::new(request.node_id),
            disk: DiskId::try_from(request.disk_id.as_ref())?,
            after: after.map(|after| AttemptId::try_from(after.as_ref())).transpose()?,
            ranges: request.ranges.iter().map(range).collect::<Result<_, ParseIdError>>()?,
        })
    }
}

pub(super) async fn compare(
    cluster: &Cluster,
    leadership: &Leadership,
    request: &wire::InventoryRequest,
) -> Result<wire::InventoryReply, RpcError> {
    let listed = ListedRanges::try_from(request);
    let listed = listed.map_err(|error| RpcError::new(Kind::Invalid, ErrorCode::Invalid, error.to_string()))?;
    let compare = move |tables: &Connection| match disk::find_present(tables, listed.node, listed.disk)? {
        Some(disk) => replica_range::matching_ranges(tables, disk, listed.after, &listed.ranges),
        None => Ok(Vec::new()),
    };
    let equal_ranges = cluster.scan(compare).await?;
    Ok(wire::InventoryReply { epoch: leadership.epoch.get(), equal_ranges, ..wire::InventoryReply::default() })
}
