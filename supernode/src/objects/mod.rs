//! Files by S3 key: version history, shared content and multipart uploads.
//!
//! A version's row is referenced by exactly one of: a file, the history, the trash, an unfinished multipart upload, or
//! `retained_versions`. Extents may also refer to the row.
//!
//! Read `model/names/slot.rs` first, then `apply/mod.rs`.

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;
pub(crate) mod core;
pub(crate) mod read;

#[cfg(test)]
pub(crate) mod tests;
