//! The supernodes' part of mounts: inode numbers and times, changes by directory and name, leases and locks,
//! including those of WebDAV.
//!
//! Read `proto/proto/mounts.proto` first, then `model/mounts/` and `apply/change_files.rs`.

mod audit;

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;
pub(crate) mod read;

#[cfg(test)]
pub(crate) mod tests;
