//! The change feeds of buckets. `model/write/record.rs` writes them, in the commit that makes each change.

pub(crate) mod feed;
pub(crate) mod subtree;
pub(crate) mod trim;
