//! The registry of clusters, their reports, and the choice of a cluster for a new file.
//!
//! Read `api/heartbeat.rs` first, then `context/memory/cluster_reports.rs`.

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;
pub(crate) mod succession;

#[cfg(test)]
mod tests;
