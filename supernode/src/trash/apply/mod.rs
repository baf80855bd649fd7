//! The log commands for the trash.

pub(crate) mod empty_trash;
pub(crate) mod restore_trash;
