//! `dbfs csi`: the driver of the Container Storage Interface (CSI), through which Kubernetes creates and mounts
//! volumes.
//!
//! **Owns**: the messages, the driver's sockets and identity, the registration with kubelet, and its three processes.
//! `controller` creates volumes, `node` answers the kubelet, and `mounter` runs one `dbfs mount` per volume. The last
//! two are separate, so that `node` can restart while pods use their volumes. They meet in the files of `state.rs` and
//! the messages of `status.rs`.
//!
//! **Never knows**: the Kubernetes API, or how a mount stores files.
//!
//! Read `proto/csi.proto` first, then [`volume`], then `command.rs`.

#[allow(clippy::all, clippy::pedantic, clippy::restriction)]
pub mod v1;

pub mod volume;

mod identity;

pub mod socket;

pub mod registration;

mod state;
mod status;

mod controller;
mod mounter;
mod node;

mod command;

#[cfg(test)]
mod fuzz;

use cli::context::Context;
use cli::output::failure::Failure;
pub use command::Args;
use futures::future::BoxFuture;
pub use mounter::metrics::Metrics;

/// Runs `dbfs csi`.
pub fn run(context: &Context, args: Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(command::run(context, args))
}
