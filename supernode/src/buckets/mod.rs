//! The requests and commands that create, configure and delete buckets.
//!
//! Read `model/buckets/` first, then `apply/configure.rs`.

pub(crate) mod audit;

pub(crate) mod api;
pub(crate) mod apply;

#[cfg(test)]
pub(crate) mod tests;
