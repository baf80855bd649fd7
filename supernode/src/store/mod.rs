//! The state of the names group: a SQLite state machine behind the names group's Raft log.
//!
//! **Owns**: the tables (`schema.rs`), one file per kind of row, one file per command under `apply/`, and the queries
//! of the read requests under `read/`.
//!
//! **Never knows**: how the group agrees on commands, or over which connection they arrived.
//!
//! Invariant: applying a command is deterministic. It depends only on the command, the tables and the cluster time of
//! the names group. A command runs all its checks before it writes, so that a refused command changes nothing.
//!
//! Read `schema.rs` first, then `apply/mod.rs`.

pub(crate) mod schema;

pub(crate) mod counter;

pub(crate) mod access;
pub(crate) mod access_key;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod bucket;
pub(crate) mod cluster;
pub(crate) mod cluster_link;
pub(crate) mod content;
pub(crate) mod grant;
pub(crate) mod group;
pub(crate) mod key;
pub(crate) mod kv_store;
pub(crate) mod lost;
pub(crate) mod moves;
pub(crate) mod name_change;
pub(crate) mod objects;
pub(crate) mod progress;
pub(crate) mod recovery;
pub(crate) mod release;
pub(crate) mod replication;
pub(crate) mod restrictions;
pub(crate) mod revocation;
pub(crate) mod session;
pub(crate) mod share;
pub(crate) mod subtree_totals;
pub(crate) mod tiers;
pub(crate) mod trash;
pub(crate) mod trash_merge;
pub(crate) mod trash_part;
pub(crate) mod tree;
pub(crate) mod user;
pub(crate) mod version;

pub(crate) mod apply;
pub(crate) mod read;

mod levels;
mod machine;

#[cfg(test)]
mod plans;

pub(crate) use machine::NamesMachine;
pub use machine::names_machine;
