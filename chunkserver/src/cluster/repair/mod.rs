//! Repair (re-replication): makes the copies that chunks lack, and drops those that they have too many of.
//!
//! [`survey`] finds the chunks, [`queue`] orders them, `api/lease_copies` hands them to nodes that have capacity, and
//! `control/copies` makes the copies there. Which copies count, where the next one goes and which may go is decided in
//! `core/redundancy`, once for the plan and once more when it is applied. [`rebalance`] uses the same steps to move copies from
//! full disks to empty ones, and [`hot_copies`] to spread the readers of hot chunks.
//!
//! Invariants: a copy is committed as being written, with a generation of its own, before its first byte (P7). Nothing is
//! copied or dropped while so many nodes are gone at once that the cause may be elsewhere ([`super::core::outage`], P6).

pub(crate) mod hot_chunks;
pub(crate) mod moves;
pub(crate) mod queue;
pub(crate) mod repairs;

pub(crate) mod chunk_copies;
pub(crate) mod hot_copies;
pub(crate) mod rebalance;
pub(crate) mod survey;
