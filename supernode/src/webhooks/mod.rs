//! Webhooks: the leader posts the change feeds of buckets as S3 events, and then commits how far it has come.
//!
//! Read `model/webhooks/subscription.rs` first, then `background/delivery.rs`.

mod core;
mod original;
mod page;
pub(crate) mod status;

pub(crate) mod api;
pub(crate) mod apply;
mod audit;
pub(crate) mod background;

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;
