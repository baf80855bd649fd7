//! The log commands for uploads.

pub(crate) mod abandoned_uploads;
pub(crate) mod abort_upload;
pub(crate) mod begin_moves;
pub(crate) mod expire_sessions;
mod finish_move;
pub(crate) mod forget;
pub(crate) mod mount_target;
pub(crate) mod mount_upload;
pub(crate) mod open_upload;
pub(crate) mod opening;
pub(crate) mod plan;
pub(crate) mod publish;
pub(crate) mod put_file;
pub(crate) mod save_progress;
