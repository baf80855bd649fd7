//! The vocabulary and the system interfaces that every other crate builds on.
//!
//! **Owns**: identifiers and units; error kinds; the interfaces to time, randomness, disk and network (tests can
//! substitute a manual clock, a seeded generator and a simulated disk); TLS material; keys and ciphers for stored data;
//! configuration loading; fail points; telemetry set-up.
//!
//! **Never knows**: how other crates use these parts to handle files, chunks or clusters. This crate makes no policy
//! decisions.
//!
//! Read [`ids`] first, then [`error`], then [`time`].

#![warn(missing_docs)]

pub mod human;
pub mod ids;
pub mod units;

pub mod digest;
pub mod glob;
pub mod path;
pub mod text;

pub mod error;
pub mod lifecycle;
pub mod site;
pub mod spread;

pub mod checksum;
pub mod random;
pub mod time;

pub mod accounts;
pub mod address;
pub mod cache;
pub mod disk;
pub mod encryption;
pub mod local_peer;
pub mod net;
pub mod private;
pub mod tls;

pub mod config;
pub mod fail;
pub mod line_log;
pub mod reload;
pub mod retry;
pub mod shutdown;
pub mod task;
pub mod telemetry;

#[cfg(test)]
mod fuzz;
