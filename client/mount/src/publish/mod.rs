//! Sends changes to the servers.
//!
//! `save.rs` decides when a file is published, and `job.rs` describes one publication. `upload.rs` and `chunks.rs`
//! carry it out. `rounds.rs` sends the queue of an exclusive mount. `rescue.rs` keeps what cannot be published.

pub(crate) mod job;
pub(crate) mod save;

pub(crate) mod chunks;
mod upload;

pub(crate) mod rescue;
mod rounds;
