//! The parts that Raft-backed servers add to the `server` crate.
//!
//! **Owns**: the lifecycle of a process that hosts a group member, the errors that callers get from a group, Raft
//! metrics, uploads that are not committed yet, fail points around commands, backups, the mapping of table rows, and
//! the feature levels at which a cluster serves.
//!
//! **Never knows**: the requests, commands and tables that are specific to the supernodes or to a cluster.
//!
//! Read [`process`] first.

pub mod process;

pub mod encryption_metrics;
pub mod group_error;
pub mod inspect;
pub mod raft_metrics;

pub mod open_uploads;
pub mod transition;

pub mod backup;
pub mod cluster_levels;
pub mod recovery;
pub mod witness;

pub mod counter;
pub mod row;
