//! Buckets and their configuration.
//!
//! [`Client::configure_bucket`](crate::Client::configure_bucket) sets any part of a [`BucketConfig`] in one commit, and
//! [`BucketDetails`] reports all of it. Both also work with supernodes below feature level 12, but a change then takes
//! several commits.

mod calls;
mod compat;
mod config;
mod details;

pub use config::{BucketConfig, ConfigureMode};
pub use details::{BucketDetails, UsageBreakdown};
