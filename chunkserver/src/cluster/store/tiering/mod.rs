//! The tables of S3 tiers (`schema.sql`).
//!
//! Invariants:
//! - (P8) An object's row is added before the object is written, and is removed only after the object is deleted.
//!   Object numbers are never reused.
//! - (P1, P6) A chunk's replication factor is 0 while its row says `moved`. That flag is set only by the
//!   command that confirms a successful read of the chunk from its tier.
//! - (P14) After a rebuild, no object is begun or doomed and no chunk is moved until the tier is taken over.
//!
//! Read `chunks.rs` first. The commands are in `../apply/tier_step.rs`.

pub(crate) mod chunks;
pub(crate) mod objects;
pub(crate) mod queue;
pub(crate) mod scrub;
pub(crate) mod summary;
