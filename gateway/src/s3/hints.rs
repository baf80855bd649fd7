//! What earlier requests have learned from the supernodes, so that a write needs no read before it.
//!
//! Invariant (P2): a hint decides nothing. The supernodes check it when they publish the write.

use common::ids::UserId;
use proto::objects::v1::{MultipartUpload, VersioningState};
use quick_cache::sync::Cache;

const ENTRIES_MAX: usize = 1024;

pub(crate) struct Hints {
    /// For buckets that do not require encryption, by user and bucket name.
    pub(super) versioning: Cache<(UserId, String), VersioningState>,
    /// Unfinished multipart uploads, by user and id.
    pub(super) uploads: Cache<(UserId, u64), MultipartUpload>,
}

impl Default for Hints {
    fn default() -> Self {
        Self { versioning: Cache::new(ENTRIES_MAX), uploads: Cache::new(ENTRIES_MAX) }
    }
}
