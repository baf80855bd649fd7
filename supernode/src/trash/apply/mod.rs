//! The log commands for the trash.

mod empty_trash;
mod restore_trash;
