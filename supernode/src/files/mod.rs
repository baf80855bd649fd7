//! Directories, files and their versions: the namespace.
//!
//! Read `model/names/tree.rs` first, then `read/list.rs`.

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod read;

#[cfg(test)]
pub(crate) mod tests;
