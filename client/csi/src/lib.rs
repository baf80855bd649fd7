//! The Container Storage Interface (CSI), through which Kubernetes creates and mounts volumes.
//!
//! **Owns**: the messages, the driver's sockets and identity, the registration with kubelet, and the rules on which the
//! controller and the nodes must agree.
//!
//! **Never knows**: how a volume is created or mounted. `dbfs csi` implements the Controller and Node services.
//!
//! Read `proto/csi.proto` first, then [`volume`], then [`socket`].

/// Generated from `csi.proto`.
#[allow(clippy::all, clippy::pedantic, clippy::restriction)]
pub mod v1 {
    include!("generated/csi.v1.rs");
}

pub mod volume;

mod identity;

pub mod socket;

pub mod registration;

#[cfg(test)]
mod fuzz;

pub use identity::{DEFAULT_NAME, parse_driver_name};
