//! Buckets and their configuration.
//!
//! [`crate::handles::Buckets::configure`] sets any part of a [`BucketConfig`] in one commit, and
//! [`BucketDetails`] reports all of it.

mod calls;
mod details;

pub use calls::ConfigureMode;
pub use details::{BucketDetails, UsageBreakdown, difference};
pub use proto::buckets::v1::{BucketConfig, Extensions, Limit, Place};
