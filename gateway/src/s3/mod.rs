//! The S3 API.
//!
//! **Owns**: S3's addressing, signatures, payload encodings, headers, XML and error codes.
//!
//! **Never knows**: secret access keys, permissions or any durable state.
//!
//! `serve.rs` handles a request: `address` and `operations` identify it, `auth` verifies it, and `guard` refuses
//! settings that DBFS would not enforce. Operations that stream content are answered directly. `dispatch` reads the
//! body of any other operation into memory and calls its handler. `anonymous` handles unsigned requests.

mod serve;

mod address;
mod anonymous;
mod auth;
mod dispatch;
mod guard;
mod operations;

mod body;
mod call;
mod early_headers;
mod error;
mod hints;
mod keep_alive;
mod report;
mod timestamp;
mod xml;

mod acl;
mod bucket;
mod cors;
pub(crate) mod foreign;
pub mod foreign_settings;
mod form;
mod form_policy;
mod list;
mod multipart;
mod object;
mod policy;

#[cfg(test)]
mod fuzz;

pub(crate) use hints::Hints;
pub(crate) use serve::Service;
