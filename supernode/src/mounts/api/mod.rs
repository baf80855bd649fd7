//! The RPC handlers of the service `Mounts`.

pub(crate) mod change_files;
pub(crate) mod read;
pub(crate) mod register;
