//! `dbfs k8s`: Kubernetes manifests, and the hooks of the Helm chart. The overlays in `k8s/` describe fixed sizes;
//! `manifests.rs` derives other sizes from them.

pub mod manifests;

mod api;
pub mod init;
mod object;
mod restart;

pub mod hints;

use cli::context::Context;
use cli::output::failure::Failure;
use serde_json::json;

use crate::local::layout::{Durability, Size};

/// Generates Kubernetes manifests, and runs the hooks of the Helm chart.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Example:\n  dbfs k8s render --clusters 4 --image example.org/dbfs:1 | kubectl apply -f -")]
pub struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Verb {
    /// Prints the manifests of an installation. The defaults match `kubectl kustomize k8s/overlays/ha`
    Render(RenderArgs),
    /// Checks a Helm release against the stored data, and creates its missing secrets. Runs in a pod
    Init(init::InitArgs),
    /// Replaces outdated supernodes and nodes one at a time, and waits until all servers are ready. Runs in a pod
    Restart(restart::RestartArgs),
}

#[derive(Clone, Debug, clap::Args)]
struct RenderArgs {
    /// Number of clusters
    #[arg(long, value_name = "N", default_value_t = 2)]
    clusters: u32,
    /// Nodes per cluster
    #[arg(long, value_name = "N", default_value_t = 3)]
    nodes: u32,
    /// Supernodes: 1, 3 or 5
    #[arg(long, value_name = "N", default_value_t = 3)]
    supernodes: u32,
    /// Web gateways: 0 to 64
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(..=64))]
    gateways: u32,
    /// full, or reduced to allow fewer than three nodes
    #[arg(long, value_name = "HOW", default_value = "full", hide_possible_values = true)]
    durability: Durability,
    /// Encrypt all data with the master keys in the secret dbfs-master-key
    #[arg(long)]
    encrypt: bool,
    /// The container image
    #[arg(long, value_name = "NAME", default_value = manifests::IMAGE)]
    image: String,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    match args.verb {
        Verb::Render(args) => render(context, &args),
        Verb::Init(args) => init::run(context, args).await,
        Verb::Restart(args) => restart::run(context, args).await,
    }
}

fn render(context: &Context, args: &RenderArgs) -> Result<(), Failure> {
    let size = Size { supernodes: args.supernodes, clusters: args.clusters, nodes: args.nodes };
    size.check(args.durability)?;
    let mut all = manifests::render(size, args.gateways, args.durability, &args.image);
    if args.encrypt {
        manifests::encrypt(&mut all);
    }
    if context.console.is_json() {
        return context.console.document(&json!({ "apiVersion": "v1", "kind": "List", "items": all }));
    }
    context.console.raw(manifests::to_text(&all)?.as_bytes())
}
