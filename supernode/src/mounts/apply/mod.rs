//! The log commands of mounts.

mod attributes;
pub(crate) mod change_files;
mod change_mounts;
mod lock_path;
mod names;
mod patch;
mod request;
pub(crate) mod upload;
