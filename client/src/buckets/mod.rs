//! Buckets and their configuration.
//!
//! [`crate::handles::Buckets::configure`] sets any part of a [`BucketConfig`] in one commit, and
//! [`BucketDetails`] reports all of it.

mod calls;
mod config;
mod details;

pub use config::{BucketConfig, ConfigureMode};
pub use details::{BucketDetails, UsageBreakdown};
