//! S3 tiers: moves this cluster's chunks to S3 and back, and serves reads of the chunks that are in S3.
//!
//! The leader asks the supernodes for the policy of each version (`policies.rs`), and runs one worker per tier
//! (`worker.rs`). A worker commits the intent to write an object, uploads it (`upload.rs`), reads it back
//! (`verify.rs`), and commits the result. Only that commit drops replicas. `audit.rs` compares the bucket with the
//! tables. Every node serves reads from a tier through its cache (`read.rs`).
//!
//! The tables and their invariants are in `cluster/store/tiering/`.

pub(crate) mod config;
pub(crate) mod node;

mod policies;

mod audit;
mod upload;
mod verify;
mod worker;

pub(crate) mod lead;
mod read;
