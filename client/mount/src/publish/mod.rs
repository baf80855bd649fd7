//! Sends changes to the servers.
//!
//! `save.rs` and `interim.rs` decide when a file is published, and `job.rs` describes one publication. `steps.rs`
//! carries it out: `plan.rs` chooses each request, `patch.rs`, `upload.rs` and `chunks.rs` send it, and `merge.rs`
//! compares it with the changes of other clients. `rounds.rs` sends the queue. `rescue.rs` keeps what cannot be
//! published.

mod interim;
pub(crate) mod job;
pub(crate) mod save;

pub(crate) mod chunks;
mod merge;
mod patch;
mod plan;
mod steps;
mod upload;

pub(crate) mod links;
pub(crate) mod rescue;
mod rounds;
