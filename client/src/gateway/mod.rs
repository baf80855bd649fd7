//! The client side of a gateway: a process that calls the installation for many users, each with their own token.
//!
//! Read [`GatewayLink`] first.

mod link;
mod progress;
mod public;

pub use link::{GatewayLink, GatewayReach, GatewayReport};
pub use progress::UploadProgress;
