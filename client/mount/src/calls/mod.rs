//! The calls that a [`crate::Filesystem`] answers. Each combines the owners, and has no state of its own.
//!
//! A call that returns a node adds a reference to it, which the caller gives back with `forget`.

mod lookup;
mod name_change;

mod acls;
mod create;
mod link;
mod listing;
mod locks;
mod open;
mod read;
mod remove;
mod rename;
mod set_attributes;
pub(crate) mod write;
pub(crate) mod xattrs;
