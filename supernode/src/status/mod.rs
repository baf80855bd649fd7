//! The status of the installation: groups, clusters, sites, gateways and encryption at rest.
//!
//! Read `api/installation.rs` first.

pub(crate) mod api;
pub(crate) mod background;
pub(crate) mod broken_links;
pub(crate) mod domains;
