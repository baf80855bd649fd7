//! The status of the installation: groups, clusters, gateways and encryption at rest.
//!
//! Read `api/installation.rs` first.

pub(crate) mod encryption_reports;
pub(crate) mod encryption_rule;
pub(crate) mod encryption_status;
pub(crate) mod gateway_registry;

pub(crate) mod api;
pub(crate) mod background;
