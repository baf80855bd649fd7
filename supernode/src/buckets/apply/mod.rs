//! The log commands for buckets.

pub(crate) mod configure;
pub(crate) mod delete;
