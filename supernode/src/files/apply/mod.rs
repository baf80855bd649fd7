//! The log commands for files and directories.

mod delete;
pub(crate) mod make_directory;
mod rename;
