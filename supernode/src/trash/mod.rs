//! Deleted and replaced files, until they are restored or released.
//!
//! Read `model/trash/trash_item.rs` first.

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;
pub(crate) mod read;

#[cfg(test)]
pub(crate) mod tests;
