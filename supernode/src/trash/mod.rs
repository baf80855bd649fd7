//! Deleted and replaced files, until they are restored or released.
//!
//! Read `trash_item.rs` first.

pub(crate) mod trash_item;
mod trash_merge;
pub(crate) mod trash_part;
mod work;

pub(crate) mod deadline;
pub(crate) mod purge;
pub(crate) mod reschedule;

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;
pub(crate) mod read;

#[cfg(test)]
pub(crate) mod tests;
