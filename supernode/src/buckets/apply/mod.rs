//! The log commands for buckets.

pub(crate) mod compat;
pub(crate) mod configure;
pub(crate) mod delete;
