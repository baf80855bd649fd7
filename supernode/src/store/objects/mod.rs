//! The rows of feature level 11: S3 keys, version history, shared content and multipart uploads.
//!
//! A version's row is referenced by exactly one of: a file, the history, the trash, an unfinished multipart upload, or
//! `retained_versions`. Extents may also refer to the row.

pub(crate) mod access;
pub(crate) mod extents;
pub(crate) mod history;
pub(crate) mod multipart;
pub(crate) mod settings;
pub(crate) mod slot;
