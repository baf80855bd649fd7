//! Backups of the groups, and the recovery after a group is rebuilt.
//!
//! Read `snapshots.rs` first for backups, and `model/backups/recovery.rs` and `adopt/` for rebuilds.

mod snapshots;

pub(crate) mod adopt;
pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;
