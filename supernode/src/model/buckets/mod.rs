//! Buckets with their settings and usage, and the key-value stores and tiers that belong to them.
//!
//! A configuration spans six tables, because each feature level added one. `config.rs` reads all of it,
//! `validate.rs` checks a change to any part of it, and `update.rs` writes that. A new setting goes into the protobuf
//! columns of `settings.rs`.

pub(crate) mod bucket;
pub(crate) mod config;
pub(crate) mod create_delete;
pub(crate) mod dropped_store;
pub(crate) mod kv_store;
pub(crate) mod restrictions;
pub(crate) mod settings;
pub(crate) mod tier_ownership;
pub(crate) mod tier_table;
pub(crate) mod tolerance;
pub(crate) mod update;
pub(crate) mod usage;
pub(crate) mod validate;
