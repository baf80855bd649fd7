//! Delegations: leases of shared mounts that other clients recall.
//!
//! Invariant (P2): while a delegation has a row, no other client has changed anything at or below its directory, or has
//! read anything that its kind lets the holder defer. A delegated directory never moves, so it is stored as a path.
//!
//! A recall only lowers the *allowed* kind. Requests are judged by the kind itself, which falls when the holder returns
//! the delegation or the leader revokes it (`core/delegation/timer.rs`).

pub(crate) mod table;
pub(crate) mod unsent;

pub(crate) mod commands;
pub(crate) mod queries;
pub(crate) mod terms;
