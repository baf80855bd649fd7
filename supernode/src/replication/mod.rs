//! Copies of files across clusters.
//!
//! Invariant: unless a scan is in progress, every version whose locations do not match its bucket's policy is in the
//! backlog. The command that publishes a version also adds the version to the backlog, so a crash cannot cause a needed
//! copy to be forgotten.
//!
//! Read `reconcile.rs` first.

pub(crate) mod backlog;
pub(crate) mod cluster_link;
pub(crate) mod condition;
pub(crate) mod copy_progress;
pub(crate) mod held;
pub(crate) mod location;
pub(crate) mod policy;
pub(crate) mod reconcile;
pub(crate) mod scan;
mod siblings;

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;
pub(crate) mod core;
pub(crate) mod read;

#[cfg(test)]
pub(crate) mod tests;
