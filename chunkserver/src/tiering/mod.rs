//! S3 tiers: moves this cluster's chunks to S3 and back, and serves reads of the chunks that are in S3.
//!
//! The leader asks the supernodes for the policy of each version (`policies.rs`), and runs one worker per tier
//! (`worker.rs`). A worker commits the intent to write an object, uploads it (`upload.rs`), reads it back
//! (`verify.rs`), and commits the result. Only the second commit drops replicas. `audit.rs` compares the bucket with
//! the tables, `scrub.rs` verifies the content in the background, and `replica_bucket.rs` waits for the provider's
//! copies. `ownership.rs` checks that no other installation has taken the tier over. Every node serves reads from a
//! tier through its cache (`read.rs`).
//!
//! The tables and their invariants are in `cluster/store/tiering/`.
//!
//! S3 can be slow or down, or return wrong data. A leader can crash between any two requests. None of these failures
//! may lose a chunk, leak an object or delay a client's upload.
//!
//! A chunk that was moved to a tier has a replication factor of 0. When the factor is raised again, ordinary repair
//! fetches the chunk from the tier. Each object lists its chunks, so a cluster restored from a backup can adopt the
//! objects written since that backup, and recover their files (`recovery.rs`). Small chunks share objects, because S3
//! charges per request.
//!
//! Rejected alternatives: writing to S3 before the acknowledgement would make uploads fail whenever S3 does. An ETag
//! does not prove that the server returns the right bytes. If every node uploaded objects, the leader would need leases
//! to tell slow uploads from abandoned ones. Presigned URLs would require clients to reach S3 and to hold the
//! decryption key. Keeping replicas until a backup lists their object would delay every move by hours, and would not
//! protect a restore from an older backup.

pub(crate) mod config;
pub(crate) mod node;

mod policies;

mod audit;
mod ownership;
mod recovery;
mod replica_bucket;
mod scrub;
mod sweep;
mod upload;
mod verify;
mod worker;

pub(crate) mod lead;
mod read;
