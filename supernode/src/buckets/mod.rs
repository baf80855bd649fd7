//! Buckets and their configuration.
//!
//! A configuration spans six tables, because each feature level added one. `config.rs` reads all of it, and `update.rs`
//! validates and writes any part of it. A new setting goes into the protobuf columns of `settings.rs`.
//!
//! Read `bucket.rs` first, then `update.rs`.

pub(crate) mod bucket;
pub(crate) mod restrictions;
pub(crate) mod settings;
pub(crate) mod usage;

pub(crate) mod audit;
mod config;
pub(crate) mod update;

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod compat;

#[cfg(test)]
pub(crate) mod tests;
