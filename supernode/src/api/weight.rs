//! The weights of expensive requests, which take more than one admission permit (P10).

use proto::ITEMS_PER_REQUEST_MAX;
use proto::names::v1 as wire;

/// The lookup lane has a fixed number of permits per processor. This value is chosen so that a full batch of lookups
/// takes one processor's share of the permits.
const LOOKUPS_PER_PERMIT: usize = 16;
/// With this value, one user can queue at most three full batches of changes ahead of other users' Raft commands.
const CHANGES_PER_PERMIT: usize = 4;

pub(super) fn batch_stat(request: &wire::BatchStatRequest) -> u64 {
    batch_weight(request.items.len(), LOOKUPS_PER_PERMIT)
}

pub(super) fn batch_resolve(request: &wire::BatchResolveRequest) -> u64 {
    batch_weight(request.items.len(), LOOKUPS_PER_PERMIT)
}

pub(super) fn batch_get_object(request: &proto::objects::v1::BatchGetObjectRequest) -> u64 {
    batch_weight(request.items.len(), LOOKUPS_PER_PERMIT)
}

pub(super) fn batch_delete(request: &wire::BatchDeleteRequest) -> u64 {
    batch_weight(request.items.len(), CHANGES_PER_PERMIT)
}

pub(super) fn batch_open_upload(request: &wire::BatchOpenUploadRequest) -> u64 {
    batch_weight(request.items.len(), CHANGES_PER_PERMIT)
}

pub(super) fn put_files(request: &wire::PutFilesRequest) -> u64 {
    batch_weight(request.files.len(), CHANGES_PER_PERMIT)
}

pub(super) fn change_objects(request: &proto::objects::v1::ChangeObjectsRequest) -> u64 {
    batch_weight(request.changes.len(), CHANGES_PER_PERMIT)
}

pub(super) fn change_files(request: &proto::mounts::v1::ChangeFilesRequest) -> u64 {
    batch_weight(request.changes.len(), CHANGES_PER_PERMIT)
}

/// Normal clients rarely abort uploads. A loop that opens and aborts uploads stores nothing, so no quota stops it. The
/// high weight limits such a loop to a small share of the commits.
pub(super) const fn abort_upload(_: &wire::AbortUploadRequest) -> u64 {
    12
}

fn batch_weight(items: usize, per_permit: usize) -> u64 {
    items.min(ITEMS_PER_REQUEST_MAX).div_ceil(per_permit) as u64
}
