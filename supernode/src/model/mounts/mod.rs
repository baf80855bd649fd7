//! The registrations, leases and locks of mounts and WebDAV clients.

pub(crate) mod follow;
pub(crate) mod lease;
pub(crate) mod lock;
pub(crate) mod path_lock;
pub(crate) mod place;
pub(crate) mod read_lock;
pub(crate) mod registration;
