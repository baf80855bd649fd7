//! Has the clusters fold patches into chunks, and trims the folded patches. `model/patches/` has the tables.
//!
//! A fold rewrites whole chunks, so it waits until it is worth its cost: the file has many patches or has become idle,
//! the space for patches is short, or a reader needs it. Read `plan.rs` first.

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;
pub(crate) mod plan;
mod slots;
