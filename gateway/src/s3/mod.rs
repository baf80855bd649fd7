//! The S3 API.
//!
//! **Owns**: S3's addressing, signatures, payload encodings, headers, XML and error codes.
//!
//! **Never knows**: secret access keys, permissions or any durable state.
//!
//! `serve.rs` handles a request: `address` and `operations` identify it, `auth` verifies it, and `guard` refuses
//! settings that DBFS would not enforce. Operations that stream content are answered directly. All others go through
//! the `s3s` crate (`xml_service.rs`), which parses and writes their XML.

mod serve;

mod address;
mod auth;
mod guard;
mod operations;
mod xml_service;

mod body;
mod call;
mod error;

mod acl;
mod bucket;
mod cors;
mod form;
mod form_policy;
mod list;
mod multipart;
mod object;

pub(crate) use serve::Service;
