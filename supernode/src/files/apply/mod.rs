//! The log commands for files and directories.

pub(crate) mod delete;
pub(crate) mod make_directory;
pub(crate) mod rename;
