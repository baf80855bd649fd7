//! The calls that a [`crate::Filesystem`] answers.
//!
//! A call that returns a node adds a reference to it, which the caller gives back with `forget`.

mod lookup;
mod moved;
mod stale;

mod append;
mod create;
mod limits;
mod link;
mod listing;
mod locks;
mod lost_locks;
mod open;
mod prefetch;
mod read;
mod refresh;
mod remove;
mod rename;
mod set_attributes;
pub(crate) mod write;
pub(crate) mod write_request;
pub(crate) mod xattrs;
