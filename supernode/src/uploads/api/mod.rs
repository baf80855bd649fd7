//! The RPC handlers for uploads.

pub(crate) mod abort_upload;
pub(crate) mod batch_open_upload;
pub(crate) mod begin_moves;
mod failover;
pub(crate) mod get_upload;
mod mount_targets;
pub(crate) mod open_upload;
mod placement;
pub(crate) mod progress;
pub(crate) mod publish;
pub(crate) mod put_files;
pub(crate) mod status;
