//! The client library: uploads, downloads, updates and namespace operations.
//!
//! **Owns**: discovery of supernodes and cluster leaders, the client side of each operation (upload, download, update,
//! names), verification of every byte in both directions, retries and their budgets.
//!
//! **Never knows**: how the servers decide or store anything. Chunk data travels only between the client and the
//! data ports of nodes. Inline files and key-value operations use the control plane.
//!
//! Read [`Client`] first, then [`upload`].

#![warn(missing_docs)]

mod buffer;
mod busy_backoff;
mod client;
mod deprecated;
mod describe;
mod descriptors;
mod error;
mod json;
mod model;
mod pace;
mod progress;
mod settings;
mod shared_cache;
mod task;
mod throttle;
mod ticket;
mod waits;

pub mod durable;

pub mod health;
pub mod profile;

pub mod access;
pub mod backup;
pub mod buckets;
pub mod changes;
pub mod copy;
pub mod disk_cache;
pub mod download;
pub mod erasure;
pub mod gateway;
pub mod kv;
pub mod losses;
pub mod machines;
pub mod mounts;
pub mod names;
pub mod objects;
pub mod overlay;
pub mod replication;
mod routing;
pub mod snapshots;
mod status;
pub mod tier;
pub mod upload;
pub mod versions;
pub mod webhooks;

pub use client::Client;
#[allow(deprecated, reason = "kept for existing callers")]
pub use deprecated::{ProgressNow, update};
pub use error::{BadCopy, Error, kind_of_io};
pub use progress::{Progress, ProgressSnapshot};
pub use proto::error::ErrorCode;
pub use settings::{CacheSettings, Limits, Seams, Settings};
pub use shared_cache::CacheCounts;
pub use throttle::{BYTES_PER_SECOND_MIN, chunks_at_once};

#[cfg(doctest)]
#[doc = include_str!("../../docs/library.md")]
mod library_page {}

#[cfg(test)]
mod fuzz;
