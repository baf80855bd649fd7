//! Buckets with their settings and usage, and the key-value stores and tiers that belong to them.
//!
//! A configuration spans several tables, because each feature level added one. `catalog.rs` declares every setting,
//! `config.rs` reads them for a caller, `validate.rs` checks a change, and `update.rs` writes it. A new setting is
//! stored in the protobuf columns of `settings.rs`.

pub(crate) mod bucket;
pub(crate) mod catalog;
pub(crate) mod config;
pub(crate) mod create_delete;
pub(crate) mod dropped_store;
pub(crate) mod kv_store;
pub(crate) mod owner;
pub(crate) mod place_setting;
pub(crate) mod restrictions;
pub(crate) mod settings;
pub(crate) mod tier_ownership;
pub(crate) mod tier_table;
pub(crate) mod tolerance;
pub(crate) mod update;
pub(crate) mod usage;
pub(crate) mod validate;
