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

pub(super) async fn compare(
    cluster: &Cluster,
    leadership: &Leadership,
    request: &wire::InventoryRequest,
) -> Result<wire::InventoryReply, RpcError> {
    let invalid = |error: ParseIdError| RpcError::new(Kind::Invalid, ErrorCode::Invalid, error.to_string());
    let node = NodeId::new(request.node_id);
    let id = DiskId::try_from(request.disk_id.as_ref()).map_err(invalid)?;
    // The first attempt id of the range that precedes the listed ones.
    let after = (!request.after.is_empty()).then(|| AttemptId::try_from(request.after.as_ref()));
    let after = after.transpose().map_err(invalid)?;
    let mut ranges = Vec::new();
    for range in &request.ranges {
        let first = AttemptId::try_from(range.first.as_ref()).map_err(invalid)?;
        ranges.push((first, ReplicaSum { replicas: range.replicas.into(), hashes: range.hashes }));
    }
    let compare = move |tables: &Connection| match disk::find_present(tables, node, id)? {
        Some(disk) => replica_range::matching_ranges(tables, disk, after, &ranges),
        None => Ok(Vec::new()),
    };
    let equal_ranges = cluster.scan(compare).await?;
    Ok(wire::InventoryReply { epoch: leadership.epoch.get(), equal_ranges, ..wire::InventoryReply::default() })
}
