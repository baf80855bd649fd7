//! Erasure coding: converts this cluster's chunks to fragments and back, and decodes them for readers that cannot.
//!
//! The leader commits the intent to code a chunk, and plans a disk for each fragment (`plan.rs`). The nodes lease the
//! fragments like any other copy, and compute them (`compute.rs`). The leader then reads all fragments back, decodes
//! them and compares the digest. Only the commit after that drops the replicas. To convert back, the leader restores
//! the replication factor, and ordinary repair decodes the chunk.
//!
//! The format is in `proto::erasure`, and the tables and their invariants are in `cluster/store/stripe.rs`.
//!
//! Rejected alternatives: coding during the upload would make every write wait for K + M disks. If one node computed
//! and sent all fragments, a conversion would transfer less, but would need its own leases, grants and throttling.
//! Keeping short chunks replicated would let M failures destroy the end of almost any file.

pub(crate) mod source;

pub(crate) mod compute;
pub(crate) mod decode;
pub(crate) mod lead;
pub(crate) mod plan;
