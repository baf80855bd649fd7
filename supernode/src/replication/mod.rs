//! Copies of files across clusters.
//!
//! Invariant: unless a scan is in progress, every version whose locations do not match its bucket's policy is in the
//! backlog. The command that publishes a version also adds the version to the backlog, so a crash cannot cause a needed
//! copy to be forgotten.
//!
//! Read `model/clusters/reconcile.rs` first.

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;
mod first_report;
mod measure;
pub(crate) mod rebalance;
pub(crate) mod survey;
pub(crate) mod verify;

#[cfg(test)]
pub(crate) mod tests;
