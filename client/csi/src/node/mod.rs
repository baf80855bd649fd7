//! `dbfs csi node`: the CSI node service. It keeps nothing in memory, so it can restart at any time.
//!
//! `service.rs` has the calls. `requests.rs` checks their arguments, `host.rs` changes the records and the pods'
//! directories, and `mounter.rs` waits for the mount processes.

pub(super) mod service;

mod bind;
mod host;
mod mounter;
mod requests;
mod usage;

#[cfg(test)]
mod fuzz;
