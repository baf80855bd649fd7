//! Search by name or path.
//!
//! Read `read.rs` first, then `model/search/index/mod.rs`.

pub(crate) mod api;
pub(crate) mod background;
pub(crate) mod read;
