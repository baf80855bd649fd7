//! Search by name or path.
//!
//! Read `read.rs` first, then `index/mod.rs`.

pub(crate) mod index;
mod name_change;
pub(crate) mod query;
mod ranges;

pub(crate) mod api;
pub(crate) mod background;
pub(crate) mod read;
