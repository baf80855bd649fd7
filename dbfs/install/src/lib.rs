//! Creates and extends installations: on loopback, on machines, and in Kubernetes.
//!
//! **Owns**: the directories, certificates, key files and configurations of servers, and the supervision of their
//! processes.
//!
//! **Never knows**: the contents of a server's databases and segments. The crate `recovery` repairs those.
//!
//! Read [`local`] first, which has the launcher, then [`machine`].

pub mod local;
pub mod machine;

pub mod cert;
pub mod encryption;
mod text_file;

pub mod cluster;
pub mod node;

pub mod k8s;

use cli::context::Context;
use cli::output::failure::Failure;
use futures::future::BoxFuture;

/// Runs `dbfs up`.
pub fn run_up(context: &Context, args: local::up::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(local::up::run(context, args))
}

/// Runs `dbfs down`.
pub fn run_down(context: &Context, args: local::down::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(local::down::run(context, args))
}

/// Runs `dbfs server`.
pub fn run_server(context: &Context, args: machine::args::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(machine::command::run(context, args))
}

/// Runs `dbfs config`.
pub fn run_config(context: &Context, args: machine::config_command::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(machine::config_command::run(context, args))
}

/// Runs `dbfs cert`.
pub fn run_cert(context: &Context, args: cert::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(cert::run(context, args))
}

/// Runs `dbfs encryption`.
pub fn run_encryption(context: &Context, args: encryption::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(encryption::run(context, args))
}

/// Runs `dbfs cluster`.
pub fn run_cluster(context: &Context, args: cluster::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(cluster::run(context, args))
}

/// Runs `dbfs node join`.
pub fn run_node_join(context: &Context, args: node::join::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(node::join::run(context, args))
}

/// Runs `dbfs node disk`.
pub fn run_node_disk(context: &Context, args: node::disk::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(node::disk::run(context, args))
}

/// Runs `dbfs k8s`.
pub fn run_k8s(context: &Context, args: k8s::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(k8s::run(context, args))
}
