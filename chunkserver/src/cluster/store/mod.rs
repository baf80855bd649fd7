//! The cluster's state machine: SQLite tables, the commands that change them, and the queries that read them.
//!
//! **Owns**: the tables (`schema.rs`), one file for the rows of each kind, and one file per command under `apply/`.
//!
//! Invariant: the effect of a command depends only on the command and the current tables, so that every member applies
//! the log identically. A command must not use a clock, randomness, configuration or an unordered query. Only the
//! transition functions of [`common::lifecycle`] change a state. An SQLite error stops this member and never influences
//! a result.
//!
//! Read [`schema`] first, then [`apply`].

pub(crate) mod schema;
mod upgrade;

pub(crate) mod counter;

pub(crate) mod chunk;
pub(crate) mod disk;
pub(crate) mod drop_order;
pub(crate) mod key;
pub(crate) mod kv_placement;
pub(crate) mod manifest;
pub(crate) mod names_group;
pub(crate) mod node;
pub(crate) mod origin;
pub(crate) mod overview;
pub(crate) mod readability;
pub(crate) mod recovery;
pub(crate) mod remaining;
pub(crate) mod replica;
pub(crate) mod replica_range;
pub(crate) mod safeguard;
pub(crate) mod space;
pub(crate) mod stripe;
pub(crate) mod tiering;
pub(crate) mod tolerance;
pub(crate) mod topology;
pub(crate) mod upload;
pub(crate) mod version;

pub(crate) mod apply;

mod machine;

#[cfg(test)]
mod tests;

pub(crate) use machine::ClusterMachine;
pub use machine::cluster_machine;
