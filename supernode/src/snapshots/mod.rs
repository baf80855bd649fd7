//! Snapshots: read-only states of a bucket, which are kept as undo rows.
//!
//! Creating a snapshot inserts one row. After that, the first change of a name saves its old entry. A snapshot shows
//! the first entry that was saved for it or for a later snapshot, and otherwise the live entry. Reads of the live tree
//! therefore cost nothing extra, and the saved rows are exactly the changes.
//!
//! Read `save.rs` first, then `view.rs`, then `compare.rs`.

pub(crate) mod held;
pub(crate) mod save;
pub(crate) mod saved;
pub(crate) mod snapshot;
pub(crate) mod view;

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;
mod compare;
mod diff;
pub(crate) mod lost;
pub(crate) mod read;
mod restore;
mod schedule;

#[cfg(test)]
pub(crate) mod tests;
