//! Backups of the groups, and the recovery after a group is rebuilt.
//!
//! Read `snapshots.rs` first for backups, and `recovery.rs` and `adopt/` for rebuilds.

pub(crate) mod backup;
pub(crate) mod backup_state;
mod master_key;
pub(crate) mod origin;
pub(crate) mod recovery;
mod snapshots;

pub(crate) mod adopt;
pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;
