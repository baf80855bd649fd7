//! The tables of S3 tiers (`schema.sql`). They exist from feature level 6.
//!
//! Invariants:
//! - (P8) An object has a row from before it is written until after it is deleted. Its number is never used again.
//! - (P1, P6) A chunk's replication factor is 0 exactly while its row says `moved`. Only the command that records a
//!   successful read of the chunk's record sets that flag.
//!
//! Read `chunks.rs` first. The commands are in `../apply/tier_step.rs`.

pub(crate) mod chunks;
pub(crate) mod objects;
pub(crate) mod queue;
pub(crate) mod summary;
