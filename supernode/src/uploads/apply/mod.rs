//! The log commands for uploads.

mod abandoned_uploads;
mod abort_upload;
mod begin_moves;
mod expire_sessions;
mod finish_move;
pub(crate) mod forget;
pub(crate) mod mount_target;
pub(crate) mod mount_upload;
pub(crate) mod open_upload;
pub(crate) mod opening;
pub(crate) mod plan;
pub(crate) mod publish;
mod put_file;
pub(crate) mod requirements;
pub(crate) mod save_progress;
