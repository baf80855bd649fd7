//! Snapshots: read-only states of a bucket, which are kept as undo rows.
//!
//! Creating a snapshot inserts one row. After that, the first change of a name saves its old entry. A snapshot shows
//! the first entry that was saved for it or for a later snapshot, and otherwise the live entry. Reads of the live tree
//! therefore cost nothing extra, and the saved rows are exactly the changes.
//!
//! Read `model/snapshots/save.rs` first, then `model/snapshots/view.rs` and `compare.rs`.

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;
mod compare;
mod diff;
pub(crate) mod read;
mod restore;
mod schedule;

#[cfg(test)]
pub(crate) mod tests;
