//! The web gateway: a REST API, a console, WebDAV and the S3 API in front of the client library.
//!
//! **Owns**: HTTP, credentials in headers and cookies, the browser's security policies, and the memory of transfers.
//!
//! **Never knows**: permissions or any durable state. Every request runs with its caller's token, and the supernodes
//! check the permissions. Any gateway can therefore serve any request.
//!
//! Read `routes.rs` first, then `transfer/`, then `s3/` or `dav/`.

mod config;
mod error;
mod run;

mod connectivity;
mod drain;
mod heartbeat;
mod listener;

mod access_log;
mod guard;
mod openapi;
mod routes;

mod anonymous;
mod anonymous_state;
mod auth;
mod error_page;
mod exchange;
mod extract;
mod memory;
pub mod metrics;
mod problem;
mod read_only;
mod request_body;
mod state;
mod stream_slots;

mod api;
mod console;
mod dav;
mod s3;
mod session;
mod sso;
mod transfer;

#[cfg(test)]
mod fuzz;

pub use config::{AccessLog, Config, Limits, S3, ShutdownTimes, Tls};
pub use error::Error;
pub use routes::openapi_document;
pub use run::run;
pub use s3::foreign::{Digester, ForeignObject, combine_digests};
pub use s3::foreign_settings;
