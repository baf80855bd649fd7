//! The registry of key-value stores. The clusters hold their keys.
//!
//! Read `kv_store.rs` first, then `apply.rs`.

pub(crate) mod kv_store;
pub(crate) mod stranded;

pub(crate) mod api;
pub(crate) mod apply;
mod core;
pub(crate) mod dropped;

#[cfg(test)]
pub(crate) mod tests;
