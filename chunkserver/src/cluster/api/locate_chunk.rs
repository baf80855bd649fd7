//! `LocateChunk`: returns the locations of a chunk that was stored for an upload but is not in a manifest yet.
//!
//! Invariant (P9): a caller can locate only chunks that were written for the upload that its ticket names. The receipt
//! is the proof, because the nodes authenticate it. An unauthenticated receipt, or a receipt of another upload, gives
//! no access. The receipt need not have the cluster's current number for the upload (`ClusterUploadSeq`). That number
//! can change with the leader, and chunks written before the change must stay readable.

use std::sync::Arc;

use common::error::Kind;
use common::ids::UploadId;
use common::lifecycle::Replica;
use proto::bulk::grant::DataPlaneKeys;
use proto::bulk::receipt::Receipt;
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as wire;
use proto::ticket::Body;

use super::locations::Locator;
use super::seal::COPIES_MAX;
use crate::cluster::Cluster;
use crate::cluster::core::seal as core;
use crate::cluster::store::key;

pub(crate) async fn locate_chunk(
    cluster: Arc<Cluster>,
    request: wire::LocateChunkRequest,
    ticket: Body,
) -> Result<wire::ChunkLocation, RpcError> {
    let load_key = cluster.load_key_for_grants(&ticket);
    let (_, uploader) = cluster.upload_ticket(ticket, request.upload_id)?;
    let invalid = |message: String| RpcError::new(Kind::Invalid, ErrorCode::Invalid, message);
    let receipt = request.receipt.as_ref().ok_or_else(|| invalid("the request has no chunk receipt".to_owned()))?;
    let receipt = Receipt::try_from(receipt).map_err(|error| invalid(error.to_string()))?;
    if receipt.copies.len() > COPIES_MAX {
        return Err(invalid(format!("a receipt may name at most {COPIES_MAX} copies")));
    }
    let version = UploadId::new(request.upload_id).version();
    let authenticated_by = |keys: &DataPlaneKeys| {
        core::verified_copies(&receipt, version, keys)
            .map_err(|refusal| RpcError::new(refusal.kind(), refusal.code(), refusal.to_string()))
    };
    let mut verified_copies = authenticated_by(&cluster.context.keys())?;
    if verified_copies.len() < receipt.copies.len() {
        // `cluster.context` has only the newest keys. Like `Seal`, this call may need older keys to verify the receipts
        // of a long upload.
        let rows = cluster.read_local(key::all).await?;
        verified_copies.extend(authenticated_by(&key::to_data_plane_keys(&rows))?);
    }
    let mut locator = Locator::new(&cluster, uploader).await?;
    locator.load_key = load_key;
    let disks = locator.topology.disks.values();
    let copies = disks.filter(|disk| verified_copies.contains(&(disk.node, disk.id)));
    let copies = copies.map(|disk| (disk.disk, Replica::Stored));
    Ok(locator.locate(&receipt.statement, copies, false))
}
