//! The arguments of `dbfs csi`, and the start of each of its processes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::builder::NonEmptyStringValueParser;
use cli::context::Context;
use cli::output::failure::Failure;
use common::task;
use server::seams::Seams;

use crate::identity::{DEFAULT_NAME, parse_driver_name};
use crate::node::service::NodeService;
use crate::socket::{self, Listener, Routes};
use crate::state::StateDirectory;
use crate::v1::node_server::NodeServer;
use crate::{controller, mounter};

/// Runs a part of the CSI driver, which gives volumes to Kubernetes pods
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "The Helm chart runs these commands:\n  helm install dbfs k8s/chart --set csi.enabled=true")]
pub struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Verb {
    /// Answers the kubelet, and binds the mounts of `dbfs csi mounter` into pods
    Node(NodeArgs),
    /// Runs a mount process for each volume on this host. Needs --endpoints and --ca
    Mounter(MounterArgs),
    /// Creates, expands and deletes dynamic volumes. Needs an administrator's login and DBFS_CSI_KEY_SEED
    Controller(ControllerArgs),
    RestoreKeys(controller::restore_keys::Args),
}

#[derive(Clone, Debug, clap::Args)]
struct NodeArgs {
    #[command(flatten)]
    plugin: PluginArgs,
    #[command(flatten)]
    host: HostArgs,
    /// Register with the kubelet that watches this directory, usually /var/lib/kubelet/plugins_registry
    #[arg(long, value_name = "DIR")]
    registration_dir: Option<PathBuf>,
    #[command(flatten)]
    metrics: MetricsArgs,
}

#[derive(Clone, Debug, clap::Args)]
struct MounterArgs {
    #[command(flatten)]
    host: HostArgs,
    #[command(flatten)]
    metrics: MetricsArgs,
}

#[derive(Clone, Debug, clap::Args)]
struct ControllerArgs {
    #[command(flatten)]
    plugin: PluginArgs,
    #[command(flatten)]
    metrics: MetricsArgs,
}

#[derive(Clone, Debug, clap::Args)]
struct PluginArgs {
    /// The Unix socket to serve
    #[arg(long, value_name = "FILE", value_parser = parse_socket)]
    socket: PathBuf,
    /// The name of the driver in Kubernetes
    #[arg(long, value_name = "NAME", default_value = DEFAULT_NAME, value_parser = parse_driver_name)]
    driver_name: String,
}

#[derive(Clone, Debug, clap::Args)]
struct HostArgs {
    /// The name of this host in Kubernetes
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    node_name: String,
    /// The directory that `node` and `mounter` share. It holds keys, unsent data and unsaved files
    #[arg(long, value_name = "DIR")]
    state_dir: PathBuf,
}

#[derive(Clone, Debug, clap::Args)]
struct MetricsArgs {
    /// Serve /metrics, /livez and /readyz at this host:port
    #[arg(long, value_name = "ADDRESS")]
    metrics: Option<String>,
}

/// Other CSI programs spell a socket as a URL.
fn parse_socket(text: &str) -> std::io::Result<PathBuf> {
    std::path::absolute(text.strip_prefix("unix://").unwrap_or(text))
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    match args.verb {
        Verb::Node(args) => run_node(context, args).await,
        Verb::Mounter(MounterArgs { host, metrics }) => {
            let seams = metrics.serve(context, &host.node_name).await?;
            mounter::serve::run(context, &host.state_dir, host.node_name, &seams).await
        }
        Verb::Controller(ControllerArgs { plugin, metrics }) => {
            let seams = metrics.serve(context, "csi-controller").await?;
            Box::pin(controller::serve(context, listen(&plugin.socket)?, &plugin.driver_name, &seams)).await
        }
        Verb::RestoreKeys(args) => {
            let work = Box::pin(controller::restore_keys::run(context, args));
            cli::run_interruptible(context, Some(std::time::Duration::ZERO), work).await
        }
    }
}

async fn run_node(context: &Context, args: NodeArgs) -> Result<(), Failure> {
    let NodeArgs { plugin, host, registration_dir, metrics } = args;
    let state = StateDirectory::create(&host.state_dir)?;
    let seams = metrics.serve(context, &format!("{}:csi-node", host.node_name)).await?;
    let listener = listen(&plugin.socket)?;
    let service = Arc::new(NodeService::new(host.node_name, state, seams.clock.clone()));
    task::spawn(Arc::clone(&service).repair_periodically());
    let routes = Routes::new(NodeServer::from_arc(service));
    let serving = async {
        socket::serve_plugin(listener, &plugin.driver_name, routes, context.shutdown.clone())
            .await
            .map_err(|error| Failure::local("cannot serve", &plugin.socket, &error))
    };
    let registering = async {
        let Some(directory) = &registration_dir else { return Ok(()) };
        crate::registration::serve(directory, &plugin.driver_name, &plugin.socket, context.shutdown.clone())
            .await
            .map_err(|error| Failure::local("cannot register with the kubelet in", directory, &error))
    };
    seams.readiness.set_ready(true);
    tracing::info!(socket = %plugin.socket.display(), "serving the kubelet");
    tokio::try_join!(serving, registering).map(drop)
}

fn listen(path: &Path) -> Result<Listener, Failure> {
    socket::listen(path).map_err(|error| Failure::local("cannot listen on", path, &error))
}

impl MetricsArgs {
    async fn serve(self, context: &Context, node: &str) -> Result<Seams, Failure> {
        mount_command::metrics::serve(context, self.metrics, node.to_owned()).await
    }
}
