//! The client side of a gateway: a process that calls the installation for many users, each with their own token.
//!
//! Read [`GatewayLink`] first.

mod link;
mod public;

pub use crate::upload::chunked::progress::UploadProgress;
pub use link::{GatewayLink, GatewayReach, GatewayReport};
