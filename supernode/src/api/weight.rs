//! The weights of expensive requests, which take more than one admission permit (P10).

use proto::ITEMS_PER_REQUEST_MAX;

/// The lookup lane has a fixed number of permits per processor. This value is chosen so that a full batch of lookups
/// takes one processor's share of the permits.
const LOOKUPS_PER_PERMIT: usize = 16;
/// With this value, one user can queue at most three full batches of changes ahead of other users' Raft commands.
const CHANGES_PER_PERMIT: usize = 4;
/// Normal clients rarely abort uploads. A loop that opens and aborts uploads stores nothing, so no quota stops it. The
/// high weight limits such a loop to a small share of the commits.
pub(super) const ABORT: u64 = 12;

/// The weight of a batch in the lane of this name.
pub(super) fn lookups(items: usize) -> u64 {
    batch_weight(items, LOOKUPS_PER_PERMIT)
}

/// The weight of a batch in the lane of this name.
pub(super) fn changes(items: usize) -> u64 {
    batch_weight(items, CHANGES_PER_PERMIT)
}

fn batch_weight(items: usize, per_permit: usize) -> u64 {
    items.min(ITEMS_PER_REQUEST_MAX).div_ceil(per_permit) as u64
}
