//! The client library: uploads, downloads, updates and namespace operations.
//!
//! **Owns**: discovery of supernodes and cluster leaders, the client side of each operation (upload, download, update,
//! names), verification of every byte in both directions, retries and their budgets.
//!
//! **Never knows**: how the servers decide or store anything. Chunk data travels only between the client and the
//! data ports of nodes. Inline files and key-value operations use the control plane.
//!
//! The crate has five layers, and each imports only those below it. `cargo xtask tidy` enforces that.
//!
//! | layer | modules | contains |
//! |---|---|---|
//! | features | `names`, `buckets`, `kv`, `status`, ... | the other methods of [`Client`] and its handles |
//! | client | `client` | [`Client`], its [`handles`], and the methods that start transfers |
//! | transfers | `upload`, `download`, `ticket`, ... | the movement and verification of content |
//! | routing | `routing`, `throttle`, `waits`, ... | the `Router`: connections, the login, retries and shared limits |
//! | base | `model`, `error`, `settings`, ... | plain types, buffers and local files |
//!
//! Code below `client` takes the `Router`. A re-export is not an import, so a public path need not match the layer.
//!
//! Only the names that the manual shows are stable: see `docs/library.md`. Those methods are on [`Client`] itself, each
//! with an example. All others are on [`handles`].
//!
//! Read [`Client`] first, then [`upload`].

#![warn(missing_docs)]

mod buffer;
pub mod durable;
mod error;
mod json;
mod model;
pub mod pinned;
mod progress;
pub mod replication;
mod settings;
mod task;

mod descriptors;
mod routing;
mod shared_cache;
mod throttle;
mod waits;

mod busy_backoff;
mod describe;
pub mod disk_cache;
pub mod download;
mod pace;
mod ticket;
pub mod upload;

mod client;

pub mod access;
pub mod activity;
pub mod backup;
pub mod buckets;
pub mod changes;
pub mod copy;
pub mod erasure;
pub mod gateway;
pub mod health;
pub mod kv;
pub mod losses;
pub mod machines;
mod mounts;
pub mod names;
mod objects;
pub mod overlay;
pub mod profile;
pub mod quotas;
pub mod removal;
pub mod snapshots;
mod status;
pub mod tier;
pub mod versions;
pub mod webhooks;

pub use client::{Client, handles};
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
