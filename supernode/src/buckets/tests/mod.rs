//! Tests the commands for buckets against in-memory tables.

mod buckets;
mod config;
pub(crate) mod group_owners;
pub(crate) mod places;
pub(crate) mod restrictions;
