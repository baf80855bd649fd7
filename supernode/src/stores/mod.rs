//! The registry of key-value stores. The clusters hold their keys.
//!
//! Read `model/buckets/kv_store.rs` first, then `apply.rs`.

pub(crate) mod stranded;

pub(crate) mod api;
pub(crate) mod apply;
mod core;
pub(crate) mod dropped;

#[cfg(test)]
pub(crate) mod tests;
