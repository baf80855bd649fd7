//! The model: the rows, tables and rules that features share.
//!
//! **Owns**: the schema, the queries of shared tables, and the feature levels. `write/` has the only way to change a
//! name, and `upgrade/` has what only old logs and tables need.
//!
//! **Never knows**: a feature, a request, or the state in a supernode's memory.
//!
//! Invariant (P12): a function here follows the feature level of its tables, so features test no level. It may assume
//! the tables of the previous release only if no command of an older level, and no migration, calls it (`levels.rs`).
//!
//! Read `schema/` first, then `names/tree.rs`, `versions/version.rs` and `write/`.

pub(crate) mod access;
pub(crate) mod apply_context;
pub(crate) mod audit;
pub(crate) mod backups;
pub(crate) mod buckets;
pub(crate) mod changes;
pub(crate) mod clusters;
pub(crate) mod command;
pub(crate) mod command_cache;
pub(crate) mod counter;
pub(crate) mod delegations;
pub(crate) mod error;
pub(crate) mod fields;
pub(crate) mod levels;
pub(crate) mod mounts;
pub(crate) mod names;
pub(crate) mod patches;
pub(crate) mod quotas;
pub(crate) mod requests;
pub(crate) mod safeguard;
pub(crate) mod schema;
pub(crate) mod search;
pub(crate) mod snapshots;
pub(crate) mod totals;
pub(crate) mod trash;
pub(crate) mod upgrade;
pub(crate) mod uploads;
pub(crate) mod versions;
pub(crate) mod webhooks;
pub(crate) mod write;
