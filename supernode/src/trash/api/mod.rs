//! The RPC handlers for the trash.

pub(crate) mod empty_trash;
pub(crate) mod forecast;
pub(crate) mod list_trash;
pub(crate) mod restore_trash;
