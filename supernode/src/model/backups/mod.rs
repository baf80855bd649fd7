//! The list of backups, and the state of a recovery.

pub(crate) mod backup;
pub(crate) mod origin;
pub(crate) mod recovery;
pub(crate) mod staged;
pub(crate) mod timeline_proof;
