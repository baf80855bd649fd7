//! The RPC handlers for buckets.

pub(crate) mod compat;
pub(crate) mod configure;
pub(crate) mod delete;
pub(crate) mod list;
