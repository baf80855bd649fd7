//! `dbfs csi mounter`: keeps one mount process running for each staged volume.
//!
//! `serve.rs` is the loop, and `volume.rs` decides when the process of one volume starts and stops.

pub(super) mod serve;
mod volume;

pub(super) mod leftovers;
pub(crate) mod metrics;
mod process;
