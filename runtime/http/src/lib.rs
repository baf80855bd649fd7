//! The HTTP client for S3 servers, identity providers and the receivers of webhooks.
//!
//! **Owns**: the connections and their TLS, the choice of a proxy, and the refusal of cloud metadata addresses.
//!
//! **Never knows**: what a request means, and whether it may be repeated.
//!
//! Read `client.rs` first, then [`web`].

mod address;
mod echo;
mod error;
mod proxy;

mod client;
mod connection;
mod connector;

pub mod web;

pub use address::has_metadata_address;
pub use client::{Client, RequestBody, Settings};
pub use echo::hide_secrets;
pub use error::{Error, causes, printable, root_cause};
pub use proxy::{Proxy, Variables};

#[cfg(test)]
mod fuzz;
