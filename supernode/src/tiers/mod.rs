//! S3 tiers and the tier policies of buckets. The clusters move the chunks.
//!
//! Read `model/buckets/tier_table.rs` first, then `apply.rs`.

pub(crate) mod claim;
mod rivals;
pub(crate) mod secrets;
mod takeover;
pub(crate) mod tier_status;

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;
