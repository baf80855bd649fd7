//! Search by name, path and attributes, and the sums of a tree by owner and by age.
//!
//! Read `read.rs` first, then `model/search/index/mod.rs`.

pub(crate) mod api;
pub(crate) mod background;
pub(crate) mod criteria;
mod estimate;
mod owners;
pub(crate) mod read;
mod sums;

#[cfg(test)]
pub(crate) mod tests;
