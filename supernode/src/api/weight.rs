//! How many permits of its lane a request takes, where that is more than one (P10).

use proto::ITEMS_PER_REQUEST_MAX;
use proto::names::v1 as wire;

/// A full batch of look-ups takes the permits of one processor.
const LOOKUPS_PER_PERMIT: usize = 16;
/// One user has at most three full batches of changes in the log's queue, where the commands of others wait behind them.
const CHANGES_PER_PERMIT: usize = 4;

pub(super) fn batch_stat(request: &wire::BatchStatRequest) -> u64 {
    of_batch(request.items.len(), LOOKUPS_PER_PERMIT)
}

pub(super) fn batch_resolve(request: &wire::BatchResolveRequest) -> u64 {
    of_batch(request.items.len(), LOOKUPS_PER_PERMIT)
}

pub(super) fn batch_delete(request: &wire::BatchDeleteRequest) -> u64 {
    of_batch(request.items.len(), CHANGES_PER_PERMIT)
}

pub(super) fn put_files(request: &wire::PutFilesRequest) -> u64 {
    of_batch(request.files.len(), CHANGES_PER_PERMIT)
}

/// Honest users abort few uploads. A loop that opens and aborts them stores nothing, so that no quota ends it: it gets a small
/// share of the commits.
pub(super) const fn abort_upload(_: &wire::AbortUploadRequest) -> u64 {
    12
}

fn of_batch(items: usize, per_permit: usize) -> u64 {
    items.min(ITEMS_PER_REQUEST_MAX).div_ceil(per_permit) as u64
}
