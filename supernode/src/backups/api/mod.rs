//! The RPC handlers for backups and rebuilt groups.

pub(crate) mod backup;
pub(crate) mod reconcile;
