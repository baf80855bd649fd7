//! The log commands for copies across clusters.

pub(crate) mod change_replication;
pub(crate) mod lease_copies;
mod plan_copies;
